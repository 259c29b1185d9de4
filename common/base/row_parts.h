#pragma once

#include "dunlin/stream.h"

namespace dunlin {

// Gives Dunlin's own parsers and codecs the arrays of a batch, so that they can read and fill many
// cells at once. Each function takes a Rows, const or not.
struct RowParts {
  static auto& times(auto& rows) { return rows.times_; }
  // The cells, row by row.
  static auto& cells(auto& rows) { return rows.cells_; }
  // The buffer into which text cells point. Several cells may share a text.
  static auto& text(auto& rows) { return rows.text_; }
  // A key of each row's tags, from a parser that remembers series. The keys count only if there is
  // one for each row. Whoever changes a tag must clear them.
  static auto& series(auto& rows) { return rows.series_; }
};

}  // namespace dunlin
