#pragma once

#include <optional>
#include <unordered_map>
#include <unordered_set>

#include "common/ingest/batch_sink.h"

namespace dunlin::inputs {

// Finds the forecasts among the readings of one input, and makes them points without a database
// (log/points.h). A revision then replaces them, and they stay in their series. For one thread.
//
// The rows of a series in a batch are a forecast if they reach ahead, and a live sensor with a
// wrong clock cannot explain that (time/dated_ahead.h). Such a sensor may have two events at one
// time.
//
// A polled document that lists a series at several times may revise past ones, too. So these rows
// count as forecasts, unless two of them have the same time.
class Forecasts {
 public:
  // `polls_documents` says that each batch is from one answer of a source that is asked repeatedly.
  explicit Forecasts(bool polls_documents) : polls_documents_(polls_documents) {}

  // Returns nothing if the batch has no forecast. Otherwise adds the field `_ns` to `rows`, and
  // returns their new schema.
  std::optional<StreamSchema> mark(const StreamSchema& schema, Rows& rows,
                                   const ingest::Stamp& now);

 private:
  const bool polls_documents_;
  std::unordered_set<std::uint64_t> lists_;  // the series that a document had at several times
  std::unordered_map<std::uint64_t, UtcMicros> ends_;  // of the forecasts so far, by series
  UtcMicros last_end_ = 0;                             // the latest of them
};

// Returns whether Forecasts::mark() has made a row a point.
bool is_forecast(const StreamSchema& schema, const Rows& rows, std::size_t row);

}  // namespace dunlin::inputs
