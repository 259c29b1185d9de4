#pragma once

#include "common/query/query.h"
#include "common/query/sql/samples_table.h"

namespace dunlin::query {

// A table-valued function that aggregates a stream into time buckets:
//
//   series(stream, fields, bucket [, options]) ->
//       (time, node, device, field, count, mean, min, max, sum, first, last, tags)
//
//   SELECT time, device, mean FROM series('air', 'temperature', '1h') WHERE time > now() - days(7)
//
// `fields` is a comma-separated list, or '*' for all. `bucket` and the options are those of
// read_arguments() in request.h, such as '1d', 'Europe/Berlin'. `time` is the start of the bucket
// in UTC microseconds, so constraints on it select whole buckets. If `bucket` is '', there is a
// single bucket: `time` is that of its first reading, and constraints select individual readings.
//
// `count` counts non-NULL values. mean, min, max and sum cover numbers and booleans; decimals are
// summed exactly. `first` and `last` are the earliest and latest value, of any type. Readings
// without a UTC timestamp are ignored. Hidden columns such as increase and median show the other
// aggregates, and `value` shows the one that an option names.
//
// There is a row for each series, bucket and field. `tags` is a JSON object. Rows are sorted by
// time, node, tags and field. A result has at most kSeriesLinesMax rows.

// Returns the same rows for a typed request; see Reader::series().
Result<Table> series_table(Snapshot& context, const SeriesRequest& request, std::size_t rows_max);

// Registers the SQL function series().
Result<void> register_series(Snapshot& context);

}  // namespace dunlin::query
