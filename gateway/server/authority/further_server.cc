#include "gateway/server/authority/further_server.h"

#include <signal.h>
#include <sys/stat.h>

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/http/json_text.h"
#include "common/security/private_file.h"
#include "gateway/server/authority/enrolment.h"
#include "gateway/server/broker/broker.h"

namespace dunlin::server {

namespace {

using nlohmann::json;
using security::Certificate;

constexpr char kRegistrationLabel[] = "dunlin/1 registration", kStateLabel[] = "dunlin/1 state";

// Returns the second in which a file was last written, or 0.
std::int64_t changed_at(const std::string& path) {
  struct stat file{};
  return ::stat(path.c_str(), &file) == 0 ? file.st_mtime : 0;
}

// A gateway that has joined with the token may use it once more, to become a server.
Result<void> use_server_token(Fleet& fleet, const json& body, const Certificate& gateway,
                              UtcMicros now) {
  const Error refused{Errc::untrusted,
                      "the first server does not know this one; run `dunlin server --join` here "
                      "with a new token from `dunlin fleet token --role server`"};
  DUNLIN_ASSIGN(const auto tokens, fleet.members().token_with_id(text_of(body, "token")));
  DUNLIN_ASSIGN(const Bytes given, from_hex(text_of(body, "proof")));
  Hash proof{};
  if (tokens.empty() || given.size() != proof.size()) return refused;
  std::ranges::copy(given, proof.begin());
  const JoinToken& token = tokens[0];
  DUNLIN_ASSIGN(const bool has_joined, fleet.members().has_used(token.id, gateway.node()));
  if (!security::proves(proof, token.secret, text_of(body, "answer")) || now > token.until ||
      !token.member.manages || (token.is_used_up() && !has_joined) ||
      (!token.member.name.empty() && token.member.name != gateway.member()->name))
    return refused;
  return fleet.members().add_use(token.id, gateway.node());
}

// Returns the signed state for the broker of a further server.
Result<json> register_server(Fleet& fleet, const json& body, const Certificate& gateway,
                             UtcMicros now) {
  DUNLIN_ASSIGN(const Bytes key, from_hex(text_of(body, "key")));
  DUNLIN_ASSIGN(const json registration, open_signed(body, kRegistrationLabel, key));
  DUNLIN_ASSIGN(const security::Server entry,
                security::read_server(text_of(registration, "server")));
  if (entry.gateway != gateway.node())
    return {Errc::untrusted, "the registration is for another gateway"};
  const Result<Certificate> known = fleet.broker_of(entry.gateway);
  // The gateway's user can see the token in the command line, so no token may change that key.
  if (known.ok() && known->public_key() != key)
    return {Errc::untrusted,
            "this server has joined with another key for its broker; restore its backup, or revoke "
            "it and join with empty folders"};
  if (!known.ok()) DUNLIN_TRY(use_server_token(fleet, body, gateway, now));
  DUNLIN_ASSIGN(const Certificate broker, fleet.put_server(entry, key, now));
  DUNLIN_ASSIGN(const std::string stamp, fleet.rights_stamp());
  DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
  json state{{"nonce", text_of(registration, "nonce")},
             {"gateway", entry.gateway.to_string()},
             {"servers", write_server_list(fleet.addresses().servers)},
             {"authority", fleet.authority().to_pem()},
             {"broker", broker.to_pem()},
             {"revocations", revoked.size()},
             {"rights_stamp", stamp}};
  const bool keeps_rights = known.ok() && Fleet::is_recovering(fleet.folder());
  if (text_of(registration, "rights_stamp") != stamp && !keeps_rights) {
    DUNLIN_ASSIGN(state["rights"], fleet.rights());
  }
  return fleet.sign(state, kStateLabel);
}

}  // namespace

Result<json> answer_server(Fleet& fleet, const json& body, UtcMicros now) {
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(text_of(body, "gateway")));
  DUNLIN_ASSIGN(const auto listed, fleet.unrevoked(fleet.members().with_id(node.to_string())));
  const std::vector<security::Server>& servers = fleet.addresses().servers.servers;
  if (servers.empty()) return {Errc::untrusted, "run `dunlin server` on the first server"};
  if (listed.empty())
    return {Errc::untrusted,
            "the first server does not know this gateway, or has revoked it; run `dunlin server "
            "--join` here with a new token"};
  if (listed[0].member()->role != "gateway" || !listed[0].member()->manages)
    return {Errc::untrusted,
            "this gateway has joined without the right to manage, which a server needs; revoke "
            "it, and join with empty folders"};
  json answer = json::object();
  if (node != servers.front().gateway) {
    DUNLIN_ASSIGN(answer, register_server(fleet, body, listed[0], now));
  }
  DUNLIN_ASSIGN(const Certificate certificate, fleet.member(node));
  answer["certificate"] = certificate.to_pem();
  answer["servers"] = write_server_list(fleet.addresses().servers);
  return answer;
}

Result<Follower> Follower::open(const std::string& folder, Certificate authority) {
  const OwnedFolder broker(folder + "/broker");
  DUNLIN_ASSIGN(auto key, security::NodeKey::load_or_create(broker.path() + "/broker.key"));
  return Follower(folder, std::move(authority), std::move(key));
}

