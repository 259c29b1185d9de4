#pragma once

#include "common/series/snapshot.h"

namespace dunlin::series {

// Warns if a stream or table of the snapshot's catalog has no room for some of its fields.
inline void warn_of_hidden_columns(Snapshot& snapshot, const Catalog::Stream& stream) {
  if (stream.columns.size() < Catalog::kColumnsMax || snapshot.catalog->over_quota().empty())
    return;
  snapshot.read_set.warn(
      Warning::Code::incomplete,
      "The answer may lack tags and fields, because a stream shows only 1,900. The SQL table "
      "`samples` has all fields of",
      stream.declared);
}

}  // namespace dunlin::series
