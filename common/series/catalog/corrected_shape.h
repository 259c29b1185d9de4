#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/series/catalog.h"

namespace dunlin::series {

// Returns nothing unless a schema has both the name and the fixed fields of summaries.
std::optional<Catalog::SummaryPlaces> summary_places(const StreamSchema& schema);

// What the corrections of one schema mean for its stream.
struct CorrectedStream {
  std::string name;  // after all renames
  std::vector<const Correction*> in_force = {};
  bool purged = false;
  bool dropped = false;
  bool retagged = false;  // a correction sets or renames a tag
};

// Applies the corrections of a stream to one of its schemas, in their order. Each correction names
// streams and fields as the earlier ones have left them.
CorrectedStream apply_corrections(const Corrections& corrections, std::string_view written,
                                  Catalog::Shape& shape);

}  // namespace dunlin::series
