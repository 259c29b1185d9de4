#pragma once

#include "common/table/change.h"

namespace dunlin::table {

enum class Role : std::uint8_t { agent, gateway, fleet_operator };

// The log that a change comes from, and the rights of its node. The caller takes the rights from
// the node's certificate. Every node must use the same rights for a given entry.
struct Author {
  LogId log;
  Role role = Role::agent;
  bool may_define = true;  // whether the node may define tables, columns and indexes
};

// Returns `untrusted` if the author may not write this row. `node` made the original write. It
// differs from the author only if the author repeats another node's writes in a Restatement.
Result<void> may_write(const TableDefinition& table, const Author& author, const NodeId& node,
                       const std::vector<Value>& key);

// Returns the stamp, the timestamp that decides conflicts, for a row written at `time`. It exceeds
// every stamp that the author had seen in the row, unless it reaches the maximum. With
// RowRule::versions it is a version number. With RowRule::gateways, a gateway's stamp exceeds every
// agent's.
UtcMicros stamp_of(const TableDefinition& table, Role role, UtcMicros time, const Change::Row& row);

}  // namespace dunlin::table
