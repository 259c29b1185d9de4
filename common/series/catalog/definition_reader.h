#pragma once

#include <set>
#include <vector>

#include "common/series/catalog.h"
#include "common/series/catalog/column_layout.h"
#include "common/series/catalog/filter.h"
#include "common/series/catalog/kind_ranking.h"
#include "common/series/catalog/log_list.h"

namespace dunlin::series {

// What the definitions tell the later steps of loading.
struct Declarations {
  std::vector<ShapeOfNode> shapes;  // each schema of a node once, for one node after the other
  EmptyShapes empty;
  KindRanking kinds;
  std::set<NodeId> nodes_cut_off;  // some of their definitions have found no room
  std::set<Catalog::Origin> epochs_with_purged;
};

// Reads the table `streams`, node by node, until a node's quota is full. Fills Data::definitions
// and what a ShapePool fills. Returns `corrupt` when a definition cannot be decoded.
Result<Declarations> read_declarations(storage::Connection& db, const CatalogFilter& filter,
                                       const RevokedNodes& revoked, Catalog::Data& catalog);

}  // namespace dunlin::series
