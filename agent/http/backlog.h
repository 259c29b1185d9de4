#pragma once

#include <cstdint>
#include <optional>

#include "common/feature/context.h"
#include "common/storage/logs/merge_policy.h"

namespace dunlin::agent {

// Estimates how fast one track fills the disk, from the headers of its segments.
class FillRate {
 public:
  // Takes the segments, the newest first, while needs_more() is true. Only times with the same
  // `clock` can be compared.
  void add(const storage::StoredSpan& segment, std::int64_t clock);
  bool needs_more() const;
  // Returns nothing while the segments are too few to tell. Less time suffices if they fill `room`
  // bytes fast.
  std::optional<double> bytes_per_second(double room) const;

 private:
  struct Stretch {
    double seconds = 0, readings = 0;
  };
  Stretch all_, longest_;  // a segment's stretch lasts until the next segment begins
  std::optional<UtcMicros> next_time_;
  std::int64_t clock_ = 0;
  // Small segments shrink when they are merged, so only the others show what a reading takes.
  double settled_bytes_ = 0, settled_readings_ = 0;
  storage::StoredSpan largest_;
};

// Adds the member `backlog` while the agent reaches no gateway (docs/reference/http.md, "Status").
// Reads the headers of the waiting segments for each call, and keeps and writes nothing.
void add_backlog(feature::Context& context, feature::Status& status);

}  // namespace dunlin::agent
