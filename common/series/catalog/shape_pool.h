#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>

#include "common/series/catalog.h"
#include "common/series/catalog/column_layout.h"
#include "common/series/catalog/filter.h"

namespace dunlin::series {

using ShapeIndex = std::uint32_t;  // a place in Data::shapes

// Makes one Shape of each different schema, whichever nodes declare it. Fills Data::shapes, and
// adds their streams to Data::streams, as yet without columns.
class ShapePool {
 public:
  // All arguments must outlive the pool. It notes in `empty` which schemas have no readings.
  ShapePool(const CatalogFilter& filter, Catalog::Data& catalog, EmptyShapes& empty)
      : filter_(filter), catalog_(catalog), empty_(empty) {}

  // `key` is a DefinitionRow::schema_key().
  std::optional<ShapeIndex> find(const std::string& key) const;
  // Adds a new schema under the names that the corrections give it.
  ShapeIndex add(std::string key, const StreamSchema& schema, bool unused);
  // Notes that a schema has readings. One used definition of any node shows that.
  void mark_used(ShapeIndex index);

 private:
  const CatalogFilter& filter_;
  Catalog::Data& catalog_;
  EmptyShapes& empty_;
  std::unordered_map<std::string, ShapeIndex> index_of_key_;
};

}  // namespace dunlin::series
