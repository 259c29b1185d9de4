#pragma once

#include "common/series/scan/series_set.h"

namespace dunlin::series {

// Says whether a rollup is as good as its readings. It also gets those outside the range.
using AcceptRollup = std::function<bool(const Rollup&)>;

// Appends the rollups of a chunk that belong to the range, if `accepts` takes all of them, or if
// the chunk has no readings any more. Returns whether it did.
Result<bool> add_accepted_rollups(SeriesSet& set, const SeriesChunk& source, bool ordered,
                                  const AcceptRollup& accepts, std::vector<Rollup>& out);

// Merges the chunks and the head of some series into the order of time. A part of SeriesCursor.
//
// It keeps only the readings that come next, and decodes the others again later. So its memory does
// not depend on the range, and a caller that stops early saves the rest.
//
// Readings sort by their *key*, which is their time, or ~time for the newest first.
class Merger {
 public:
  struct Options {
    bool newest_first = false;
    // Merge one series at a time, and keep a window of time of all series' heads. Else merge one
    // group at a time, and keep the heads of the next groups.
    bool by_series = false;
    bool fields_apart = false;  // see SeriesCursor::Hints
    AcceptRollup accepts = {};  // needs `by_series`
    std::size_t bytes_max = 0;  // for readings of chunks; those of the head get twice as much
  };
  // `set` must outlive this object.
  Merger(SeriesSet& set, TimeSpan range, Options options);

  // Loads the first window of the head, which finds all series.
  Result<void> start();
  bool is_first_window() const { return !head_from_; }
  bool is_last_window() const { return !head_to_; }
  // These two functions need `by_series`. Otherwise windows follow each other by themselves.
  TimeSpan window() const;
  Result<void> next_window();

  // Begins to merge a series, or the group that begins with it. Further chunks come from `queue`,
  // which may be null.
  void begin(const Series& first, std::vector<SeriesChunk> chunks, SeriesChunks* queue);
  // Fills an empty batch with the next readings, which may be none. Returns false at the end.
  Result<bool> next(Batch& out);

 private:
  // A position in the answer: a key in the group of this series.
  struct Place {
    const Series* series;
    std::int64_t key;
  };

  std::int64_t key_of(UtcMicros time) const { return options_.newest_first ? ~time : time; }
  // Converts times to keys, or back.
  TimeSpan flip(TimeSpan span) const {
    return options_.newest_first ? TimeSpan{~span.last, ~span.first} : span;
  }
  int compare(const Series& a, const Series& b) const {
    return options_.by_series ? 0 : set_.compare(a, b);
  }
  std::uint32_t unit_of(const Series& series) const {
    return options_.by_series ? series.id : series.group;
  }
  std::vector<std::uint32_t> sorted_rows(const Batch& batch);
  Result<std::optional<Place>> trim(Batch& batch, std::size_t bytes, std::size_t& trimmed);
  Result<void> load_head(TimeSpan keys);
  Result<void> reload_head(const Series& series, std::int64_t from);
  std::span<const std::uint32_t> head_rows(TimeSpan keys) const;
  void add_chunks(std::vector<SeriesChunk>& chunks);
  Result<bool> has_chunk(std::size_t at, std::int64_t up_to, TimeSpan& keys);
  Result<void> read_chunks(TimeSpan& keys, Batch& out);
  Result<bool> add_rollups(std::size_t at, TimeSpan keys, Batch& out);

  SeriesSet& set_;
  const Options options_;
  const TimeSpan all_keys_;

  // All readings of the head between two places, including both. An absent place is no limit.
  Batch head_;
  std::vector<std::uint32_t> head_order_;
  std::optional<Place> head_from_, head_to_;
  std::int64_t head_span_ = 0;  // how many keys the next window should take; 0: unknown

  const Series* first_ = nullptr;
  TimeSpan rest_;                   // the keys that are still to come
  std::deque<SeriesChunk> chunks_;  // by their lowest key
  SeriesChunks* queue_ = nullptr;
  std::size_t batch_bytes_ = 0;
};

}  // namespace dunlin::series
