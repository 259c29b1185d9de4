#pragma once

#include <nlohmann/json.hpp>

#include "common/security/token.h"
#include "gateway/server/authority/fleet_folder.h"

// How a further server's broker follows the authority (docs/internals/servers.md). The gateways
// only carry the messages: the broker's key signs a registration, and the authority its answer.
namespace dunlin::server {

// Answers POST /v1/servers/sync at the authority. The body is a registration, to which our gateway
// has added the id of the sender as `gateway`. That gateway itself sends only its id. Returns
// `untrusted` unless the sender is a server, or proves that it has a token to become one.
Result<nlohmann::json> answer_server(Fleet& fleet, const nlohmann::json& body, UtcMicros now);

// The authority's folder on a further server. It has no key of the authority, but only its
// certificate with the list of servers, the file `server`, and broker/. Not thread-safe.
class Follower {
 public:
  // Makes the broker's key if there is none.
  static Result<Follower> open(const std::string& folder, security::Certificate authority);
  static Result<Follower> open(const std::string& folder);

  const security::Certificate& authority() const { return authority_; }
  const security::ServerList& servers() const { return servers_; }

  // Returns the body of the request. Only the first request of a server needs a `token`.
  Result<nlohmann::json> registration(const security::Server& entry,
                                      const security::Token* token = nullptr);
  // Verifies the answer to the last registration, and updates the broker's files. A running broker
  // reloads them, or ends if its bridge has changed, so that its supervisor starts it anew.
  Result<void> take(const nlohmann::json& answer);
  // Makes the broker refuse all members until the next take(), so that they turn to other servers.
  Result<void> close_broker();
  // Writes the bridge to the first server. Returns whether the file has changed.
  Result<bool> write_bridge(const NodeId& own_gateway) const;

 private:
  Follower(std::string folder, security::Certificate authority,
           std::unique_ptr<security::NodeKey> key)
      : folder_(std::move(folder)), authority_(std::move(authority)), key_(std::move(key)) {}
  // Replaces a file of broker/, and returns whether its text has changed.
  Result<bool> update(const std::string& name, const std::string& text) const;

  std::string folder_;
  security::Certificate authority_;
  std::unique_ptr<security::NodeKey> key_;  // the broker's
  security::ServerList servers_;
  // The answer repeats it, so that a hostile gateway cannot bring back an older access list.
  std::uint64_t nonce_ = security::random_u64();
  std::string rights_stamp_;               // of the access list that we have
  std::size_t revocations_ = 0;            // that list has so many
  std::optional<Instant> outdated_since_;  // since when the authority has had fewer
};

}  // namespace dunlin::server
