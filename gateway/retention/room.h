#pragma once

#include <deque>

#include "common/base/problems/problem.h"
#include "common/storage/history/history_records.h"

namespace dunlin::gateway::retention {

// Forecasts when the disk or max_bytes will be full, and says what max_bytes has deleted. It does
// no I/O. Not thread-safe.
class Room {
 public:
  struct Use {
    std::uint64_t used = 0;
    std::uint64_t bound = 0;  // 0: none
    std::uint64_t free = 0;   // on the disk, above min_free_bytes
    bool bound_comes_first() const { return bound > 0 && bound <= used + free; }
    std::uint64_t room() const { return bound_comes_first() ? bound : used + free; }
  };
  // What a bound on the size has deleted.
  struct Taken {
    // All raw readings, and all rollups, from these times on have been spared.
    std::optional<UtcMicros> raw_from = {}, rollups_from = {};
    UtcMicros at = 0;                // when it last deleted something
    std::uint64_t rollup_bytes = 0;  // of the rollups that remain
    void add(const storage::Gap& gap);
  };

  void measure(Instant now, std::uint64_t used);
  void note(Instant now, const Taken& taken);
  const Taken& taken() const { return taken_; }

  // Returns nothing during the first two hours.
  std::optional<double> bytes_per_day() const;
  // Returns nothing if the file does not grow, or the room lasts for over a century.
  std::optional<double> days_left(const Use& use) const;
  std::vector<Problem> problems(Instant now, UtcMicros utc, const Use& use) const;

 private:
  std::deque<std::pair<Instant, std::uint64_t>> sizes_;
  Taken taken_;
  std::optional<Instant> began_;  // when the bound began to take raw readings, or rollups
};

}  // namespace dunlin::gateway::retention
