#include "common/series/catalog/definition_quota.h"

#include <string>
#include <unordered_set>

#include "common/core/log/stream_quota.h"

namespace dunlin::series {

bool DefinitionQuota::Usage::fits() const {
  return cost <= kOriginDefinitionsMax && repeats <= kRepeatedDefinitionsMax;
}

Result<DefinitionQuota> DefinitionQuota::open(storage::Connection& db, const NodeId& node,
                                              bool all_fit) {
  DefinitionQuota quota;
  DUNLIN_ASSIGN(quota.unused_, storage::unused_definitions(db, node));
  if (quota.unused_.empty()) return quota;
  DUNLIN_ASSIGN(quota.purged_, storage::purged_definitions(db, node));
  if (!all_fit) DUNLIN_TRY(quota.reserve_for_used(db, node));
  return quota;
}

// Charges all used definitions to `with_unused_` in advance. Otherwise an unused definition could
// take the room of a used one that comes later.
Result<void> DefinitionQuota::reserve_for_used(storage::Connection& db, const NodeId& node) {
  const char* const sql = "SELECT node, epoch, id, definition FROM streams WHERE node = ?1";
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, node.bytes));
  std::unordered_set<std::string> seen;
  DUNLIN_FOR_EACH_ROW(select) {
    if (!with_unused_.fits()) return {};
    const DefinitionRow row(select);
    if (is_unused(row)) continue;
    if (seen.insert(row.schema_key()).second) {
      DUNLIN_ASSIGN(const StreamSchema schema, row.decode_schema(node));
      with_unused_.cost += definition_cost(schema);
    } else {
      with_unused_.repeats += 1;
    }
  }
  return {};
}

}  // namespace dunlin::series
