#pragma once

#include <vector>

#include "common/base/time/time_span.h"
#include "common/ingest/batch_sink.h"
#include "common/inputs/sampling/key_map.h"

namespace dunlin::inputs {

// Decides which readings of one input the log may have already, so that only these cost a lookup.
// All readings must have the times of their source. For one thread.
//
// A source repeats itself where the times of a series step back. Equal readings in a row are
// several events within one tick of its clock, unless the input polls.
class Repeats {
 public:
  // Earlier runs of the input have ended before `started`. `polls` says that the input asks for the
  // source's present state again and again.
  Repeats(const ingest::Stamp& started, bool polls)
      : known_until_(started.provisional || polls ? kAllTimes.last : started.time_us),
        polls_(polls) {}

  struct Plan {
    bool compares = false;  // the rows need LogDatabase::append_new()
    // Its argument `copies`, which exempts the rows that are sure to be new. Flush the log first,
    // unless this is empty.
    std::vector<std::uint32_t> exempt = {};
  };
  // Removes the rows that repeat earlier ones of the batch. With `compares_all`, the driver knows
  // that the log may have any of the rows, and has flushed it.
  Plan plan(const StreamSchema& schema, Rows& rows, bool compares_all);
  // Says that the log had none of the rows of the last plan.
  void found_no_copies();

 private:
  struct Series {
    UtcMicros last = kAllTimes.first, newest = kAllTimes.first;
    UtcMicros newest_before = kAllTimes.first;  // `newest` before the present batch
    std::uint64_t batch = 0;                    // the last one that had the series
    std::uint32_t pass = 0;                     // counts the steps back
    bool replays = false;                       // it has not passed `newest` since a step back
    bool is_ahead = false;                      // it has passed what earlier runs have stored
  };

  const UtcMicros known_until_;  // earlier runs have stored no later readings, except forecasts
  const bool polls_;
  KeyMap<Series> series_;                // by RowHashes::series_and_fields()
  std::vector<std::uint64_t> compared_;  // by the last plan
  std::uint64_t batch_ = 0;
};

}  // namespace dunlin::inputs
