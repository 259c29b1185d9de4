#pragma once

#include "common/series/scan/nearest.h"

namespace dunlin::series {

// Finds the newest value of each field of each series. It takes them from the index of series where
// it can, and from the summaries of withheld readings where it must. A part of SeriesCursor.
class LatestValues {
 public:
  // `set` must outlive this object, and have the option `latest`.
  explicit LatestValues(SeriesSet& set)
      : set_(set), values_(set, set.selector().range(), true, 1) {}

  // Opens the set and reads its head. With `summaries`, means stand in for withheld readings.
  Result<void> start(bool summaries);
  // Completes the values of some series.
  Result<void> complete(std::span<Series* const> series);
  NearestValues& values() { return values_; }

 private:
  // The newest period of a series that has a summary.
  struct Summarised {
    TimeSpan period = {ScanFilter::kLowest, ScanFilter::kLowest};
    const Catalog::Log* log = nullptr;
  };

  bool knows_all(ChunkIndex::Log& log, UtcMicros up_to);
  Result<void> read_index(Series& series, Series::Indexed& indexed);
  Result<void> read_head();
  Result<void> add_means(const Catalog::Stream& summaries);
  Result<void> add_means(const Series& of_summaries, std::span<const NearValue> totals);
  Result<void> note_summaries(const Series& series, const Summarised& newest);

  SeriesSet& set_;
  NearestValues values_;
  bool summaries_ = false, merges_ = false, has_tags_ = false;
  std::map<const Series*, Summarised> summarised_;
};

}  // namespace dunlin::series
