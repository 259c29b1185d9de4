#pragma once

#include <cstdint>
#include <vector>

#include "common/log/entry.h"

namespace dunlin::replication {

// Maps incoming readings to the latest schema version of their stream. Fields match by name. New
// fields are appended, and types are widened to represent every value exactly.
struct StreamMapping {
  StreamSchema incoming;
  Define latest;
  bool defines = false;  // `latest` is a new version, which the log must define before the readings
  // For each incoming field, holds its index in the stream's latest schema.
  std::vector<std::size_t> positions;
  // For each incoming field, holds how many more decimal places it has in the stream's latest
  // schema.
  std::vector<int> shifts;
  bool identity = false;  // the incoming rows can be stored without conversion
};

// Matches the fields of incoming rows to the stream's stored schema `latest`, whose id is 0 for a
// new stream. If they do not fit, the result defines a new version with the id `next_id`. Returns
// `invalid_argument` or `too_large` if the incoming schema is invalid or exceeds a limit.
Result<StreamMapping> map_stream(const StreamSchema& incoming, const Rows& rows,
                                 const Define& latest, std::uint64_t next_id);

// Returns whether the types of `mapping.latest` hold every value of `rows`. The rows have the
// mapping's incoming schema.
bool holds(const StreamMapping& mapping, const Rows& rows);

// Returns an upper bound of each row's uncompressed size. Fails with `invalid_argument` or
// `too_large`.
Result<std::vector<std::size_t>> row_sizes(const StreamMapping& mapping, const Rows& rows);

// Adds one row to the samples of its stream. row_sizes() must have accepted it.
void add_row(const StreamMapping& mapping, const Rows& rows, std::size_t row, Samples& samples);

}  // namespace dunlin::replication
