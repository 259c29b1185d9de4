#pragma once

#include <optional>
#include <string>

#include "common/series/catalog.h"
#include "common/series/catalog/rows.h"

namespace dunlin::series {

// Says what a catalog leaves out on purpose: what a limited client must not see, and the streams
// that the statement of a partial catalog does not mention.
class CatalogFilter {
 public:
  // `scope` must outlive the filter.
  explicit CatalogFilter(const DeviceScope& scope) : scope_(scope) {}

  // Leaves out the streams that `sql` does not mention, if that saves much time.
  Result<void> narrow(storage::Connection& db, const std::string& sql,
                      const Corrections& corrections);
  // If this is true, all definitions fit the quotas of their nodes.
  bool is_partial() const { return mentions_.has_value(); }

  bool hides(const NodeId& node) const {
    return scope_.is_limited() && !scope_.has(node.to_string());
  }
  // Returns whether the catalog needs the stream of a definition.
  bool wants(const DefinitionRow& row) const;
  // Hides the fields that a schema has only because of corrections of devices outside the scope.
  // They keep their places, because rollups refer to them.
  void hide_foreign_fields(Catalog::Shape& shape) const;

 private:
  const DeviceScope& scope_;
  std::optional<std::string> mentions_;  // the SQL of a partial catalog, in lower case
};

}  // namespace dunlin::series
