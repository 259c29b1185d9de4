#pragma once

#include "common/series/catalog.h"
#include "common/series/catalog/filter.h"

namespace dunlin::series {

// Fills Data::boots from the anchors, which date the readings of a boot. A node with more than
// Catalog::kBootsMax of them joins Data::over_quota.
Result<void> read_boot_list(storage::Connection& db, const CatalogFilter& filter,
                            Catalog::Data& catalog);

}  // namespace dunlin::series
