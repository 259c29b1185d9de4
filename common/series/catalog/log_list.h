#pragma once

#include <map>
#include <set>

#include "common/series/catalog.h"
#include "common/series/catalog/filter.h"

namespace dunlin::series {

// The nodes whose certificates were revoked, and what still counts of their logs.
struct RevokedNodes {
  std::map<NodeId, Revoke> revocations;
  std::set<Catalog::Origin> counting_epochs;  // the epochs in which readings count

  bool has(const NodeId& node) const { return revocations.contains(node); }
  // Returns whether a revocation has left no reading of an epoch.
  bool voids(const Catalog::Origin& origin) const {
    return has(origin.node) && !counting_epochs.contains(origin);
  }
};

// Fills Data::logs, with the present names of their devices and their revocations, and
// Data::present_names. The logs have no definitions or boots yet.
Result<RevokedNodes> read_log_list(storage::Connection& db, const Replacements& replaced,
                                   const CatalogFilter& filter, Catalog::Data& catalog);

// Sets Log::began, which decides between readings of the same time in different logs. The ids of
// epochs cannot, because they are random. The logs must have their definitions.
Result<void> order_logs(storage::Connection& db, std::vector<Catalog::Log>& logs);

}  // namespace dunlin::series
