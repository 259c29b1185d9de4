#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/security/keys.h"
#include "common/storage/log_store.h"

namespace dunlin::cli {

// The log in which the fleet's certificate authority records revoked nodes. It is a normal log.db
// in the fleet's folder, and only the `dunlin` command writes it. After the initial `Open` entry,
// it has one `Revoke` entry for each revocation.
class AuthorityLog {
 public:
  // Creates the log and writes its first entry. Returns `exists` if the log exists already.
  static Result<AuthorityLog> create(const std::string& path, security::NodeKey& key, UtcMicros now,
                                     const std::string& fleet);
  // Opens the log. Returns `not_found`, or `corrupt` if it is damaged. Never replaces a damaged
  // log, because a new one would lose all earlier revocations.
  static Result<AuthorityLog> open(const std::string& path, const NodeId& authority);

  // Appends one entry, signed with the authority's key; it is durable on return. Returns
  // `too_large` when the log would no longer fit into a message, `malformed` when other nodes could
  // not read the entry.
  Result<void> append(UtcMicros now, Op op, security::NodeKey& key);
  // Returns, for each revoked node, the `Revoke` entry that is in effect.
  Result<std::map<NodeId, Revoke>> revocations();
  // Encodes the whole log as one message, to be published as a retained MQTT message.
  Result<Bytes> message();

 private:
  static Result<AuthorityLog> open_store(const std::string& path, const NodeId& authority);
  explicit AuthorityLog(storage::LogStore store) : store_(std::move(store)) {}

  storage::LogStore store_;
};

}  // namespace dunlin::cli
