#pragma once

#include <iosfwd>
#include <optional>
#include <unordered_map>

#include "common/formats/reading.h"

namespace dunlin::ingest {

// Returns a hash of the stream and the tags.
std::size_t series_hash_of(const formats::Reading& reading);

// Chooses between the two occurrences of a local time in the hour that repeats when daylight saving
// ends. The time of arrival decides for a prompt reading, and else the order within its series.
// Keeps state only for readings within a day of that hour. For one thread.
class RepeatedHour {
 public:
  // Moves the reading to the second occurrence if it belongs there, and clears its `repeats_after`.
  // Pass all readings in the order of their source. A recording has no `arrival`.
  void resolve(formats::Reading& reading, std::optional<UtcMicros> arrival);
  // Returns whether a reading in the repeated hour has arrived too late for the clock to place it.
  static bool needs_order(const formats::Reading& reading, UtcMicros arrival);

  // These two functions carry the state over a restart. A damaged text makes the stream fail.
  void save(std::ostream& out) const;
  void restore(std::istream& in);

 private:
  struct Series {
    UtcMicros last = 0;
    std::optional<UtcMicros> arrival = {};  // of the last reading
    std::int64_t step = 0;                  // from the time before `last`; 0 if there was none
    std::size_t rows = 0, rows_before = 1;  // the readings at `last`, and at the time before it
    bool in_hour = false;                   // the last reading had a local time that repeats
    bool descending = false;                // the source has the newest reading first

    bool takes_second(UtcMicros first, std::int64_t shift, std::optional<UtcMicros> now) const;
  };
  std::unordered_map<std::size_t, Series> series_;  // by the hash of stream and tags
};

}  // namespace dunlin::ingest
