#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/security/keys.h"
#include "common/storage/logs/log_store.h"

namespace dunlin::server {

// The two logs in which the fleet's certificate authority records revoked nodes; see
// replication/authority_relay.h. They are in a normal log.db in the fleet's folder, which only the
// `dunlin` command writes. A copy of the folder appends to new logs, because the original may have
// continued the old ones.
class AuthorityLog {
 public:
  // Creates the log and writes its first entry. Returns `exists` if the log exists already.
  static Result<AuthorityLog> create(const std::string& path, security::NodeKey& key, UtcMicros now,
                                     const std::string& fleet);
  // Opens the log. Returns `not_found`, or `corrupt` if it is damaged. Never replaces a damaged
  // log, because a new one would lose all earlier revocations.
  static Result<AuthorityLog> open(const std::string& path, const NodeId& authority);

  // Appends a revocation of any size, signed with the authority's key; it is durable on return.
  // Ordinary agents need not know of an `ordinary` agent. Returns `malformed` when other nodes
  // could not read the entries.
  Result<void> append(UtcMicros now, const Revoke& revoke, bool ordinary, security::NodeKey& key);
  // Stores the untrusted segments that `key` has signed and that continue our logs. If they show
  // that a log in use has forked, repeats all revocations in new logs. Returns whether any was
  // news.
  Result<bool> take_back(UtcMicros now, const std::vector<Bytes>& segments, security::NodeKey& key);
  // Returns, for each revoked node, the `Revoke` that is in effect.
  Result<std::map<NodeId, Revoke>> revocations();
  // Encodes the messages for a cell, or for the backbone, which gets all entries. The broker must
  // retain the last one.
  Result<std::vector<Bytes>> messages(bool backbone);

 private:
  static Result<AuthorityLog> open_store(const std::string& path, const NodeId& authority,
                                         Epoch first);
  // Returns the full or the short log to which this copy of the folder appends.
  Result<LogId> log_in_use(const NodeId& authority, bool full) const;
  // Appends an entry for each operation, all or none.
  struct Operations {
    std::vector<Op> short_log, full_log;
  };
  Result<void> write(UtcMicros now, const Operations& operations, security::NodeKey& key);
  explicit AuthorityLog(storage::LogStore store) : store_(std::move(store)) {}

  storage::LogStore store_;
};

}  // namespace dunlin::server
