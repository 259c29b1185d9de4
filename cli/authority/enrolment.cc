#include "cli/authority/enrolment.h"

#include <httplib.h>

#include <openssl/ssl.h>
#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "cli/authority/trust.h"
#include "common/base/check.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"
#include "common/storage/file_version.h"
#include "common/web/http/json_text.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;
using security::Certificate;
using security::Membership;

// Returns the bytes that the authority signs. A fixed label prevents reuse of the signature for
// another kind of message.
Bytes statement(std::string_view text) {
  constexpr std::string_view kLabel = "dunlin/1 answer";
  Bytes bytes(kLabel.begin(), kLabel.end());
  bytes.insert(bytes.end(), text.begin(), text.end());
  return bytes;
}

Result<Signature> read_signature(const std::string& hex) {
  DUNLIN_ASSIGN(const Bytes bytes, from_hex(hex));
  Signature signature{};
  if (bytes.size() != signature.size())
    return {Errc::malformed, "the answer has a signature of the wrong size"};
  std::copy(bytes.begin(), bytes.end(), signature.begin());
  return signature;
}

using security::NodeKey;

// Makes an HTTPS client that presents the certificate in the data directory `member`, if given.
httplib::Client client_of(const std::string& gateway, const std::string& member = {}) {
  httplib::Client client(gateway, member.empty() ? member : security::certificate_file(member),
                         member.empty() ? member : security::key_file(member));
  client.set_connection_timeout(10);
  client.set_read_timeout(20);
  // Nagle's algorithm would delay the body by a round trip, and the gateway waits only 2 s for it.
  client.set_tcp_nodelay(true);
  if (SSL_CTX* const tls = client.ssl_context(); tls != nullptr)
    DUNLIN_CHECK(SSL_CTX_set_min_proto_version(tls, TLS1_2_VERSION) == 1);
  return client;
}

Error unreached(const std::string& gateway, const httplib::Result& answer) {
  switch (answer.error()) {
    case httplib::Error::SSLServerVerification:
      return {Errc::untrusted, gateway + " is no gateway of this fleet with that host name"};
    case httplib::Error::Connection:
    case httplib::Error::ConnectionTimeout:
      return {Errc::io, "cannot connect to " + gateway};
    case httplib::Error::SSLConnection:
      return {Errc::io, "the TLS handshake with " + gateway + " failed"};
    case httplib::Error::Read:
    case httplib::Error::Write:
      return {Errc::io, gateway + " closed the connection, or did not answer in time"};
    default:
      return {Errc::io, gateway + ": " + httplib::to_string(answer.error())};
  }
}

// Fetches the authority's certificate and checks that it is self-signed with the expected key.
Result<Certificate> fetch_authority(const std::string& gateway, const NodeId& authority) {
  httplib::Client client = client_of(gateway);
  client.enable_server_certificate_verification(false);
  const httplib::Result answer = client.Get("/v1/authority");
  if (!answer) return unreached(gateway, answer);
  if (answer->status != 200)
    return {Errc::io, gateway + "/v1/authority: HTTP " + std::to_string(answer->status)};
  DUNLIN_ASSIGN(Certificate certificate, Certificate::from_pem(answer->body));
  if (!certificate.is_authority() || certificate.node() != authority ||
      !is_signed_by_itself(certificate))
    return {Errc::untrusted, gateway + " belongs to another fleet than the token"};
  return certificate;
}

Error refused(const httplib::Response& response) {
  const json problem = json::parse(response.body, nullptr, false);
  return {response.status == 403 || response.status == 409 ? Errc::untrusted : Errc::io,
          "HTTP " + std::to_string(response.status) + " " + text_of(problem, "code") + ": " +
              text_of(problem, "detail")};
}

// Requests a certificate and installs it.
Result<Membership> ask(const std::string& gateway, const std::string& data_dir,
                       bool shows_certificate, const Certificate& authority, const NodeKey& key,
                       const json& body) {
  DUNLIN_ASSIGN(const Trust trust, Trust::make(authority));
  httplib::Client client = client_of(gateway, shows_certificate ? data_dir : "");
  trust.give(client);
  const httplib::Result answer = client.Post("/v1/enrol", body.dump(), "application/json");
  if (!answer) return unreached(gateway, answer);
  if (answer->status != 200) return refused(*answer);
  Result<Membership> issued = read_answer(answer->body, authority, key.public_key());
  if (!issued.ok()) return {issued.error().code, gateway + ": " + issued.error().context};
  DUNLIN_ASSIGN(std::string key_pem, key.to_pem());
  security::Bundle bundle{*std::move(issued), std::move(key_pem)};
  std::string& next = bundle.membership.addresses.gateway;
  if (next.empty()) next = gateway;
  DUNLIN_TRY(security::install(bundle, data_dir));
  return bundle.membership;
}

}  // namespace

