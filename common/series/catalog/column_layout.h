#pragma once

#include <cstdint>
#include <set>
#include <unordered_set>
#include <vector>

#include "common/series/catalog.h"

namespace dunlin::series {

// The schemas that have no readings. They stay in the catalog, for outputs and gaps.
struct EmptyShapes {
  // A purge has emptied these. They do not affect the names and types of the others.
  std::unordered_set<const Catalog::Shape*> purged;
  // These are empty for whatever reason. They get only the columns that are left.
  std::unordered_set<const Catalog::Shape*> unused;
};

// A stream has its fields' names as they are. A table needs names that SQL can tell apart.
enum class ColumnsOf : std::uint8_t { stream, table };

// Says that a node uses a schema.
struct ShapeOfNode {
  NodeId node;
  Catalog::Shape* shape;
};

// Makes the columns of one stream or table from the schemas that nodes have declared for it.
class ColumnLayout {
 public:
  // Call it once for each schema of a node, and for one node after the other.
  void add(const ShapeOfNode& declared) { declared_.push_back(declared); }

  // Fills `out` and the placements of the schemas. Adds the nodes that lose columns to `crowded`.
  void build(ColumnsOf target, const EmptyShapes& empty, Catalog::Stream& out,
             std::set<NodeId>& crowded) const;

 private:
  std::vector<ShapeOfNode> declared_;
};

}  // namespace dunlin::series
