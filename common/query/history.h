#pragma once

#include <functional>

#include "common/base/time.h"
#include "common/series/replacements.h"
#include "common/series/selector.h"

namespace dunlin::query {

class Reader;
struct SeriesRequest;

// The totals of one field of one device in one time bucket, from an output that keeps old readings.
struct HistoryLine {
  UtcMicros time = 0;  // the start of the bucket
  std::string node, name, field;
  Tags tags = {};           // the tags of `group_by` that these readings have
  std::uint64_t count = 0;  // how many values are numbers or booleans; never 0
  double min = 0, max = 0, sum = 0;
};
// An output stops after this many lines. An answer that reaches the number counts as cut.
inline constexpr std::size_t kHistoryLinesMax = 100'000;

struct HistoryAnswer {
  std::vector<std::vector<HistoryLine>> outputs;  // the lines of each output, in any order
  std::string failure;  // why an output is missing; "" if all outputs have answered
};
// Asks the outputs that keep old readings. The request has a bucket without a calendar, lists its
// fields, and selects devices only by `nodes`. It always groups by device and by the sorted tags of
// `group_by`.
using History = std::function<HistoryAnswer(const SeriesRequest&)>;

// Returns whether a request asks only for count, mean, min, max and sum, and for no fill.
bool outputs_can_answer(const SeriesRequest& request);

// Adds what outputs know to `table`, which is the answer of Reader::series() to `request`. Asks
// only about times of which the database may lack readings. For each device, field and bucket, the
// source with the most readings counts, so a group may have devices from several sources.
//
// `request` must have a bucket, and outputs_can_answer() must hold for it.
// Sets `table.truncated` if an output has too many lines; ask for a shorter time then.
// After an error `table` is still valid, but may lack older readings.
Result<void> add_history(SqlResult& table, Reader& reader, const History& history,
                         const Replacements& replaced, const SeriesRequest& request);

// Returns the time from which the database has all readings that it ever had. This is an estimate,
// because retention deletes readings in the order of their arrival.
Result<UtcMicros> complete_since(Reader& reader);

}  // namespace dunlin::query
