#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "common/query/segment_scan.h"

namespace dunlin::query {

// Iterates over readings in ascending or descending time order, decoding segments lazily. Readings
// without a UTC timestamp sort as the oldest, like NULL in SQL.
//
// Segments that overlap in time are held in memory together, typically one per log. Fetching n
// readings holds at most n segments.
class TimeScan {
 public:
  enum class Order { newest_first, oldest_first };

  // `decoded` counts decoded segments. Both arguments must outlive the scan.
  TimeScan(storage::Connection& db, std::uint64_t& decoded)
      : db_(&db), decoded_(&decoded), untimed_(db, decoded) {}

  // Starts or restarts the scan. `catalog` must outlive it. If `repeats` is true, readings in
  // overlapping segments are not deduplicated, which saves one index lookup per segment.
  Result<void> start(const Catalog& catalog, ScanFilter filter, Order order, bool repeats = false);
  // Moves to the next reading; returns false at the end. Returns `corrupt`, which ends the scan,
  // when a segment cannot be decoded.
  Result<bool> next();
  // Skips the log's remaining readings, except those without a UTC timestamp. Invalidates place().
  void leave_out(const Catalog::Log& log) { logs_.erase(log.id); }
  // Call this only after next() returned true. Valid until the next call of next().
  const ReadingPlace& place() const { return place_; }

 private:
  // A log that passes the filter, and the ids that it uses for the requested stream.
  struct WantedLog {
    const Catalog::Log* log;
    StreamIds ids;
  };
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
    std::int64_t segment = 0;
    SegmentRows rows;
    std::vector<Reading> readings = {};  // the unread readings, sorted so that back() is next
  };

  Result<void> add_sources(bool anchored);
  Result<void> list_logs(Source& source);
  Result<void> step(Source& source);
  Source* best_source();
  Result<Seq> first_fresh(const Source& source);
  Result<void> open(Source& source);
  void list_readings(Opened& opened, Seq take_from) const;
  Result<bool> next_timed();
  Result<bool> next_untimed();
  std::int64_t key_of(UtcMicros time) const;

  storage::Connection* db_;
  std::uint64_t* decoded_;
  SegmentScan untimed_;      // scans the readings whose UTC time is unknown
  bool in_part_ = false;     // the current reading has no UTC time
  bool first_phase_ = true;  // readings with and without UTC are scanned in separate phases

  ScanFilter filter_;
  Order order_ = Order::newest_first;
  bool repeats_ = false;
  std::map<std::int64_t, WantedLog> logs_;  // the logs to scan, keyed by row id
  storage::Statement body_, earlier_;
  std::deque<Source> sources_;
  std::set<std::int64_t> seen_;                  // prevents opening a segment twice
  std::vector<std::unique_ptr<Opened>> opened_;  // a heap, ordered by each segment's next reading
  ReadingPlace place_;
};

}  // namespace dunlin::query
