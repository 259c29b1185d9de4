#pragma once

#include <set>
#include <stop_token>

#include "common/series/corrections/resolver.h"
#include "gateway/history/options.h"

// The steps of compaction (docs/internals/history.md).
namespace dunlin::gateway::history {

using series::Catalog;
using storage::ChunkInfo;
using storage::ChunkRecord;
using storage::Gap;
using storage::History;
using storage::SeriesInfo;

// What the steps share. They read through a connection of their own, and hand short transactions to
// the thread that owns the store. Queries give right answers after each of these transactions, so a
// job may end at any time, by an error or a crash.
class Job {
 public:
  struct Now {
    Duration running;  // see storage::Arrivals
    UtcMicros utc;
  };
  // The references must outlive the job.
  Job(storage::Connection& connection, const Catalog& known, const Options& given, Now time,
      std::uint64_t rollbacks, std::stop_token stop);
  Job(const Job&) = delete;

  // Only a rollback changes history behind a job's back. This number tells of them.
  static Result<std::uint64_t> count_rollbacks(storage::Connection& db);

  // Adds a change to the next transaction. The job does not read it before that is committed.
  using Change = std::function<Result<void>(History&)>;
  void write(Change change, std::size_t bytes = 0);
  void add(ChunkRecord chunk);
  void add(Gap gap);
  void remove(const ChunkInfo& chunk);
  // Returns `backpressure` after a rollback, and `closed` when the gateway stops.
  Result<void> commit();
  Result<void> commit_if_large();
  // Commits if a call since the last commit has named the same node. Work that reads the series
  // of a node and then overwrites them calls this first.
  Result<void> begin_with(const NodeId& node);
  bool has_written() const { return has_written_; }
  void note_written() { has_written_ = true; }  // for changes that bypass commit()

  series::Resolver& resolver();  // valid until the next commit
  // Returns nothing if the catalog lacks the series' stream, as after a revocation.
  Result<std::optional<series::StoredSeries>> open(const SeriesInfo& series);
  // Returns the stored series whose points may replace those of `key`, including that one.
  Result<std::vector<SeriesInfo>> related(const storage::SeriesKey& key);
  // Returns the record of a chunk. If it is damaged, writes a gap in its place and returns nothing.
  Result<std::optional<ChunkRecord>> read(const SeriesInfo& series, const ChunkInfo& chunk);

  storage::Connection& db;
  const Catalog& catalog;
  const Options& options;
  const History history;
  const Now now;
  // The times of which the owner has had readings removed. The log must not keep them either.
  std::map<NodeId, TimeSpan> removed;

