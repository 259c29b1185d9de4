#pragma once

#include <optional>
#include <unordered_map>

#include "common/ingest/batch_sink.h"

namespace dunlin::inputs {

// Finds the forecasts among the readings of one input, and makes them points without a database
// (log/points.h). A revision then replaces them, and they stay in their series. For one thread.
//
// The rows of a series in a batch are a forecast if they reach ahead, and a live sensor with a
// wrong clock cannot explain that (time/dated_ahead.h). Such a sensor may have two events at one
// time.
class Forecasts {
 public:
  // Returns nothing if the batch has no forecast. Otherwise adds the field `_ns` to `rows`, and
  // returns their new schema.
  std::optional<StreamSchema> mark(const StreamSchema& schema, Rows& rows,
                                   const ingest::Stamp& now);

 private:
  std::unordered_map<std::uint64_t, UtcMicros> ends_;  // of the forecasts so far, by series
  UtcMicros last_end_ = 0;                             // the latest of them
};

// Returns whether Forecasts::mark() has made a row a point.
bool is_forecast(const StreamSchema& schema, const Rows& rows, std::size_t row);

}  // namespace dunlin::inputs
