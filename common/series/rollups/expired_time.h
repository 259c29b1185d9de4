#pragma once

#include <set>

#include "common/series/datum.h"
#include "common/series/selector.h"

// Expired time answers at the resolution that is left (docs/reference/sql.md, "After retention").
// The cursor applies this rule to ranges, and the scans above it apply it to buckets.
namespace dunlin::series {

constexpr UtcMicros start_of_hour(UtcMicros time) {
  return time - (time % kHourMicros + kHourMicros) % kHourMicros;
}

// Widens some times to whole hours of UTC. Open ends stay.
inline TimeSpan whole_hours(TimeSpan times) {
  if (times.empty()) return times;
  return {is_open_end(times.first) ? times.first : start_of_hour(times.first),
          is_open_end(times.last) ? times.last : start_of_hour(times.last) + kHourMicros - 1};
}

// Returns the timestamp that assigns an hourly rollup to a query's range and bucket. The timestamp
// lies just after the start of the hour, so that `time > 10:00` includes that hour, and
// `time <= 10:00` does not.
constexpr UtcMicros counts_at(UtcMicros expired) {
  return start_of_hour(expired) + 1;
}

// Returns whether a value may be a state, whose changes the rollups keep.
inline bool is_state(const Datum& value) {
  if (!value.is_number()) return !value.is_null();
  const double number = value.number();
  return number >= 0 && number < 16 && number == std::floor(number);
}

struct ReadSet;
// Warns that an answer has one point for an expired hour of a stream, in place of several.
void warn_of_hourly(ReadSet& read_set, const std::string& stream);

// The expired hours of an answer with shorter buckets.
class HourlyPoints {
 public:
  void add(UtcMicros expired) { starts_.insert(starts_.end(), start_of_hour(expired)); }
  bool empty() const { return starts_.empty(); }
  const std::set<UtcMicros>& starts() const { return starts_; }
  // Returns whether another bucket has the values of this one, so that no fill must give it any.
  // The hour that the start of the range cuts counts as expired if the next one is.
  bool covers(TimeSpan bucket, UtcMicros range_first) const {
    if (empty() || is_open_end(bucket.first)) return false;
    const UtcMicros hour = start_of_hour(bucket.first);
    if (bucket.last >= hour + kHourMicros) return false;
    if (counts_at(hour) < range_first) return starts_.contains(hour + kHourMicros);
    return bucket.first > hour && starts_.contains(hour);
  }

 private:
  std::set<UtcMicros> starts_;
};

}  // namespace dunlin::series
