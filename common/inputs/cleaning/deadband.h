#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>

#include "common/base/time/time.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// Drops the readings that tell nothing new about their series. If each stored value holds until the
// next one, it then differs from the measured value by at most its field's deadband.
//
// A reading is stored whole, or not at all. It is dropped if one of its fields has a deadband, no
// value has moved by more than its deadband, and each field was stored less than `pause_max` ago.
// Takes about 1 MB at most, and stores all readings of the series that find no room. Thread-safe.
class Deadband {
 public:
  struct Options {
    std::optional<double> all;             // the deadband of the fields that have none of their own
    std::map<std::string, double> fields;  // by the names under which the fields are stored
    Duration pause_max = std::chrono::minutes(15);

    bool empty() const { return !all && fields.empty(); }
  };
  explicit Deadband(Options options) : options_(std::move(options)) {}

  // Returns whether to store a cleaned reading. `stamp` is its time, unless it has its own.
  bool keeps(const Reading& reading, Stamp stamp);
  // Makes keeps() start anew. Call it when a reading that it has kept was not stored.
  void forget();

 private:
  // The last stored value of one field of one series.
  struct Stored {
    double number = 0;        // NaN unless the value is a number that a double holds well
    std::uint64_t exact = 0;  // a hash of the value
    std::int64_t time_us = 0;
    std::int64_t newest_us = 0;  // the time of the newest reading, which may have been dropped
    bool provisional = false;
    bool disturbed = false;  // a late reading has come in between, so store the next one
  };

  static Stored stored_form(const NamedValue& value, const Stamp& stamp);
  std::optional<double> width_of(const NamedValue& value) const;
  bool is_news(const Stored& last, const Stored& next, double width) const;
  void remember(std::uint64_t key, const Stored& next);

  const Options options_;
  std::mutex mutex_;
  std::unordered_map<std::uint64_t, Stored> stored_;  // by a hash of stream, tags and field
  std::size_t refused_ = 0;                           // fields without room since the last sweep
};

}  // namespace dunlin::inputs