Result<std::string> write_answer(const Membership& membership, Signer& authority) {
  const std::string text = json{{"certificate", membership.certificate.to_pem()},
                                {"authority", membership.authority.to_pem()},
                                {"broker", membership.addresses.broker},
                                {"gateway", membership.addresses.gateway}}
                               .dump();
  DUNLIN_ASSIGN(const Signature signature, authority.sign(statement(text)));
  return json{{"answer", text}, {"signature", to_hex(signature)}}.dump() + "\n";
}

Result<Membership> read_answer(std::string_view body, const Certificate& authority,
                               ByteView public_key) {
  const json read = json::parse(body, nullptr, false);
  const std::string text = text_of(read, "answer");
  DUNLIN_ASSIGN(const Signature signature, read_signature(text_of(read, "signature")));
  DUNLIN_TRY(security::make_mbedtls_verifier()->verify(authority.public_key(), statement(text),
                                                       signature));
  const json signed_by_it = json::parse(text, nullptr, false);
  DUNLIN_ASSIGN(Certificate certificate,
                Certificate::from_pem(text_of(signed_by_it, "certificate")));
  DUNLIN_TRY(verify(certificate, authority, std::nullopt));
  if (!std::ranges::equal(certificate.public_key(), public_key))
    return {Errc::untrusted, "the answer has a certificate for another key"};
  // The answer may carry a newer certificate of the authority, with a longer validity.
  const Result<Certificate> newer = Certificate::from_pem(text_of(signed_by_it, "authority"));
  const bool takes = newer.ok() && succeeds(*newer, authority);
  return Membership{std::move(certificate),
                    takes ? *newer : authority,
                    {text_of(signed_by_it, "broker"), text_of(signed_by_it, "gateway")}};
}

Result<Membership> enrol(const security::Token& token, const std::string& data_dir, UtcMicros now) {
  DUNLIN_TRY(storage::refuse_older_data(data_dir));
  const Result<std::optional<Membership>> there = security::load_membership(data_dir);
  // `not_found` means that some membership files are missing, perhaps after an interrupted
  // enrolment. Continue, because enrolling restores them.
  if (!there.ok() && there.error().code != Errc::not_found) return there.error();
  const bool member = there.ok() && *there && (*there)->authority.node() == token.authority;
  if (member && (*there)->certificate.validity().until >= now) return **there;
  if (!member && there.ok() && *there)
    return {Errc::exists,
            data_dir + " belongs to a member of the fleet " + (*there)->authority.common_name()};
  std::error_code failed;
  std::filesystem::create_directories(data_dir, failed);
  if (failed) return {Errc::io, "cannot create " + data_dir + ": " + failed.message()};
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key,
                NodeKey::load_or_create(security::key_file(data_dir)));
  DUNLIN_ASSIGN(const std::string request, make_request(*key, key->node().to_string()));
  DUNLIN_ASSIGN(const Certificate authority, fetch_authority(token.gateway, token.authority));
  return ask(token.gateway, data_dir, /*shows_certificate=*/false, authority, *key,
             {{"request", request},
              {"token", token.id},
              {"proof", to_hex(security::prove(token.secret, request))}});
}

Result<Membership> renew(const std::string& data_dir, const std::string& gateway, UtcMicros now) {
  DUNLIN_TRY(storage::refuse_older_data(data_dir));
  DUNLIN_ASSIGN(const std::optional<Membership> there, security::load_membership(data_dir));
  if (!there)
    return {Errc::not_found, data_dir + " has no certificate to renew; use `dunlin enrol` first"};
  const std::string& asked = gateway.empty() ? there->addresses.gateway : gateway;
  if (asked.empty())
    return {Errc::invalid_argument,
            "the device knows no gateway for renewals; name one with --gateway"};
  DUNLIN_ASSIGN(const std::string pem, security::read_private_file(security::key_file(data_dir)));
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, NodeKey::from_pem(pem));
  DUNLIN_ASSIGN(const std::string request, make_request(*key, key->node().to_string()));
  // Do not present an expired certificate: TLS would refuse the connection without a useful error.
  const bool shows = there->certificate.validity().until >= now;
  return ask(asked, data_dir, shows, there->authority, *key, {{"request", request}});
}

}  // namespace dunlin::cli
