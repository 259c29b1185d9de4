#pragma once

#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "common/series/corrections/resolver.h"

namespace dunlin::series {

class HeadIndex;

// Returns whether the stream of a gap was dropped and purged later, so that nobody misses anything.
bool is_dropped(const storage::Gap& gap, const Corrections& corrections);

// Constraints that let a scan skip data. Filtering is approximate, so the caller must recheck each
// returned reading.
struct ScanFilter {
  static constexpr std::int64_t kLowest = std::numeric_limits<std::int64_t>::min();
  static constexpr std::int64_t kHighest = std::numeric_limits<std::int64_t>::max();

  WantedFields wanted;
  std::function<bool(const Catalog::Log&)> logs;  // selects the logs to read; may be empty
  // If `logs` selects only some devices, their ids or present names spare the scan the others.
  std::vector<std::string> devices;
  std::vector<TagCondition> tags;
  std::int64_t seq_min = kLowest;
  std::int64_t seq_max = kHighest;
  // Set this to skip readings whose UTC time is unknown. A filter with a time range must set it.
  bool timed = false;
  bool untimed = false;  // if true, skip the readings whose UTC time is known
  std::int64_t time_min = kLowest;
  std::int64_t time_max = kHighest;
  // Set this to skip the chunks of indexed series, which the caller reads by other means.
  bool only_unindexed = false;
  // Set this to list the chunks of which only rollups remain, too.
  bool rollups = false;
  // Set this to allow all writes of a point, also those that later ones replace (points.h).
  bool as_written = false;
  // If set, sees the result of ChunkIndex::series(), and may remove the series whose chunks do not
  // matter. It may list and read their chunks.
  std::function<Result<void>(std::vector<StoredSeries>&)> choose_series = {};
};

// Finds what a node holds for a filter: its logs, and on a gateway the series, chunks and gaps of
// its history. It decodes readings as the Resolver shows them.
//
// Errors are those of Resolver. A damaged chunk is no error, but a warning in the snapshot.
class ChunkIndex {
 public:
  struct Log {
    const Catalog::Log* log = nullptr;
    // The definitions of the wanted stream in ascending order; empty if all streams are wanted.
    std::vector<std::uint64_t> ids = {};
    bool has_head = true;  // false if the log is known to have no head segments
    std::optional<IntervalSet> compacted = {};
    std::optional<std::vector<std::string_view>> head_series = {};  // see head_series()
  };

  // `snapshot` must outlive the index.
  explicit ChunkIndex(Snapshot& snapshot) : snapshot_(&snapshot) {}

  Result<void> start(ScanFilter filter);
  Snapshot& snapshot() const { return *snapshot_; }
  const ScanFilter& filter() const { return filter_; }
  TimeSpan times() const { return {filter_.time_min, filter_.time_max}; }
  void merge_points() { resolver_->allow_replaced_points(filter_.as_written = false); }
  void use_rollups(bool used) { filter_.rollups = used; }
  bool may_find_rollups() const;
  std::vector<Log>& logs() { return logs_; }  // in the catalog's order
  Log* find(std::int64_t log);                // by row id; null if the filter excludes the log
  // Returns the tags, as JSON, of all series that a log's head may have for the filter, or null if
  // they are unknown. The result may name series that have no readings.
  const std::vector<std::string_view>* head_series(Log& log);
  // Returns the entries that history has. They do not count in a head segment.
  Result<IntervalSet> compacted_entries(Log& log);

  // Calls `take` for each indexed series that matches the filter. If corrections split a series,
  // each part comes alone. `tags` is JSON, and `newest` (newest.h) is empty if it is unknown.
  using TakeSeries =
      std::function<Result<void>(const StoredSeries&, std::string_view tags, ByteView newest)>;
  Result<void> for_each_series(const TakeSeries& take);
  // Returns all series that may have readings for the filter, whole and in the order of their logs.
  Result<std::vector<StoredSeries>> series();
  // Replaces `out` with those chunks of the next page that may have readings for the filter.
  // Returns whether a further page may follow.
  Result<bool> next_chunks(const StoredSeries& series, storage::History::Page& page,
                           std::vector<Chunk>& out);

