#pragma once

#include "common/series/series.h"

namespace dunlin::query {

// Returns the readings that a SeriesRequest selects: one group of series after the other, and each
// group in the order of time. The request must have a `label`, and no `bucket`. Readings without a
// value of any chosen field are left out. The caller applies `nanos_min` and `nanos_max`.
//
// A SeriesScan finds and decodes the readings. This class keeps only those that come next, up to
// `bytes_max` of packed readings and twice as much of loose ones, and later decodes the others
// again. So its memory does not depend on the time range, and a caller that stops early saves the
// rest.
//
// Errors: those of SeriesScan, and `too_large` if far more than `bytes_max` have the same time.
class SeriesReadings {
 public:
  enum class Order { oldest_first, newest_first };

  // `context` must outlive this object.
  SeriesReadings(SamplesContext& context, SeriesRequest request, const ChosenFields& fields,
                 Order order, std::size_t bytes_max = 2 << 20);
  SeriesReadings(const SeriesReadings&) = delete;
  SeriesReadings& operator=(const SeriesReadings&) = delete;

  // Moves to the next group, and returns its label, or null at the end.
  Result<const std::string*> next_group();
  std::size_t series_in_group() const { return end_ - begin_; }
  // Lets the readings of the current group come in any order. Then each chunk is decoded only once,
  // which is much faster if the group has many series. Call it before next_readings().
  void allow_any_order() { any_order_ = true; }
  // Returns the next readings of the group, which may be none, or null at the group's end. They are
  // valid until the next call. Readings of one microsecond come together.
  Result<const ReadingBuffer*> next_readings();
  // Returns the series of a reading, of which `log` and `tags` are set.
  const SeriesValues& series(const SeriesRank& rank) const { return ranked_[rank.series]->values; }

 private:
  using Group = SeriesScan::Group;
  // A position in the answer: a key (ReadingBuffer::Keys) in the group with this label.
  struct Place {
    const std::string* label;
    std::int64_t key;
  };
  struct Unopened {
    ChunkIndex::Block block;
    const std::vector<std::int64_t>* series;
  };

  int compare(const std::string& a, const std::string& b) const;
  ReadingBuffer::Keys keys_of(UtcMicros time_min, UtcMicros time_max) const;
  void rank_series();
  Result<std::optional<ReadingBuffer::Reading>> trim(ReadingBuffer& buffer, std::size_t bytes);
  Result<void> add_loose(Group& series, const SeriesScan::Run& run);
  Result<void> reload_loose();
  Result<void> find_blocks();
  Result<void> open_block();
  Result<void> read_chunks();
  Result<bool> read_any_chunk();

  SeriesScan scan_;
  const std::size_t bytes_max_;
  const bool newest_first_;
  bool started_ = false;
  std::vector<Group*> ranked_;       // all series, in the order of the answer
  std::size_t begin_ = 0, end_ = 0;  // the series of the current group

  // Has all loose readings between two places, including both. An absent place is no limit.
  ReadingBuffer loose_;
  std::optional<Place> loose_from_, loose_to_;
  std::int64_t loose_span_ = 0;  // how many keys the next load should take; 0: unknown

  ReadingBuffer window_;
  ReadingBuffer::Keys keys_;  // of the window that is being read; later `low` is that of the next
  bool group_done_ = true, blocks_found_ = false, any_order_ = false;
  std::size_t window_bytes_ = 0;
  std::map<const ChunkIndex::Log*, std::vector<std::int64_t>> ids_;  // the group's indexed series
  std::map<std::int64_t, Group*> by_id_;
  std::vector<Unopened> blocks_;                           // back() is next
  std::multimap<std::int64_t, ChunkIndex::Chunk> chunks_;  // by their lowest key
};

}  // namespace dunlin::query