 private:
  const std::uint64_t rollbacks_;
  const std::stop_token stop_;
  series::Snapshot snapshot_;
  std::optional<series::Resolver> resolver_;
  std::vector<Change> changes_;
  std::set<NodeId> begun_;
  std::size_t bytes_ = 0;
  bool has_written_ = false;
};

// No record is larger unless it has a single reading, so that damage costs little.
inline constexpr std::size_t kChunkBytesMax = 32 * 1024;
// Returns about how many bytes a chunk takes with its row in the index.
inline std::uint64_t room_of(const ChunkInfo& chunk) {
  return chunk.bytes + 150;
}
// No chunk reaches across two windows of 407 days, so that a wrong clock widens none by decades.
inline std::int64_t window_of(UtcMicros time) {
  return time >> 45;
}

// Sorts some rows by time, and then in the order in which they were written.
void sort_rows(const ChunkRows& rows, std::span<std::uint32_t> order);
// Encodes sorted readings as one or more chunks. The arguments are those of storage::record_of().
std::vector<ChunkRecord> make_chunks(const ChunkRecord& like, const ChunkRows& rows,
                                     std::span<const std::uint32_t> order,
                                     std::optional<UtcMicros> started);
// Adds these chunks as unresolved ones.
void add_chunks(Job& job, const ChunkRecord& like, const ChunkRows& rows,
                std::span<const std::uint32_t> order, std::optional<UtcMicros> started);
// Returns that `started` for the decoded rows of a record.
std::optional<UtcMicros> started_of(const ChunkRecord& record, const ChunkRows& rows);

// ---- append.cc ----

struct Appended {
  std::optional<Seq> next = {};  // where to go on; nothing if no segments are left
  // Among the streams with series beyond the quota, the tag with the most values.
  struct Crowded {
    std::size_t values = 0;
    std::string stream, tag;
    auto operator<=>(const Crowded&) const = default;
  };
  std::optional<Crowded> crowded = {};
  std::optional<Error> failure = {};  // why some segments stay in the head
};
struct HeadRange {
  Seq from = 1;
  std::int64_t arrived_by = 0;  // leave segments with greater ids
  bool ends = false;  // no further readings are expected soon, so the last step merges eagerly
};
// Moves the readings of the next head segments of a log into chunks, and leaves the commit to the
// caller. The job must have no uncommitted changes of chunks, except those of this function.
Result<Appended> append_segments(Job& job, const Catalog::Log& log, const HeadRange& range);
// Sorts the readings whose time has become known into their series.
Result<void> place_untimed(Job& job);

// ---- settle.cc ----

// Marks the series as dirty that were resolved under other corrections or revocations.
Result<void> find_outdated(Job& job);
// Release 0.5.0 cached only the totals of most hours. Caches those of a few more series anew, once
// in the life of a file. Returns whether some are left.
Result<bool> renew_cached_hours(Job& job);
// Merges the short chunks of all dirty series, resolves their chunks and finds their newest values.
// It merges the chunks of the `quiet` nodes without waiting for more of them.
Result<void> settle(Job& job, const std::set<NodeId>& quiet = {});

// ---- expire.cc ----

Result<void> expire_by_age(Job& job, const Retention& retention);
// Returns how often that is worth doing for readings that stay this long.
Duration expiry_step(Duration age);
// Frees about `bytes`, oldest raw readings first. Returns false if nothing is left to take.
Result<bool> expire_by_size(Job& job, std::uint64_t bytes);
Result<void> limit_raw_bytes(Job& job, Track track, std::uint64_t bytes_max);

// ---- rollups.cc ----

// The readings of a chunk as queries show them, with all columns.
struct ResolvedChunk {
  series::Chunk chunk;
  ChunkRecord record;
  series::SegmentRows rows = {};
  TimeSpan shadowed = {};  // covers the hidden readings that go with them
};
// Returns the rollups that stand for the parts of some chunks. These are all that related series
// have for some time, so they may overlap and belong to several logs.
Result<std::vector<ChunkRecord>> roll_up(Job& job, const std::deque<ResolvedChunk>& chunks);
// Merges short rollups among some neighbouring chunks of a series.
Result<void> merge_rollups(Job& job, const SeriesInfo& series, std::span<const ChunkInfo> chunks);
// Stores what the corrections make of a chunk of rollups.
Result<void> resolve_rollups(Job& job, const SeriesInfo& series, const series::Chunk& chunk);
// Returns a record without the rollups that end by `time`, and the times of those. The record must
// end later.
Result<std::pair<ChunkRecord, TimeSpan>> trim_rollups(ChunkRecord record, UtcMicros time);
// Returns the parts of a record around some of its hours, which are given by their starts.
Result<std::vector<ChunkRecord>> split_rollups(ChunkRecord record,
                                               const std::set<UtcMicros>& without);

// ---- ranges.cc ----

// Joins the old ranges of a log, and drops the clocks that no correction needs.
Result<void> thin_ranges(Job& job, const Catalog::Log& log, bool short_of_room);

// ---- truncate.cc ----

// Deletes the compacted segments that nobody needs any more, and waits for that.
Result<void> truncate_logs(Job& job);
// Makes truncation take the segments with some times, whoever needs them, also after a restart.
Result<void> mark_for_truncation(storage::Connection& writer, const NodeId& node, TimeSpan times);

}  // namespace dunlin::gateway::history