  // Returns the tags of all readings of a chunk that is `resolved`. They are valid until a call for
  // another chunk.
  Result<const Tags*> shown_tags(const Chunk& chunk);
  Result<void> decode(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out);
  Result<void> decode(const HeadSegment& segment, SegmentRows& out);  // with the filter's fields
  // Returns the rollups of a chunk (rollup_codec.h). They are empty if only its readings can tell,
  // or if nothing is left.
  Result<Bytes> hours(const Chunk& chunk);
  // Calls `take` for the chunks of which only rollups remain. The filter must allow `rollups`.
  Result<void> for_each_rollup(
      const std::function<Result<void>(const Chunk&, const TaggedHours&)>& take);

  // A gap that may concern the filter.
  struct FoundGap {
    storage::Gap gap;
    const Catalog::Log* log;        // of its author; null if this node has none
    std::string stream;             // as it is called now
    std::vector<std::string> tags;  // those that its readings may show with; empty: any
  };
  Result<std::vector<FoundGap>> gaps(TimeSpan times);
  void note(const FoundGap& found);  // adds a warning

 private:
  using TakeStored = std::function<Result<void>(const storage::SeriesInfo&, StoredSeries&)>;
  const HeadIndex* head_index() const;
  std::optional<Log> select(const Catalog::Log& log) const;
  Result<std::optional<std::set<const Catalog::Log*>>> find_candidates();
  Result<void> find_heads();
  const Catalog::Log* log_of(const NodeId& author) const;
  Result<const TagCondition*> best_condition();
  Result<void> offer(const storage::SeriesInfo& info, const TakeStored& take);
  Result<void> for_each_indexed(bool by_tags, const TakeStored& take);
  Result<bool> has_tags(std::string_view json) const;

  Snapshot* snapshot_;
  std::unique_ptr<Resolver> resolver_;
  ScanFilter filter_;
  const Catalog::Stream* stream_ = nullptr;  // the wanted stream or table, if there is one
  bool tags_as_written_ = false;             // it has tags, and no correction changes them
  std::vector<Log> logs_;
  std::vector<std::pair<std::int64_t, Log*>> by_id_;  // sorted
  // One schema of each stream that the wanted ones were written as.
  std::map<std::string_view, const Catalog::Shape*> written_;
  bool has_tag_as_field_ = false;  // in some schema, so that any series can match the filter's tags
  Tags shown_tags_;
  std::int64_t shown_series_ = 0;  // set if these are the written tags of a series
};

// Lists the chunks of some series a few at a time, so that a caller that stops early saves the
// rest.
class ChunkQueue {
 public:
  struct Options {
    TimeSpan times = kAllTimes;
    bool newest_first = false;
    bool interleaved = false;  // else the series come one after the other
  };
  // `index` must outlive the queue.
  ChunkQueue(ChunkIndex& index, Options options) : index_(&index), options_(options) {}
  // Adds a series, without its chunks that end before `from`. `owner` is any number of the caller.
  void add(const StoredSeries& series, std::uint32_t owner = 0, UtcMicros from = kAllTimes.first);

  bool empty() const { return waiting_.empty(); }
  // The next functions are for the series whose turn it is, and need a queue that is not empty.
  std::uint32_t owner() const { return waiting_.front().owner; }
  TimeSpan times() const { return waiting_.front().rest; }  // covers its remaining chunks
  // Replaces `out` with its next chunks, in the order of their last times.
  Result<void> pop(std::vector<Chunk>& out);
  void skip();  // leaves out its remaining chunks

 private:
  struct Waiting {
    StoredSeries series;
    std::uint32_t owner;
    storage::History::Page page;
    TimeSpan rest;
    std::pair<std::int64_t, std::int64_t> turn;  // the greatest is next
  };
  void push(Waiting waiting);

  ChunkIndex* index_;
  Options options_;
  std::vector<Waiting> waiting_;  // a heap
  std::int64_t added_ = 0;
};

}  // namespace dunlin::series
