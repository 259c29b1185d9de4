#pragma once

#include <deque>
#include <memory>
#include <set>
#include <vector>

#include "common/series/scan/segment_scan.h"

namespace dunlin::series {

// Iterates over readings in ascending or descending time order, decoding them lazily. Readings
// without a UTC timestamp sort as the oldest, like NULL in SQL.
//
// Segments and chunks that overlap in time are held in memory together, typically one for each log
// or series. Fetching n readings holds at most n of them.
class TimeScan {
 public:
  enum class Order { newest_first, oldest_first };

  // `snapshot` must outlive the scan.
  explicit TimeScan(Snapshot& snapshot) : db_(snapshot.db), index_(snapshot), untimed_(snapshot) {}

  // Starts or restarts the scan.
  Result<void> start(ScanFilter filter, Order order);
  // Moves to the next reading; returns false at the end. Returns `corrupt`, which ends the scan,
  // when a segment cannot be decoded.
  Result<bool> next();
  // Call this only after next() returned true. Valid until the next call of next().
  const ReadingPlace& place() const { return place_; }
  ChunkIndex& index() { return index_; }

 private:
  // Lists segments in the order in which the scan needs them.
  struct Source {
    storage::Statement segments;
    bool more = true;
    bool waiting = false;  // the query has returned a segment that is not decoded yet
    // An upper bound for the sort keys of all readings in the segments that are not decoded yet.
    std::int64_t key = ScanFilter::kHighest;
    // `passed` counts the segments skipped because the filter excludes their log. When it reaches
    // `passed_max`, the scan tries to switch to a query over the wanted logs only (list_logs()).
    std::uint64_t passed = 0, passed_max = 256;
  };
  // A reading's position in its segment and its sort key. The greatest key is returned first, so
  // the key is the timestamp, negated for Order::oldest_first.
  struct Reading {
    std::int64_t key;
    std::uint32_t part;
    std::uint32_t at;
  };
  struct Opened {
    const Catalog::Log* log = nullptr;
    std::int64_t source = 0;  // as in ReadingPlace
    SegmentRows rows;
    std::vector<Reading> readings = {};  // unread readings, sorted so that back() is next
    std::size_t listed = 0;              // how many readings of a chunk have been in `readings`
  };
  // A chunk that is not opened yet. No reading in it has a greater sort key than `key`.
  struct Listed {
    std::int64_t key;
    Chunk chunk;
  };

  Result<void> add_sources(bool anchored);
  Result<void> list_logs(Source& source);
  Result<void> step(Source& source);
  Source* best_source();
  Result<IntervalSet> supplied_elsewhere(const Source& source, const Catalog::Log& log);
  Result<void> open(Source& source);
  Result<void> list_chunks();
  Result<void> open_chunk();
  void list_readings(Opened& opened, const IntervalSet& skipped) const;
  void list_more(Opened& chunk) const;
  void push(std::unique_ptr<Opened> opened);
  Result<bool> next_timed();
  Result<bool> next_untimed();
  std::int64_t key_of(UtcMicros time) const;
  std::int64_t key_of(TimeSpan times) const {
    return key_of(order_ == Order::newest_first ? times.last : times.first);
  }

  storage::Connection* db_;
  ChunkIndex index_;
  SegmentScan untimed_;      // scans the readings whose UTC time is unknown
  bool in_part_ = false;     // the current reading has no UTC time
  bool first_phase_ = true;  // readings with and without UTC are scanned in separate phases

  Order order_ = Order::newest_first;
  storage::Statement earlier_;
  std::optional<ChunkQueue> queue_;
  std::vector<Listed> listed_;  // a heap
  std::deque<Source> sources_;
  std::set<std::int64_t> seen_;                  // prevents opening a segment twice
  std::vector<std::unique_ptr<Opened>> opened_;  // a heap, ordered by each segment's next reading
  ReadingPlace place_;
};

}  // namespace dunlin::series
