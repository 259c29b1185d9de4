#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "common/core/log/entry.h"

namespace dunlin::replication {

// Maps incoming readings to the latest schema version of their stream. Fields match by name. New
// fields are appended, and types are widened to represent every value exactly.
struct StreamMapping {
  StreamSchema incoming;
  Define latest;
  bool defines = false;  // the schema has changed, so the log must store its new version first
  // For each incoming field, holds its index in the stream's latest schema.
  std::vector<std::size_t> positions;
  // For each incoming field, the power of ten that scales its values to the decimal places of the
  // stream's latest schema.
  std::vector<int> shifts;
  bool identity = false;        // the incoming rows can be stored without conversion
  bool labels_dropped = false;  // the schema has no room for some labels or states
};

inline bool has_tags(const StreamSchema& schema) {
  return std::ranges::find(schema.fields, FieldType::tag, &Field::type) != schema.fields.end();
}

// Maps the fields of incoming rows to the stream's stored schema `latest`, whose id is 0 for a new
// stream. If the rows need more fields or wider types, the result has a new schema version with the
// id `next_id`. Fails with `invalid_argument` or `too_large` for an invalid or oversized schema.
Result<StreamMapping> map_stream(const StreamSchema& incoming, const Rows& rows,
                                 const Define& latest, std::uint64_t next_id);

// Does the same for a stream of which `others` are the latest definitions of the other writers.
// The writes of a point merge into one row only if the last one's schema has all their fields. So a
// writer of points `adopts` the fields of the others. It drops those that it has not used when it
// needs their room, or when no other writer has them any more.
Result<StreamMapping> map_shared_stream(const StreamSchema& incoming, const Rows& rows,
                                        const Define& latest, std::uint64_t next_id,
                                        std::vector<const Define*> others, bool adopts);

// Makes a mapping that `defines` use an earlier definition with the same schema, if there is one.
// Otherwise two sources that disagree whether a name is a tag would fill the log with definitions.
void reuse_definition(StreamMapping& mapping, const std::vector<Define>& earlier);

// Returns whether the stream's latest schema can represent every value of `rows` without widening a
// type. The rows must have the schema `mapping.incoming`.
bool holds(const StreamMapping& mapping, const Rows& rows);

// Returns an upper bound of each row's uncompressed size. Fails with `invalid_argument` or
// `too_large`.
Result<std::vector<std::size_t>> row_sizes(const StreamMapping& mapping, const Rows& rows);

// Converts one row to the stream's latest schema and appends it to `samples`. The row must have
// passed the checks in row_sizes().
void add_row(const StreamMapping& mapping, const Rows& rows, std::size_t row, Samples& samples);

}  // namespace dunlin::replication
