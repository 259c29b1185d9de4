#pragma once

#include "common/query/sql/samples_table.h"

namespace dunlin::query {

// The newest values of each series, as a table-valued function:
//
//   latest(stream [, fields [, 'stored']]) -> (time, node, device, field, value, stream, tags)
//
//   SELECT device, field, value FROM latest('air', 'temperature, humidity')
//
// `fields` is a comma-separated list; the default '*' selects all fields. The result has one row
// for each series and field, sorted by device name, device id, tags and field position. `tags` is a
// JSON object. The stream '*' stands for all streams.
//
// Each field has its own newest value, because a sensor may report its fields in separate readings.
// Readings without a UTC timestamp are ignored.

// Warns if the newest value of a series has a `time` in the future, and so hides the present one.
void warn_if_future(ReadSet& read_set, const Catalog::Stream& stream, const Catalog::Log& log,
                    UtcMicros time);

// Registers the SQL function latest().
Result<void> register_latest(Snapshot& context);

}  // namespace dunlin::query
