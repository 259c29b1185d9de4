#pragma once

#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "common/base/owned.h"
#include "common/core/log/interval_set.h"
#include "common/series/segment_rows.h"
#include "common/series/selector.h"

namespace dunlin::query {

// Constraints that let a scan skip data. Filtering is approximate, so the caller must recheck each
// returned reading.
struct ScanFilter {
  static constexpr std::int64_t kLowest = std::numeric_limits<std::int64_t>::min();
  static constexpr std::int64_t kHighest = std::numeric_limits<std::int64_t>::max();

  WantedFields wanted;
  std::function<bool(const Catalog::Log&)> logs;  // selects the logs to read; may be empty
  std::vector<TagCondition> tags;
  std::int64_t seq_min = kLowest;
  std::int64_t seq_max = kHighest;
  // Set this to skip readings whose UTC time is unknown. A filter with a time range must set it.
  bool timed = false;
  bool untimed = false;  // if true, skip the readings whose UTC time is known
  std::int64_t time_min = kLowest;
  std::int64_t time_max = kHighest;
  // Set this if you need Part::row. Chunks lack it, so packed segments are rebuilt, which is slow.
  bool places = false;
  // Set this to skip the chunks of indexed series, which the caller reads by other means.
  bool only_unindexed = false;
  // Set this to count released blocks, of which only summaries remain.
  bool summaries = false;
  // Set this to allow all writes of a point, also those that later ones replace (point_merger.h).
  bool as_written = false;
};

class Corrector;
class PointMerger;
class SegmentLoader;

bool matches(const Tags& tags, const std::vector<TagCondition>& conditions);

// The ids of some stream definitions of a log, in ascending order.
using StreamIds = std::vector<std::uint64_t>;

// Finds what a gateway's blocks (storage/blocks.h) hold for a filter: series, blocks and chunks.
// It shows all as the catalog's corrections leave it. If they split a series by its tags, each part
// appears as a series with an id of its own.
//
// In a file without blocks it finds only the logs. Errors are those of SQLite, and `corrupt`.
class ChunkIndex {
 public:
  struct Log {
    const Catalog::Log* log = nullptr;
    StreamIds ids = {};  // the definitions of the wanted stream; empty if all streams are wanted
    // If set, the only indexed series that can match the filter's tags, in ascending order.
    std::optional<std::vector<std::int64_t>> series = {};
    // The definitions in which one of those tags is a field, so that any series can match.
    StreamIds untagged = {};
    bool has_head = true;   // false if the log is known to have no head segments
    bool unindexed = true;  // false if it is known to have no unindexed readings
  };
  struct Series {
    Log* log;
    std::int64_t id;
    Seq last;               // no later entry has packed readings of the series
    std::string_view tags;  // JSON
    ByteView newest;        // see rollup_codec.h; empty if it is unknown
  };
  struct Block {
    const Log* log;
    std::int64_t id;
    Interval entries;  // the valid entries
    UtcMicros time_min, time_max;
    bool released;
  };
  struct Chunk {
    const Catalog::Log* log;
    const Catalog::Shape* shape = nullptr;
    std::int64_t id = 0, series = 0;
    UtcMicros time_min = 0, time_max = 0;
    std::optional<Seq> cut =
        {};                 // if set, the chunk has invalid readings of entries after this one
    bool released = false;  // only `hours` remain
    std::int64_t part = 0, start = 0, size = 0;
    Bytes hours = {};  // see rollup_codec.h; may be empty
    std::uint64_t definition = 0;
    std::int64_t block = 0;
    Interval entries = {};   // its readings are of some of these entries
    bool corrected = false;  // corrections change its readings
    bool mixed = false;      // they do so in a way that only decoding can tell
  };

  // `db` must outlive the index.
  explicit ChunkIndex(storage::Connection& db) : db_(&db) {}

  // `catalog` must outlive the index.
  Result<void> start(const Catalog& catalog, ScanFilter filter);
  const ScanFilter& filter() const { return filter_; }
  void merge_points() { filter_.as_written = false; }
  std::vector<Log>& logs() { return logs_; }  // in the catalog's order
  Log* find(std::int64_t log);                // by row id; null if the filter excludes the log

  // Returns whether the scan reads chunks. If so, it reads only the segments that are in the head.
  bool packed() const { return packed_; }
  // Returns the condition of SQL for the segments that the scan reads.
  std::string head_condition() const { return packed_ ? "streams <> x''" : "1"; }
  // Returns the entries of a head segment that blocks have too.
  Result<IntervalSet> packed_entries(const Catalog::Log& log, Interval segment);

  // Calls `take` for each indexed series that matches the filter. The views end with the call.
  Result<void> for_each_series(const std::function<Result<void>(const Series&)>& take);
  // Returns whether the blocks of a log can have chunks for the filter.
  bool has_chunks(const Log& log) const;
  // Returns whether retention has released a block of the selected logs that ends in the filter's
  // time range or later. Later blocks count, because the oldest ones vanish with their summaries.
  Result<bool> has_released();
  // Returns up to `limit` blocks of a log in the filter's time range, by falling `time_max`. They
  // follow the block `after` in this order.
  Result<std::vector<Block>> blocks(const Log& log, int limit = -1, const Block* after = nullptr);
  // Returns the chunks of a block that may match the filter, by series.
  Result<std::vector<Chunk>> chunks(const Block& block);
  // Does the same for the given series, which must be in ascending order, and adds their `hours`.
  Result<std::vector<Chunk>> chunks(const Block& block, std::span<const std::int64_t> series,
                                    bool hours = true);
  // Decodes the valid readings of a chunk that still has them, corrected and without replaced
  // points.
  Result<void> decode(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out);
  Result<void> decode_as_written(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out);
  // Does the same for a segment, with the fields of the filter.
  Result<void> decode(SegmentLoader& loader, std::int64_t segment, const Catalog::Log& log,
                      Interval entries, SegmentRows& out);
  // Returns whether the `hours` of a chunk may count readings that are replaced or corrected.
  Result<bool> has_stale_hours(const Chunk& chunk);

 private:
  PointMerger& points();
  Corrector& corrector();
  std::vector<const Catalog::Shape*> written_streams() const;
  Result<void> take_corrected(Series series, const Catalog::Shape& shape, UtcMicros time_max,
                              const std::function<Result<void>(const Series&)>& take);
  Result<void> add_corrected(Chunk chunk, std::span<const std::int64_t> parts,
                             std::vector<Chunk>& out);
  Result<void> find_heads();
  Result<const TagCondition*> best_condition(const std::vector<const Catalog::Shape*>& streams);
  Result<void> add_chunks(const Block& block, std::span<const std::int64_t> series, bool hours,
                          std::vector<Chunk>& out);
  Result<void> add_range(const Block& block, std::int64_t first, std::int64_t last, bool hours,
                         const std::function<bool(std::int64_t, std::uint64_t)>& wanted,
                         std::span<const std::int64_t> parts, std::vector<Chunk>& out);

  storage::Connection* db_;
  const Catalog* catalog_ = nullptr;
  std::shared_ptr<PointMerger> points_;   // null until the scan meets a point
  std::shared_ptr<Corrector> corrector_;  // null until it meets a correction
  ScanFilter filter_;
  bool packed_ = false;
  std::vector<Log> logs_;
  std::vector<std::pair<std::int64_t, Log*>> by_id_;  // sorted
  storage::Statement select_blocks_, select_covering_, select_chunks_;
  Owned<sqlite3_blob, sqlite3_blob_close> part_;
  std::int64_t part_id_ = 0;
};

}  // namespace dunlin::query
