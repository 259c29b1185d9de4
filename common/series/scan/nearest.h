#pragma once

#include "common/series/rhythm.h"
#include "common/series/scan/series_set.h"

namespace dunlin::series {

// A value that NearestValues has found.
struct NearValue : Point {
  const Catalog::Shape* shape = nullptr;  // null for the mean of withheld readings
  std::int64_t chunk = 0;                 // orders the values of one entry and time
  std::uint8_t decimals = kNoDecimals;
  bool single = true;      // false for an end of a rollup of several values
  bool irregular = false;  // the increase within that rollup is unknown
  bool expired = false;    // it comes from a rollup
};

// Finds the few newest or oldest values of each field of each series within some times. These are
// the latest values, or the neighbours of a range. A part of SeriesCursor.
class NearestValues {
 public:
  // `set` must outlive this object. With `rhythms`, it also searches for the Rhythm of each field.
  NearestValues(SeriesSet& set, TimeSpan times, bool newest, std::size_t count,
                bool rhythms = false);

  // Lets search_chunks() warn of the gaps that may have had nearer values. It finds further series.
  Result<void> find_gaps();
  // Reads ever more distant parts of the head, until all values are known.
  Result<void> search_head();
  // Returns a reader that offers all readings that it gets.
  SeriesSet::HeadReader head_reader();
  Result<void> search_chunks(std::span<Series* const> series);
  Result<void> offer(const Series& series, std::size_t field, NearValue value);

  // Returns `count` values for each field, the nearest first, of which some may not exist. The
  // result is empty if the series has none. From now on, the series takes room for all fields.
  std::span<const NearValue> of(const Series& series);
  // Returns whether readings of some times can be nearer than the known values. With `shape`, only
  // the fields of that schema count.
  bool may_improve(const Series& series, TimeSpan times, const Catalog::Shape* shape = nullptr,
                   std::uint64_t fields = ~std::uint64_t{0}) const;
  // Appends the values as rollups in the order of time. Their texts are valid until forget().
  void add_rollups(const Series& series, std::vector<Rollup>& out) const;
  Rhythm rhythm(std::uint32_t series, std::size_t field) const;
  void forget(const Series& series);

 private:
  // A series of a wide stream usually has few of its fields.
  struct Found {
    std::vector<std::uint32_t> fields;  // ascending; empty if `values` has all fields, or none
    std::vector<NearValue> values;      // `count_` for each field
    std::vector<Rhythm> rhythms = {};   // one for each field of `values`, if they are searched
  };
  const Found& found_of(const Series& series) const;
  std::optional<std::size_t> place_of(const Found& found, std::size_t field) const;
  Rhythm* rhythm_of(const Series& series, std::size_t field);
  void note_gaps(const Series& series);
  Result<void> offer_batch(std::int64_t chunk);
  Result<void> offer_readings(const SeriesChunk& source);
  Result<void> offer_rollups(const SeriesChunk& source);

  SeriesSet& set_;
  const TimeSpan times_;
  const bool newest_;
  const std::size_t count_;
  const bool rhythms_;
  std::vector<Found> values_;                                        // by the id of the series
  std::map<const Series*, std::vector<ChunkIndex::FoundGap>> gaps_;  // under null: of any series
  std::size_t held_ = 0;
  Batch batch_;
  std::vector<std::size_t> best_;
};

}  // namespace dunlin::series
