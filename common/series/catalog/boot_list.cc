#include "common/series/catalog/boot_list.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/series/catalog/rows.h"
#include "common/storage/logs/anchors.h"

namespace dunlin::series {

namespace {

// Takes a row of the query in read_boot_list().
void add_anchor(const storage::Statement& row, Boots& boots) {
  const auto boot = static_cast<std::uint64_t>(row.integer(2));
  const std::int64_t offset = row.integer(3);
  const bool anchored = row.integer(4) != storage::kProvisionalSeq;
  const UtcMicros utc = row.integer(5);
  const auto uncertainty = static_cast<std::int64_t>(
      std::min<std::uint64_t>(storage::loaded(row.integer(6)), kLatestUtc));

  // The first row of a boot dates it. A provisional row sorts last, so any real anchor wins.
  boots.by_number.try_emplace(boot, Boots::Boot{offset, anchored});
  if (std::cmp_greater_equal(uncertainty, TimeAnchor::kEstimateUs))
    boots.estimated.push_back({utc - uncertainty, saturating_add(utc, uncertainty)});
}

}  // namespace

Result<void> read_boot_list(storage::Connection& db, const CatalogFilter& filter,
                            Catalog::Data& catalog) {
  const char* const sql =
      "SELECT node, epoch, boot, utc - monotonic, seq, utc, uncertainty"
      " FROM anchors WHERE node > ?1 ORDER BY node, epoch, boot, seq";
  std::map<NodeId, std::size_t> counts;
  const auto take = [&](const storage::Statement& select, const NodeId& node) -> Result<bool> {
    if (filter.hides(node)) return false;
    if (++counts[node] > Catalog::kBootsMax) {
      catalog.over_quota.insert(node);
      return false;
    }
    add_anchor(select, catalog.boots[{node, read_epoch(select, 1)}]);
    return true;
  };
  return read_by_node(db, sql, take);
}

}  // namespace dunlin::series
