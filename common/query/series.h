#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/query/aggregate.h"
#include "common/query/samples_table.h"
#include "common/query/segment_scan.h"

namespace dunlin::query {

// The arguments and WHERE constraints of one call of the SQL function series() (series_table.h).
struct SeriesQuery {
  enum class Fill { none, null, previous };

  std::string stream;
  std::vector<std::string> fields;  // the fields to aggregate; empty: all
  std::int64_t bucket = 0;          // bucket length in microseconds; 0: one bucket of all readings
  Fill fill = Fill::none;
  // True if the query needs the first or last value of a time bucket. The precomputed hourly
  // summaries lack these values, so such a query must read the raw readings.
  bool ends = true;
  std::optional<std::string> node, name;
  // The time range to aggregate. Aligned to bucket boundaries unless `bucket` is 0.
  std::int64_t time_min = ScanFilter::kLowest, time_max = ScanFilter::kHighest;

  std::int64_t start_of(UtcMicros time) const;  // returns the start of the time's bucket
};

struct SeriesLine {
  std::int64_t time = 0;
  const Catalog::Log* log = nullptr;  // identifies the device
  std::string_view field;             // the field's name; points into the Catalog
  Aggregate values;
};

// Computes the result of series(), sorted by time, node and field. Uses precomputed hourly
// summaries where possible, and raw readings otherwise. Errors: `timeout`, `corrupt`, and
// `invalid_argument` for an unknown stream or field, or too many result rows.
Result<std::vector<SeriesLine>> series_lines(SamplesContext& context, const SeriesQuery& query);

}  // namespace dunlin::query
