#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/query/aggregate.h"
#include "common/query/samples_table.h"
#include "common/query/segment_scan.h"

namespace dunlin::query {

// A call of the function series(), as series_table.h describes it.
struct SeriesQuery {
  enum class Fill { none, null, previous };

  std::string stream;
  std::vector<std::string> fields;  // empty: all
  std::int64_t bucket = 0;          // microseconds; 0: one bucket of all readings
  Fill fill = Fill::none;
  bool ends = true;  // wants the first and the last value of a bucket, which summaries do not have
  std::optional<std::string> node, name;
  // The range of readings. With a bucket length it consists of whole buckets.
  std::int64_t time_min = ScanFilter::kLowest, time_max = ScanFilter::kHighest;

  std::int64_t start_of(UtcMicros time) const;  // returns the start of the time's bucket
};

struct SeriesLine {
  std::int64_t time = 0;
  const Catalog::Log* log = nullptr;  // for node and name
  std::string_view field;             // points into the catalog
  Aggregate values;
};

// Computes the result rows of a call, by time, node and field. Uses the summaries of whole hours,
// and reads only segments that are not in them yet. Errors: `invalid_argument` for unknown names
// and too many result rows, `timeout`, `corrupt`.
Result<std::vector<SeriesLine>> series_lines(SamplesContext& context, const SeriesQuery& query);

}  // namespace dunlin::query
