#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/core/log/entry.h"

namespace dunlin::replication {

// Maps incoming readings to the latest schema version of their stream. Fields match by name. New
// fields are appended, and types are widened to represent every value exactly.
struct StreamMapping {
  // Says how the values of one incoming field are stored.
  struct Column {
    std::uint8_t position = 0;  // the field's index in the latest schema
    FieldType type = {};        // its type there
    std::int16_t shift = 0;     // the power of ten that scales values to its decimal places there
    bool operator==(const Column&) const = default;
  };
  StreamSchema incoming;
  Define latest;
  std::vector<Column> columns = {};  // one for each incoming field
  bool defines = false;  // the schema has changed, so the log must store its new version first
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

// Points a mapping to other incoming fields of its stream, without copying the definition. Returns
// false, and changes nothing, unless map_stream() would accept them and keep the definition. The
// stream must have no other writer.
bool remap_fields(StreamMapping& mapping, const StreamSchema& incoming);

struct RowCheck {
  // The latest schema can represent every value. If not, the rows need a new mapping.
  bool fits = true;
  std::optional<Error> error = {};        // `invalid_argument` or `too_large`
  std::vector<std::uint32_t> sizes = {};  // an upper bound of each row's uncompressed size
};
// Checks rows of the schema `mapping.incoming`, in one pass over their cells.
RowCheck check_rows(const StreamMapping& mapping, const Rows& rows);

// Converts the rows [begin, end) to the stream's latest schema and appends them to `samples`, with
// the keys of their series. The range must not be empty, and must have passed check_rows().
void add_rows(const StreamMapping& mapping, const Rows& rows, std::size_t begin, std::size_t end,
              Samples& samples);

}  // namespace dunlin::replication
