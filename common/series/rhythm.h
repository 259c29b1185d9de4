#pragma once

#include <array>

#include "common/series/batch.h"

// Tells a dead sensor from one that reports only changes. docs/reference/sql.md, "Holding", has the
// rules for users.
namespace dunlin::series {

// The last few *slots* of three minutes in which a field has had a value. Slots make a burst of
// readings count as one, and a rollup without a longer pause tells them exactly.
class Rhythm {
 public:
  static constexpr std::int64_t kSlotMicros = 180'000'000;
  // No shorter pause ends a value. An input with a deadband repeats its value after 15 minutes.
  static constexpr std::int64_t kSilenceMicrosMin = 1'200'000'000;

  // Values may come in any order, and more than once.
  void add(UtcMicros time) {
    if (!recent_.contains(time) && may_change(time)) insert(time);
  }
  // Estimates the slots of a rollup with a pause of more than a slot.
  void add(const Rollup& rollup);
  // Returns whether values up to this time can still change the rhythm.
  bool may_change(UtcMicros last) const { return size_ < starts_.size() || last >= starts_.back(); }

  // These functions add the newest values, which follow `before` (see comes_to_rest()).
  void follow(const Datum& before, UtcMicros time, const Datum& value);
  void follow(const Datum& before, const Rollup& rollup);
  // Returns when the newest value stops holding, if none follows before `next`. That is `next`
  // itself, unless the series has been regular and has missed several readings by then.
  UtcMicros end_of_holding(UtcMicros newest, UtcMicros next) const {
    return rests_ || next - newest <= kSilenceMicrosMin ? next : end_of_long_pause(newest, next);
  }

 private:
  void insert(UtcMicros time);
  UtcMicros end_of_long_pause(UtcMicros newest, UtcMicros next) const;

  std::array<UtcMicros, 15> starts_ = {};  // of the slots, the newest first
  std::size_t size_ = 0;
  TimeSpan recent_;  // the slot that was added last
  bool rests_ = false;
};

// Returns whether a value looks like the last report of a machine that has come to rest: it is 0,
// has dropped to a fifth, or is a new state. Such a value holds on, whatever the rhythm. `before`
// is the value before it, or null if that is unknown.
bool comes_to_rest(const Datum& before, const Datum& value);

}  // namespace dunlin::series
