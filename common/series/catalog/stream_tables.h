#pragma once

#include <span>

#include "common/series/catalog.h"
#include "common/series/catalog/column_layout.h"

namespace dunlin::series {

// Makes the columns of each stream, gives it a table in Data::tables, and makes that table's
// columns. `declared` has each schema of a node once, for one node after the other.
void make_stream_tables(std::span<const ShapeOfNode> declared, const EmptyShapes& empty,
                        Catalog::Data& catalog);

}  // namespace dunlin::series
