#include "common/series/catalog/definition_reader.h"

#include <algorithm>
#include <optional>
#include <string>
#include <unordered_set>
#include <utility>

#include "common/core/log/stream_quota.h"
#include "common/series/catalog/definition_quota.h"
#include "common/series/catalog/rows.h"
#include "common/series/catalog/shape_pool.h"

namespace dunlin::series {

namespace {

class DefinitionReader {
 public:
  DefinitionReader(const CatalogFilter& filter, const RevokedNodes& revoked, Catalog::Data& catalog,
                   Declarations& out)
      : filter_(filter),
        revoked_(revoked),
        catalog_(catalog),
        out_(out),
        pool_(filter, catalog, out.empty) {}

  // Adds a row of the table `streams`. Returns false if the node's further rows do not count.
  Result<bool> add(storage::Connection& db, const DefinitionRow& row, const NodeId& node) {
    if (filter_.hides(node)) return false;
    const Catalog::Origin origin{node, row.epoch()};
    if (!filter_.wants(row) || revoked_.voids(origin)) return true;

    if (node_ != node) {
      node_ = node;
      shapes_of_node_ = ShapeSet();
      DUNLIN_ASSIGN(quota_, DefinitionQuota::open(db, node, filter_.is_partial()));
    }
    const bool unused = quota_.is_unused(row);
    if (unused && quota_.is_purged(row)) {
      out_.epochs_with_purged.insert(origin);
      return true;
    }

    DUNLIN_ASSIGN(const std::optional<ShapeIndex> index, admit_schema(row, node, unused));
    if (!index) {
      out_.nodes_cut_off.insert(node);
      // An unused definition hides no readings, and the used ones after it may still fit.
      if (unused) return true;
      catalog_.over_quota.insert(node);
      return false;
    }

    const ShapeOfNode declared{node, &catalog_.shapes[*index]};
    if (shapes_of_node_.insert(*index).second) out_.shapes.push_back(declared);
    out_.kinds.add(row, declared, *index, unused);
    if (origin != epoch_) finish_epoch();
    epoch_ = origin;
    of_epoch_.push_back({row.id(), *index});
    return true;
  }

  // Moves the definitions of the epoch that was being read into the catalog.
  void finish_epoch() {
    if (of_epoch_.empty()) return;
    std::ranges::sort(of_epoch_);  // SQLite takes ids for signed numbers
    catalog_.definitions.try_emplace(epoch_, catalog_.shapes, of_epoch_);
    of_epoch_.clear();
  }

 private:
  using ShapeSet = std::unordered_set<ShapeIndex>;

  // Charges a definition to its node's quota. Returns its Shape, or nothing if the quota is full.
  Result<std::optional<ShapeIndex>> admit_schema(const DefinitionRow& row, const NodeId& node,
                                                 bool unused) {
    std::string key = row.schema_key();
    std::optional<ShapeIndex> index = pool_.find(key);

    // A node also pays for a schema that it shares, so its quota does not depend on other nodes.
    DefinitionQuota::Usage& usage = quota_.usage(unused);
    StreamSchema schema;
    if (index && shapes_of_node_.contains(*index)) {
      usage.repeats += 1;
    } else if (usage.fits()) {
      DUNLIN_ASSIGN(schema, row.decode_schema(node));
      usage.cost += definition_cost(schema);
    }
    if (!usage.fits()) return std::optional<ShapeIndex>();

    if (!index) index = pool_.add(std::move(key), schema, unused);
    if (!unused) pool_.mark_used(*index);
    return index;
  }

  const CatalogFilter& filter_;
  const RevokedNodes& revoked_;
  Catalog::Data& catalog_;
  Declarations& out_;
  ShapePool pool_;

  std::optional<NodeId> node_;  // the one that is being read
  DefinitionQuota quota_;
  ShapeSet shapes_of_node_;

  Catalog::Origin epoch_{};                               // the one that is being read
  std::vector<Catalog::Definitions::Declared> of_epoch_;  // its definitions so far
};

}  // namespace

Result<Declarations> read_declarations(storage::Connection& db, const CatalogFilter& filter,
                                       const RevokedNodes& revoked, Catalog::Data& catalog) {
  const char* const sql =
      "SELECT node, epoch, id, definition, name, version FROM streams"
      " WHERE node > ?1 ORDER BY node, epoch, id";
  Declarations declarations;
  DefinitionReader reader(filter, revoked, catalog, declarations);
  const auto take = [&](const storage::Statement& select, const NodeId& node) {
    return reader.add(db, DefinitionRow(select), node);
  };
  DUNLIN_TRY(read_by_node(db, sql, take));
  reader.finish_epoch();
  return declarations;
}

}  // namespace dunlin::series
