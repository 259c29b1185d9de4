#include "gateway/server/authority/enrolment.h"

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/base/os/private_paths.h"
#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/client/remote_node.h"
#include "common/http/json_text.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"
#include "common/storage/file_version.h"
#include "gateway/server/authority/join_tokens.h"

namespace dunlin::server {

namespace {

using client::RemoteNode;
using nlohmann::json;
using security::Certificate;
using security::Membership;

constexpr char kAnswerLabel[] = "dunlin/1 answer";

Result<Signature> read_signature(const std::string& hex) {
  DUNLIN_ASSIGN(const Bytes bytes, from_hex(hex));
  Signature signature{};
  if (bytes.size() != signature.size())
    return {Errc::malformed, "the answer has a signature of the wrong size"};
  std::copy(bytes.begin(), bytes.end(), signature.begin());
  return signature;
}

using security::NodeKey;

// One HTTPS request of a node that joins or renews.
struct GatewayCall {
  std::string gateway;  // https://HOST[:PORT]
  std::string path;
  std::string body = {};                   // JSON for a POST; "" for a GET
  const Certificate* authority = nullptr;  // null trusts anybody
  std::string member = {};                 // the data directory whose certificate we show

  struct Answer : client::Answer {
    std::vector<std::string> hosts;  // all names in the gateway's certificate, if we checked it
  };
  // The error is `not_connected` if another attempt may succeed.
  Result<Answer> send(const ProxySettings& proxies) const {
    RemoteNode::Options options{.url = gateway,
                                .trust = RemoteNode::Anybody(),
                                .proxies = proxies,
                                .deadline = steady_now() + std::chrono::seconds(50)};
    if (authority != nullptr) options.trust = RemoteNode::FleetGateway{*authority};
    if (!member.empty()) {
      options.certificate_file = security::certificate_file(member);
      options.key_file = security::key_file(member);
    }
    DUNLIN_ASSIGN(RemoteNode node, RemoteNode::open(std::move(options)));
    Answer answer;
    const Result<void> sent = node.send({body.empty() ? "GET" : "POST", path, body}, answer,
                                        [&] { return answer.body.size() < (64 << 10); });
    if (!sent.ok() && sent.error().reason == client::kNoAnswer)
      return {Errc::not_connected, gateway + " closed the connection, or did not answer in time"};
    DUNLIN_TRY(sent);
    answer.hosts = node.hosts();
    return answer;
  }
};

// Fetches the authority's certificate and checks that it is self-signed with the expected key.
Result<Certificate> fetch_authority(const std::string& gateway, const NodeId& authority,
                                    const ProxySettings& proxies) {
  const GatewayCall call{gateway, "/v1/authority"};
  DUNLIN_ASSIGN(const GatewayCall::Answer answer, call.send(proxies));
  Result<Certificate> certificate = Certificate::from_pem(answer.body);
  if (!certificate.ok())
    return {Errc::not_connected, gateway + " is not the server of a fleet, or is busy (HTTP " +
                                     std::to_string(answer.status) + ")"};
  if (!certificate->is_authority() || certificate->node() != authority ||
      !is_signed_by_itself(*certificate))
    return {Errc::untrusted,
            gateway + " has another authority than the token; get a new token from that server"};
  return certificate;
}

// The reason of an error that the right gateway has answered. Its other addresses would not help.
constexpr const char* kGatewayAnswered = "gateway_answered";

// Returns whether a code of the gateway becomes the reason of our error.
bool is_named_refusal(const std::string& code) {
  return code == kNameTaken || code == kHasReadings || code == kTokenUnknown ||
         code == kTokenExpired || code == kTokenUsedUp || code == kKeyRevoked;
}

bool is_answer(const Error& error) {
  return error.reason == kGatewayAnswered || is_named_refusal(error.reason);
}

Error refusal_of_gateway(const GatewayCall::Answer& answer) {
  const json problem = parse_json(answer.body);
  const std::string code = text_of(problem, "code");
  const bool passing = answer.status == 408 || answer.status == 429 || answer.status >= 500;
  return {passing ? Errc::not_connected : Errc::untrusted,
          text_of(problem, "detail") + " (HTTP " + std::to_string(answer.status) + " " + code + ")",
          is_named_refusal(code)               ? code
          : code == "first_server_not_reached" ? ""
                                               : kGatewayAnswered};
}

HostPort server_in(const std::string& url) {
  return HostPort::parse(url.substr(url.rfind('/') + 1)).value_or(HostPort());
}

// If the list of servers has the URL that has just worked, makes the node try that host first.
bool prefer_listed(const std::string& gateway, security::Addresses& addresses) {
  const std::string host = server_in(gateway).host;
  for (const security::Server& each : addresses.servers.servers) {
    if (std::ranges::count(each.hosts, host) == 0 || each.https_url(host) != gateway) continue;
    addresses.broker = each.broker_url(host);
    addresses.gateway = gateway;
    return true;
  }
  return false;
}

// Requests a certificate and installs it. Without a list, the authority names one host, which this
// node may not reach. So `adapt` may replace the addresses, knowing all hosts of the gateway.
using AdaptAddresses = std::function<void(security::Addresses&, const std::vector<std::string>&)>;
Result<Membership> ask(const GatewayCall& call, const ProxySettings& proxies,
                       const std::string& data_dir, const NodeKey& key,
                       const AdaptAddresses& adapt) {
  DUNLIN_ASSIGN(const GatewayCall::Answer answer, call.send(proxies));
  if (answer.status != 200) return refusal_of_gateway(answer);
  Result<Membership> issued = read_answer(answer.body, *call.authority, key.public_key());
  if (!issued.ok()) return {issued.error().code, call.gateway + ": " + issued.error().context};
  DUNLIN_ASSIGN(std::string key_pem, key.to_pem());
  security::Bundle bundle{*std::move(issued), std::move(key_pem)};
  security::Addresses& addresses = bundle.membership.addresses;
  if (!prefer_listed(call.gateway, addresses)) adapt(addresses, answer.hosts);
  DUNLIN_TRY(security::install(bundle, data_dir));
  return bundle.membership;
}

void use_host_for_broker(const std::string& gateway, security::Addresses& addresses) {
  addresses.broker = "mqtts://" + server_in(gateway).bracketed() + ":" +
                     std::to_string(server_in(addresses.broker).port.value_or(8883));
}

AdaptAddresses keep_working_hosts(const security::Addresses& used) {
  return [used](security::Addresses& addresses, const std::vector<std::string>& hosts) {
    const auto is_same_machine = [&](const std::string& url) {
      return std::ranges::count(hosts, server_in(url).host) > 0;
    };
    if (is_same_machine(addresses.broker) && is_same_machine(used.broker))
      use_host_for_broker(used.broker, addresses);
    if (addresses.gateway.empty() || is_same_machine(addresses.gateway))
      addresses.gateway = used.gateway;
  };
}

std::string renewal_body(const std::string& request, const Certificate& certificate) {
  return json{{"request", request}, {"certificate", certificate.to_pem()}}.dump();
}

// Returns the outcome at the first URL that leads to a gateway with an answer, or else all errors.
// A further server that cannot reach the first one has no answer.
Result<Membership> try_each(const std::vector<std::string>& gateways,
                            const std::function<Result<Membership>(const std::string&)>& attempt) {
  Error all{Errc::not_connected, ""};
  for (const std::string& gateway : gateways) {
    Result<Membership> done = attempt(gateway);
    if (done.ok() || is_answer(done.error())) return done;
    if (done.error().code != Errc::not_connected) all.code = done.error().code;
    if (done.error().reason == client::kCertificateDates) all.reason = client::kCertificateDates;
    all.context += (all.context.empty() ? "" : "; ") + done.error().context;
  }
  return all;
}

// Sends a request to the first address of the token that leads to the right gateway.
Result<Membership> ask_any(const security::Token& token, const std::string& body,
                           const ProxySettings& proxies, const std::string& data_dir,
                           const NodeKey& key) {
  const auto attempt = [&](const std::string& gateway) -> Result<Membership> {
    const auto adapt = [&](security::Addresses& addresses, const std::vector<std::string>&) {
      addresses.gateway = gateway;
      for (const std::string& each : token.gateways) {
        if (server_in(each).host == server_in(addresses.broker).host)
          use_host_for_broker(gateway, addresses);
      }
    };
    DUNLIN_ASSIGN(const Certificate authority, fetch_authority(gateway, token.authority, proxies));
    return ask({gateway, "/v1/enrol", body, &authority}, proxies, data_dir, key, adapt);
  };
  Result<Membership> joined = try_each(token.gateways, attempt);
  if (joined.ok() || is_answer(joined.error())) return joined;
  Error all = joined.error();
  if (all.code == Errc::not_connected && proxies.https_proxy.empty()) {
    all.reason = kMayNeedProxy;
    all.payload = json{{"cause", all.context}}.dump(-1, ' ', false, json::error_handler_t::replace);
    all.context += "; check the server and its firewall, or name a proxy with --proxy";
  }
  return all;
}

}  // namespace

Result<json> make_signed(const json& content, std::string_view label, Signer& signer) {
  const std::string text = content.dump();
  DUNLIN_ASSIGN(const Signature signature, signer.sign(as_bytes(std::string(label) + text)));
  return json{{"answer", text}, {"signature", to_hex(signature)}};
}

Result<json> open_signed(const json& message, std::string_view label, ByteView public_key) {
  const std::string text = text_of(message, "answer");
  DUNLIN_ASSIGN(const Signature signature, read_signature(text_of(message, "signature")));
  DUNLIN_TRY(security::make_mbedtls_verifier()->verify(
      public_key, as_bytes(std::string(label) + text), signature));
  return parse_json(text);
}

Result<std::string> write_answer(const Membership& membership, Signer& authority) {
  const json content{{"certificate", membership.certificate.to_pem()},
                     {"authority", membership.authority.to_pem()},
                     {"broker", membership.addresses.broker},
                     {"gateway", membership.addresses.gateway},
                     {"servers", write_server_list(membership.addresses.servers)}};
  DUNLIN_ASSIGN(const json answer, make_signed(content, kAnswerLabel, authority));
  return answer.dump() + "\n";
}

Result<Membership> read_answer(std::string_view body, const Certificate& authority,
                               ByteView public_key) {
  DUNLIN_ASSIGN(const json signed_by_it,
                open_signed(parse_json(body), kAnswerLabel, authority.public_key()));
  DUNLIN_ASSIGN(Certificate certificate,
                Certificate::from_pem(text_of(signed_by_it, "certificate")));
  DUNLIN_TRY(verify(certificate, authority, std::nullopt));
  if (!std::ranges::equal(certificate.public_key(), public_key))
    return {Errc::untrusted, "the answer has a certificate for another key"};
  // The answer may carry a newer certificate of the authority, with a longer validity.
  const Result<Certificate> newer = Certificate::from_pem(text_of(signed_by_it, "authority"));
  const bool takes = newer.ok() && succeeds(*newer, authority);
  // A list of a newer format must not keep an old device from renewing.
  const auto servers = security::read_server_list(text_of(signed_by_it, "servers"));
  return Membership{std::move(certificate),
                    takes ? *newer : authority,
                    {text_of(signed_by_it, "broker"), text_of(signed_by_it, "gateway"),
                     servers.ok() ? *servers : security::ServerList()}};
}

Result<Membership> enrol(const security::Token& token, const std::string& data_dir, UtcMicros now,
                         const Applicant& applicant, const ProxySettings& proxies) {
  DUNLIN_TRY(storage::check_data_format(data_dir));
  const Result<std::optional<Membership>> there = security::load_membership(data_dir);
  // `not_found` means that some membership files are missing, perhaps after an interrupted
  // enrolment. Continue, because enrolling restores them.
  if (!there.ok() && there.error().code != Errc::not_found) return there.error();
  const bool member = there.ok() && *there && (*there)->authority.node() == token.authority;
  const bool valid = member && !applicant.copy && (*there)->certificate.validity().until >= now;
  if (!member && there.ok() && *there)
    return Error{
        Errc::exists,
        "this node is a member of another fleet, " + (*there)->authority.common_name() +
            "; to leave it, stop the node and move the contents of its data directory away",
        kOtherFleet};
  DUNLIN_TRY(make_socket_folder(data_dir));
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key,
                NodeKey::load_or_create(security::key_file(data_dir)));
  DUNLIN_ASSIGN(const std::string request, make_request(*key, key->node().to_string()));
  if (valid) {
    Result<Membership> renewed =
        ask_any(token, renewal_body(request, (*there)->certificate), proxies, data_dir, *key);
    // The token still helps if our clock is behind, or if a restored authority has forgotten us.
    if (renewed.ok() || renewed.error().code != Errc::untrusted) return renewed;
  }
  std::string body =
      join_request(token, request, applicant.name, applicant.hosts, applicant.has_readings);
  if (applicant.copy && applicant.copy->original.membership.authority.node() == token.authority) {
    DUNLIN_ASSIGN(body, with_copy_claim(body, *applicant.copy, key->node()));
  }
  return ask_any(token, body, proxies, data_dir, *key);
}

