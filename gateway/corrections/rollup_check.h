#pragma once

#include <set>
#include <string>
#include <vector>

#include "common/series/scan/segment_scan.h"
#include "gateway/corrections/dry_run.h"
#include "gateway/corrections/joined_points.h"
#include "gateway/corrections/preview.h"

namespace dunlin::corrections {

// Checks whether a correction can do without the raw readings that are gone, and of which only
// rollups, summaries or the copies of sinks remain.
class RollupCheck {
 public:
  // `correction` must outlive this. Each DryRun must try it.
  explicit RollupCheck(const Correction& correction)
      : correction_(correction), points_(correction) {}

  // Checks the filter's stream, and adds the hours that the correction selects to `preview`.
  // Running out of time is no error here; verdict() decides about such a stream.
  Result<void> add_stream(const DryRun& run, ScanFilter filter, Preview& preview);
  // Checks the raw points of the streams whose series the correction may join. Call it after all
  // add_stream().
  Result<void> check_raw_points(const DryRun& run);
  // Returns `invalid_argument` with the reason "retention" if the correction needs readings that
  // are gone, or if the time has not sufficed to tell. Call it outside of a scan of `reader`.
  Result<void> verdict(Reader& reader) const;

 private:
  bool concerns_rollups(const Catalog::Log& log) const;
  Result<void> check_summaries(const DryRun& run, const ScanFilter& filter);
  Result<void> check_archives(const DryRun& run, ChunkIndex& index);
  Result<void> refuse_unchecked(Snapshot& context) const;
  Error refusal_without_readings() const;
  std::string way_out(const std::string& first_raw) const;

  const Correction& correction_;
  TimeSpan inexact_;   // covers the hours whose rollups or sinks cannot follow the correction
  TimeSpan withheld_;  // covers the periods whose summaries cannot
  std::set<std::string> unchecked_;  // streams for whose rollups the time has not sufficed
  std::vector<ScanFilter> joined_;   // the streams in which the correction may join series
  JoinedPoints points_;
};

}  // namespace dunlin::corrections
