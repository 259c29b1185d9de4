#pragma once

#include "common/query/samples_table.h"

namespace dunlin::query {

// A table-valued function that aggregates a stream into time buckets:
//
//   series(stream, fields, bucket [, fill]) ->
//       (time, node, name, field, count, mean, min, max, sum, first, last, tags)
//
//   SELECT time, name, mean FROM series('air', 'temperature', '1h') WHERE time > now() - days(7)
//
// `fields` is a comma-separated list, or '*' for all. `bucket` is a duration such as '15m' (units:
// ms, s, m, h, d, w); buckets are aligned to the Unix epoch. `time` is the start of the bucket in
// UTC microseconds, so constraints on it select whole buckets. If `bucket` is '', there is a single
// bucket: `time` is that of its first reading, and constraints select individual readings.
//
// `count` counts non-NULL values. mean, min, max and sum cover numbers and booleans; decimals are
// summed exactly. `first` and `last` are the earliest and latest value, of any type. Readings
// without a UTC timestamp are ignored. `fill` adds rows for gaps between non-empty buckets: 'null'
// leaves them empty, and 'previous' repeats the last value.
//
// There is a row for each series, bucket and field. `tags` is a JSON object, and the hidden column
// `device` equals `name`. Rows are sorted by time, node, tags and field. A result has at most
// kSeriesLinesMax rows.

// Returns the same rows for a typed request; see Reader::series().
Result<Table> series_table(SamplesContext& context, const SeriesRequest& request,
                           std::size_t rows_max);

// Parses a duration such as "15m" into microseconds.
Result<std::int64_t> bucket_length(std::string_view text);

// Registers the SQL function series().
Result<void> register_series(SamplesContext& context);

}  // namespace dunlin::query
