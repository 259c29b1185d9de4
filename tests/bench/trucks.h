#pragma once

#include <array>
#include <functional>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "common/base/time/time.h"
#include "dunlin/stream.h"

// Makes up the readings of trucks, after the IoT case of the Time Series Benchmark Suite. Each
// truck has eight tags, and reports the streams `readings` and `diagnostics`. Equal options give
// equal readings.

namespace dunlin::bench {

struct TruckOptions {
  std::size_t trucks = 1000;
  std::int64_t hours = 6;
  std::int64_t interval_seconds = 10;  // divides an hour
  // Loses 10 % of the rows and delays 30 % by a few places. Leaves out a field in 10 % of the rows,
  // and a tag other than `truck` in 1 %.
  bool disorder = false;
  UtcMicros start = 0;  // a whole hour

  std::int64_t ticks() const { return hours * 3600 / interval_seconds; }
  UtcMicros end() const { return start + hours * 3'600'000'000; }
  std::string name_of_one() const { return "truck_" + std::to_string(7 % trucks); }
};

inline constexpr std::size_t kTruckTags = 8, kNothingLeftOut = 99;
// Returns the schemas of the two streams. The tags come first.
const std::array<StreamSchema, 2>& truck_streams();

struct TruckRow {
  const std::array<std::string, kTruckTags>* tags = nullptr;
  std::size_t stream = 0;  // an index into truck_streams()
  UtcMicros time = 0;
  std::array<std::int64_t, 7> values{};  // in units of each field's last decimal
  std::size_t tag_left_out = kNothingLeftOut, field_left_out = kNothingLeftOut;
  std::size_t delay = 0;  // how many later rows overtake this one

  std::size_t fields() const { return truck_streams()[stream].fields.size() - kTruckTags; }
  double value(std::size_t field) const;
  void add_to(std::string& line_protocol) const;  // with the time in microseconds
  void add_to(Rows& rows) const;
};

class Truck {
 public:
  Truck(const TruckOptions& options, std::size_t number);
  // Appends the rows of the next interval. They point into this object.
  void drive(std::vector<TruckRow>& out);
  const std::string& name() const { return tags_[0]; }

 private:
  void emit(TruckRow row, std::vector<TruckRow>& out);

  TruckOptions options_;
  Random random_;
  std::array<std::string, kTruckTags> tags_;
  std::array<double, 7> position_;
  double fuel_ = 1;
  std::int64_t load_ = 0;
  UtcMicros time_;
};

std::vector<Truck> make_trucks(const TruckOptions& options);
// Moves each delayed row back by its places.
void delay_rows(std::vector<TruckRow>& rows);
// Calls `take` with the rows of all trucks in the order of their arrival, some thousands at a time.
Result<void> for_each_batch(const TruckOptions& options,
                            const std::function<Result<void>(const std::vector<TruckRow>&)>& take);

// Sums up the answer to a question, whatever the order of its rows. A value counts with a weight
// that depends on its truck or fleet, so a value in the wrong row changes the sum.
struct Checksum {
  std::uint64_t rows = 0;
  double sum = 0;
  void add(std::string_view key, double value);
  bool matches(const Checksum& other) const;
};

// The right answers. Under disorder, a truck has further series that lack a tag. So the answers for
// each series differ from those of a plain GROUP BY on one tag.
struct TruckAnswers {
  struct Grouped {
    Checksum newest, hourly, one, by_fleet;
  };
  Grouped by_series, by_tag;
  std::array<std::uint64_t, 2> rows{};  // of each stream
  std::uint64_t values = 0;
};
TruckAnswers answers_of(const TruckOptions& options);

}  // namespace dunlin::bench