Result<Follower> Follower::open(const std::string& folder) {
  DUNLIN_ASSIGN(const std::string text, security::read_private_file(folder + "/authority.crt"));
  DUNLIN_ASSIGN(Certificate authority, Certificate::from_pem(text));
  DUNLIN_ASSIGN(Follower follower, open(folder, std::move(authority)));
  follower.servers_ = security::read_addresses(text).servers;
  if (follower.servers_.servers.empty())
    return {Errc::corrupt, folder + "/authority.crt lacks the list of servers"};
  return follower;
}

Result<json> Follower::registration(const security::Server& entry, const security::Token* token) {
  const json wanted{{"server", write_server(entry)},
                    {"nonce", std::to_string(nonce_)},
                    {"rights_stamp", rights_stamp_}};
  DUNLIN_ASSIGN(json body, make_signed(wanted, kRegistrationLabel, *key_));
  body["key"] = to_hex(key_->public_key());
  if (token == nullptr) return body;
  body["token"] = token->id;
  body["proof"] = to_hex(security::prove(token->secret, text_of(body, "answer")));
  return body;
}

Result<bool> Follower::update(const std::string& name, const std::string& text) const {
  const OwnedFolder broker(folder_ + "/broker");
  const std::string path = broker.path() + "/" + name;
  if (const auto before = read_small_file(path); before.ok() && *before == text) return false;
  if (name.find('/') != name.npos) ::mkdir(path.substr(0, path.rfind('/')).c_str(), 0700);
  DUNLIN_TRY(security::write_private_file(path, text));
  return true;
}

Result<bool> Follower::write_bridge(const NodeId& own_gateway) const {
  return update(kBridgeFile,
                bridge_configuration(authority_.common_name(), servers_.servers.front(),
                                     own_gateway, key_->node()));
}

Result<void> Follower::close_broker() {
  rights_stamp_.clear();
  DUNLIN_TRY(update("acl", "# This server is revoked, so its broker admits nobody.\n"));
  return {};
}

Result<void> Follower::take(const json& answer) {
  DUNLIN_ASSIGN(const json state, open_signed(answer, kStateLabel, authority_.public_key()));
  if (text_of(state, "nonce") != std::to_string(nonce_))
    return {Errc::untrusted, "the answer belongs to another request"};
  nonce_ = security::random_u64();
  DUNLIN_ASSIGN(const NodeId gateway, NodeId::from_string(text_of(state, "gateway")));
  DUNLIN_ASSIGN(const Certificate broker, Certificate::from_pem(text_of(state, "broker")));
  DUNLIN_ASSIGN(Certificate authority, Certificate::from_pem(text_of(state, "authority")));
  DUNLIN_ASSIGN(auto servers, security::read_server_list(text_of(state, "servers")));
  if (broker.node() != key_->node() || servers.find(gateway) == nullptr)
    return {Errc::untrusted, "the answer is for another server"};
  // A restored authority first has to get its later revocations back from the gateways.
  const std::size_t revocations = state.value("revocations", std::size_t{0});
  if (revocations >= revocations_) outdated_since_.reset();
  if (revocations < revocations_ && !outdated_since_) outdated_since_ = steady_now();
  if (!outdated_since_ || steady_now() - *outdated_since_ > std::chrono::minutes(2)) {
    // The plugin notices a new access list by itself.
    if (state.contains("rights")) DUNLIN_TRY(update("acl", text_of(state, "rights")));
    rights_stamp_ = text_of(state, "rights_stamp");
    revocations_ = revocations;
  }
  DUNLIN_ASSIGN(const bool new_authority, update("fleet.crt", authority.to_pem()));
  DUNLIN_ASSIGN(const bool new_certificate, update("broker.crt", broker.to_pem()));
  if (servers != servers_ || authority.der() != authority_.der()) {
    DUNLIN_TRY(security::write_private_file(
        folder_ + "/authority.crt",
        security::write_addresses({"", "", servers}) + authority.to_pem()));
    servers_ = std::move(servers);
    authority_ = std::move(authority);
  }
  DUNLIN_ASSIGN(bool new_bridge, write_bridge(gateway));
  // The broker's sandbox keeps the resolver's files of its start, which DHCP may replace later.
  if (answer.contains("bridged") && answer["bridged"] == false) {
    const auto started = changed_at(OwnedFolder(folder_ + "/broker").path() + "/mosquitto.pid");
    const auto changed = std::max(changed_at("/etc/resolv.conf"), changed_at("/etc/hosts"));
    new_bridge = new_bridge || (started < changed && changed <= utc_now() / 1'000'000);
  }
  if (!new_bridge && !new_certificate && !new_authority) return {};
  telemetry::info(new_bridge ? "restarting_broker" : "reloading_broker");
  return signal_broker(OwnedFolder(folder_ + "/broker").path() + "/mosquitto.pid",
                       new_bridge ? SIGTERM : SIGHUP);
}

}  // namespace dunlin::server
