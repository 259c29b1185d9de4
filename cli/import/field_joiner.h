#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "cli/import/input_file.h"

namespace dunlin::cli {

// Joins the fields that share a series and a time into one point. InfluxDB exports one field a
// line, and a node that stored such lines would have to merge them at every query. Of two values of
// a field, the later wins. What does not fit into memory is sorted in temporary files. Not
// thread-safe; do not use it after an error.
class FieldJoiner {
 public:
  // A value or a point. The views are valid during the call.
  struct Fields {
    std::string_view series;
    std::int64_t time = 0;
    std::string_view text;   // KEY=VALUE; for a point, several of them with commas
    std::uint64_t line = 0;  // the line of the file; for a point, that of its first value
  };
  using Emit = std::function<Result<void>(const Fields& point, std::size_t values)>;

  // With `by_series`, the fields of a point are expected to come before another series begins. Then
  // points leave early, and only a huge series needs files. Fields that break this expectation may
  // end in separate points, in their order. With `any`, all points leave in finish().
  enum class Order { by_series, any };
  FieldJoiner(Order order, Emit emit, std::size_t bytes_max = 32 << 20)
      : order_(order), emit_(std::move(emit)), bytes_max_(bytes_max) {}

  // These functions return the errors of `emit`, and `io` for a temporary file.
  Result<void> add(const Fields& value);
  Result<void> finish();
  // Returns the share of the added values that have left, 0 to 1.
  double fraction() const;

 private:
  struct Value {
    std::int64_t time;
    std::uint64_t line;
    std::uint32_t begin, size;  // in Series::text
  };
  struct Series {
    std::string text;
    std::vector<Value> values;
    std::size_t bytes = 0;
  };
  using Take = std::function<Result<void>(const Fields& value)>;

  // Moves the values in memory to `take`, sorted by series and time.
  Result<void> drain(const Take& take, const Series* except = nullptr);
  Result<void> make_room();
  Result<void> write_run();
  Result<void> merge_runs();
  // Adds a value to the open point. The values must come sorted.
  Result<void> join(const Fields& value);
  Result<void> close_point();

  const Order order_;
  const Emit emit_;
  const std::size_t bytes_max_;
  std::map<std::string, Series, std::less<>> series_;
  std::pair<const std::string, Series>* newest_ = nullptr;  // the series of the last value
  std::size_t bytes_ = 0;
  std::vector<TemporaryFile> runs_;  // sorted values; the oldest run comes first
  std::uint64_t added_ = 0, joined_ = 0;

  struct OpenPoint {
    std::string series, text;
    std::int64_t time = 0;
    std::uint64_t line = 0;
    std::vector<std::string> fields;  // only the first `count` are in use
    std::size_t count = 0, bytes = 0;
  } point_;
};

}  // namespace dunlin::cli