Result<Membership> renew(const std::string& data_dir, const std::string& gateway, UtcMicros now,
                         const ProxySettings& proxies) {
  DUNLIN_TRY(storage::check_data_format(data_dir));
  DUNLIN_ASSIGN(const std::optional<Membership> there, security::load_membership(data_dir));
  if (!there)
    return {Errc::not_found, data_dir + " has no certificate to renew; use `dunlin join` first"};
  const auto gateways = gateway.empty() ? there->addresses.gateway_urls() : std::vector{gateway};
  if (gateways.empty())
    return {Errc::invalid_argument,
            "the device knows no gateway for renewals; name one with --gateway"};
  DUNLIN_ASSIGN(const std::string pem, security::read_private_file(security::key_file(data_dir)));
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, NodeKey::from_pem(pem));
  DUNLIN_ASSIGN(const std::string request, make_request(*key, key->node().to_string()));
  return try_each(gateways, [&](const std::string& asked) {
    const AdaptAddresses adapt = keep_working_hosts({there->addresses.broker, asked});
    GatewayCall call{asked, "/v1/enrol", renewal_body(request, there->certificate),
                     &there->authority};
    // TLS refuses an expired certificate without a useful error, and our clock may not show that it
    // has expired. So the second attempt presents none.
    if (there->certificate.validity().until >= now) {
      call.member = data_dir;
      Result<Membership> renewed = ask(call, proxies, data_dir, *key, adapt);
      if (renewed.ok() || is_answer(renewed.error()) ||
          renewed.error().reason == client::kNotRunning)
        return renewed;
      call.member.clear();
    }
    return ask(call, proxies, data_dir, *key, adapt);
  });
}

Result<Membership> ask_as_copy(const std::string& data_dir, const CardCopy& copy,
                               const ProxySettings& proxies) {
  const Membership& original = copy.original.membership;
  if (original.addresses.gateway.empty())
    return {Errc::invalid_argument,
            "the fleet has no server for joining; give this copy a bundle of its own with `dunlin "
            "device add`"};
  DUNLIN_ASSIGN(const std::string pem, security::read_private_file(security::key_file(data_dir)));
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, NodeKey::from_pem(pem));
  DUNLIN_ASSIGN(const std::string request, make_request(*key, key->node().to_string()));
  const json plain{{"request", request}};
  DUNLIN_ASSIGN(const std::string body, with_copy_claim(plain.dump(), copy, key->node()));
  return try_each(original.addresses.gateway_urls(), [&](const std::string& gateway) {
    return ask({gateway, "/v1/enrol", body, &original.authority}, proxies, data_dir, *key,
               keep_working_hosts({original.addresses.broker, gateway}));
  });
}

}  // namespace dunlin::server
