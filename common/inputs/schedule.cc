#include "common/inputs/schedule.h"

#include "common/formats/text.h"

namespace dunlin::inputs {

Result<void> unless_closed(Result<void> result) {
  if (!result.ok() && result.error().code == Errc::closed) return {};
  return result;
}

Result<void> run_every(std::chrono::microseconds interval, const std::stop_token& stop,
                       const std::function<Result<void>()>& tick) {
  using std::chrono::steady_clock;
  steady_clock::time_point due = steady_clock::now();
  while (!stop.stop_requested()) {
    if (Result<void> result = tick(); !result.ok()) return unless_closed(result);
    const steady_clock::time_point now = steady_clock::now();
    due += ((now - due) / interval + 1) * interval;
    if (!wait_for(stop, std::chrono::ceil<std::chrono::microseconds>(due - now))) break;
  }
  return {};
}

std::string stream_key(config::Table& table, const std::string& fallback) {
  const std::string name = table.text("stream", fallback);
  if (name.empty() || stream_name_from(name) != name) {
    table.add_error("stream", "a stream name has 1 to 128 of the characters A-Z a-z 0-9 _ . : / -");
    return fallback;
  }
  return name;
}

std::chrono::microseconds interval_key(config::Table& table, std::chrono::microseconds fallback) {
  using namespace std::chrono_literals;
  const std::chrono::microseconds interval = table.duration("interval", fallback);
  if (interval < 1ms || interval > 24h * 366) {
    table.reject("interval", "should be within 1ms to 366d");
    return fallback;
  }
  return interval;
}

}  // namespace dunlin::inputs
