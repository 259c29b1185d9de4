#pragma once

#include <limits>
#include <set>

#include "common/tables/change.h"

namespace dunlin::tables {

enum class Role : std::uint8_t { agent, gateway, fleet_operator };

// Identifies the log that contains a change, and the permissions of the node that wrote it. These
// come from the node's certificate. All nodes must assume the same permissions for a given entry.
struct Author {
  LogId log;
  Role role = Role::agent;
  bool may_define = true;  // whether the node may define tables, columns and indexes
  // How many bytes of the tables the node's writes may take (Store::used_by()). It refuses its own
  // writes beyond that, and other nodes stop applying its changes at limit().
  std::int64_t quota = std::numeric_limits<std::int64_t>::max() / 10;
  // For the operator: the nodes of which a revocation has left nothing valid. Readers ignore what
  // the operator's snapshots repeat of them.
  std::set<NodeId> invalidated = {};
  // Set on an agent of an open fleet, for itself. Other nodes grant it the operator's rights, but
  // it keeps to the rules for agents in tables with MERGE gateways or WRITERS gateways.
  bool as_agent = false;
  // Set in a group. Its peers share track 2 alone, so that track must not carry the tables of
  // track 3, with which a peer could give orders to others.
  bool in_group = false;

  Role rank() const { return as_agent ? Role::agent : role; }
  // Readers may see inserts long before the deletes that the author had seen, so they allow more.
  std::int64_t limit() const { return 10 * quota; }
};

// The reason of `untrusted` for a table that only the operator writes.
inline constexpr const char* kOperatorOnly = "operator_only";

// Returns `untrusted` if the author of a change may not write this row. `node` is the original
// writer, which differs from the author only if a snapshot repeats another node's write.
Result<void> may_write(const TableDefinition& table, const Author& author, const NodeId& node,
                       const std::vector<Value>& key);

// Returns the timestamp that decides conflicts for a row written at `time`. It exceeds every
// timestamp that the author saw in the row, up to a fixed maximum.
//
// In a table with `MERGE versions` it is a version number instead. With `MERGE gateways`, a
// gateway's timestamps exceed those of all agents.
UtcMicros stamp_of(const TableDefinition& table, Role role, UtcMicros time, const Change::Row& row);

}  // namespace dunlin::tables
