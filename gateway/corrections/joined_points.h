#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "common/series/scan/segment_scan.h"
#include "gateway/corrections/dry_run.h"

namespace dunlin::corrections {

// Finds the points that a correction would put among the rollups of another series. They would have
// to replace the points of the same times, which a rollup no longer has.
class JoinedPoints {
 public:
  // `correction` must outlive this.
  explicit JoinedPoints(const Correction& correction) : correction_(correction) {}

  // Notes an hour of a series of points, whose tags become `after`. Returns whether it gets
  // among the hours of another series that were noted before.
  bool add_hour(const Chunk& chunk, const TaggedHours& series, const Tags& after,
                const RolledHour& hour);
  bool has_hours() const { return !points_.empty(); }
  // Finds the raw points that would get among the noted hours of another series, and so become
  // late. Extends `hours` by theirs.
  Result<void> meet_raw_points(const DryRun& run, ScanFilter filter, TimeSpan& hours);
  // Returns whether either function has found such points.
  bool have_met() const { return have_met_; }

 private:
  using Sources = std::map<std::uint64_t, std::vector<TimeSpan>>;

  static bool has_other_source(const Sources& sources, std::uint64_t own, TimeSpan times);
  std::uint64_t target_of(const Catalog::Log& log, const Catalog::Shape& shape,
                          const Tags& tags) const;

  const Correction& correction_;
  // The times of the rollups of points: by their new series, their field, and their old series.
  std::map<std::pair<std::uint64_t, std::string>, Sources> points_;
  TimeSpan point_times_;  // covers them
  bool have_met_ = false;
};

}  // namespace dunlin::corrections
