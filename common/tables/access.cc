#include "common/tables/access.h"

#include <algorithm>

namespace dunlin::tables {

Result<void> may_write(const TableDefinition& table, const Author& author, const NodeId& node,
                       const std::vector<Value>& key) {
  switch (table.writers) {
    case Writers::everybody:
      return {};
    case Writers::gateways:
      if (author.role != Role::agent) return {};
      return {Errc::untrusted, "only gateways write to this table"};
    case Writers::fleet_operator:
      if (author.role == Role::fleet_operator) return {};
      return Error{Errc::untrusted, "only the operator writes to this table", kOperatorOnly};
    case Writers::owner:
      break;
  }
  for (std::size_t i = 0; i < table.key.size(); ++i) {
    if (table.key[i].name == "node" && key[i] == Value(node.to_string())) return {};
  }
  return {Errc::untrusted, "only the node that the key names writes to this row"};
}

UtcMicros stamp_of(const TableDefinition& table, Role role, UtcMicros time,
                   const Change::Row& row) {
  // A delete (marked by an even `generation`) always beats the row's earlier writes, so it can
  // ignore their timestamps. This also lets a delete reset a row whose timestamps have reached the
  // maximum.
  const UtcMicros seen = row.generation % 2 == 0 ? 0 : row.seen;
  if (table.rule == RowRule::versions) return std::min(seen + 1, 2 * kGatewayStamps - 1);
  const UtcMicros own = std::min(std::max(time, seen % kGatewayStamps + 1), kGatewayStamps - 1);
  return table.rule == RowRule::gateways && role != Role::agent ? own + kGatewayStamps : own;
}

}  // namespace dunlin::tables
