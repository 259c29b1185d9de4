#pragma once

#include <atomic>
#include <concepts>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

namespace dunlin::telemetry {

// Logs structured events to standard error, where journald and Docker read them. Each event is one
// line and one write(2):
//
//   telemetry::warn("broker_lost", {{"url", url}, {"attempt", 3}});
//   time=2025-03-01T12:00:00.123Z level=warn event=broker_lost url=mqtt://10.0.0.1:1883 attempt=3
//
// Name an event with a short snake_case name that people can search for, and put variable parts
// into fields. We do not use spdlog, because it and libfmt take 0.9 MB of resident memory, a tenth
// of the agent's total.
//
// Any thread may call these functions, and lines never interleave. A call below the configured log
// level costs one relaxed load. Logging never fails: a line that cannot be written is dropped.

enum class Level : std::uint8_t { debug, info, warn, error };
enum class Format : std::uint8_t { logfmt, json };

std::optional<Level> level_from(std::string_view name);    // "debug", "info", "warn", "error"
std::optional<Format> format_from(std::string_view name);  // "logfmt", "json"

// A value is only borrowed during the call. Text may be any bytes: control characters are escaped,
// invalid UTF-8 becomes U+FFFD, and text beyond kTextMax bytes is cut off with "...".
inline constexpr std::size_t kTextMax = 2048;

class Value {
 public:
  Value(std::string_view text) : value_(text) {}                      // NOLINT: implicit
  Value(const char* text) : value_(std::string_view(text)) {}         // NOLINT: implicit
  Value(const std::string& text) : value_(std::string_view(text)) {}  // NOLINT: implicit
  Value(double number) : value_(number) {}                            // NOLINT: implicit
  template <std::integral T>
  Value(T number) : value_(widen(number)) {}  // NOLINT: implicit

  using Any = std::variant<std::string_view, std::int64_t, std::uint64_t, double, bool>;
  const Any& any() const { return value_; }

 private:
  template <std::integral T>
  static Any widen(T number) {
    if constexpr (std::same_as<T, bool>)
      return number;
    else if constexpr (std::signed_integral<T>)
      return static_cast<std::int64_t>(number);
    else
      return static_cast<std::uint64_t>(number);
  }
  Any value_;
};

// Keys are snake_case. `time`, `level` and `event` are reserved, because every line has them.
struct Field {
  std::string_view key;
  Value value;
};
using Fields = std::initializer_list<Field>;

void set_level(Level level);
void set_format(Format format);
// Writes lines to `fd` instead of standard error. The caller keeps the ownership of `fd`.
void set_output(int fd);
// Passes each line to a callback instead, from its event on. The calls take turns, and the callback
// must not log. The former one does not run after this call. An empty one restores the output.
void set_callback(std::function<void(Level, std::string_view line)> callback);
// Returns the newest lines from the level `info` up, at most 8 KiB, with the oldest first. Warnings
// and errors can always keep half of that room, and so can the other lines.
std::string recent_lines();
// Returns these lines in a form that restore_lines() reads.
std::string saved_lines();
// Like saved_lines(), but takes no lock and no memory. It is only for the handler of a crash.
std::string_view saved_lines_in_crash();
// Puts the lines of an earlier process before the recent ones. Skips damaged lines.
void restore_lines(std::string_view saved);

namespace detail {
extern std::atomic<Level> level;
void write(Level level, std::string_view event, Fields fields);
}  // namespace detail

inline bool enabled(Level level) {
  return level >= detail::level.load(std::memory_order_relaxed);
}
inline void event(Level level, std::string_view name, Fields fields = {}) {
  if (enabled(level)) detail::write(level, name, fields);
}
inline void debug(std::string_view name, Fields fields = {}) {
  event(Level::debug, name, fields);
}
inline void info(std::string_view name, Fields fields = {}) {
  event(Level::info, name, fields);
}
inline void warn(std::string_view name, Fields fields = {}) {
  event(Level::warn, name, fields);
}
inline void error(std::string_view name, Fields fields = {}) {
  event(Level::error, name, fields);
}

// Formats one line without a newline. `time_us` is in microseconds since 1970 UTC.
std::string format_line(Format format, std::int64_t time_us, Level level, std::string_view event,
                        Fields fields);

}  // namespace dunlin::telemetry
