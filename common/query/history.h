#pragma once

#include <functional>

#include "common/base/time.h"
#include "common/query/query.h"
#include "common/query/replacements.h"

namespace dunlin::query {

// Asks an output that keeps old readings for the totals of some fields in time buckets.
struct HistoryQuestion {
  std::string stream;
  std::vector<std::string> fields;
  std::vector<std::string> nodes;  // node ids in hex; empty: all nodes
  std::int64_t bucket = 0;         // microseconds; buckets count from 1970
  UtcMicros from = 0, to = 0;      // time range; `to` is exclusive
  std::size_t lines_max = 0;
};
struct HistoryLine {
  UtcMicros time = 0;  // the start of the bucket
  std::string node, name, field;
  std::uint64_t count = 0;  // how many values are numbers or booleans; never 0
  double min = 0, max = 0, sum = 0;
};
struct HistoryAnswer {
  std::vector<HistoryLine> lines;
  std::string failure;  // why lines may be missing; "" if all outputs have answered
};
using History = std::function<HistoryAnswer(const HistoryQuestion&)>;

// Adds what an output knows to `table`, a result of series() with the columns time, node, name,
// field, count, mean, min, max and sum. Asks only about times of which the database may lack
// readings. Where both have a bucket, the one with more readings counts.
//
// In `question`, no fields means all fields, and `names` selects devices as `nodes` does. After an
// error `table` may lack older lines.
Result<void> add_history(Table& table, Reader& reader, const History& history,
                         const Replacements& replaced, HistoryQuestion question,
                         const std::vector<std::string>& names);

// Returns the time from which the database has all readings that it ever had. This is an estimate,
// because retention deletes readings in the order of their arrival.
Result<UtcMicros> complete_since(Reader& reader);

}  // namespace dunlin::query
