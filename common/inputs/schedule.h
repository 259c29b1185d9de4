#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <stop_token>
#include <string>

#include "common/base/config/table.h"
#include "common/inputs/input.h"
#include "dunlin/result.h"

namespace dunlin::inputs {

// Calls `tick` at once and then every `interval`, without drift. After a slow tick it skips the
// missed ones. Returns success on stop or when `tick` returns `closed`; else returns the error of
// `tick`.
Result<void> run_every(std::chrono::microseconds interval, const std::stop_token& stop,
                       const std::function<Result<void>()>& tick);

// Scope guard that a driver holds while it reads its sensors. The driver counts as hanging after
// three sampling intervals, but not before five seconds.
class SensorWait {
 public:
  SensorWait(InputSink& sink, std::chrono::microseconds interval) : sink_(sink) {
    sink_.waiting(std::max<std::chrono::microseconds>(3 * interval, std::chrono::seconds(5)));
  }
  ~SensorWait() { sink_.waiting(std::nullopt); }
  SensorWait(const SensorWait&) = delete;
  SensorWait& operator=(const SensorWait&) = delete;

 private:
  InputSink& sink_;
};

// Turns the error `closed`, which only means that the agent is stopping, into success.
Result<void> unless_closed(Result<void> result);

// These functions read the settings `stream` and `interval`, which many inputs have. They report
// invalid values through table.add_error().
std::string stream_key(config::Table& table, const std::string& fallback);
std::chrono::microseconds interval_key(config::Table& table, std::chrono::microseconds fallback);

}  // namespace dunlin::inputs
