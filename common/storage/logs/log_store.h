#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/core/log/log_state.h"
#include "common/core/log/stored.h"
#include "common/storage/logs/arrivals.h"
#include "common/storage/logs/branch.h"
#include "common/storage/logs/forks.h"
#include "common/storage/logs/quarantine.h"
#include "common/storage/logs/segment_merger.h"
#include "common/storage/repair/contents.h"
#include "common/storage/sqlite.h"
#include "dunlin/role.h"

namespace dunlin::storage {

// Stores a node's own logs and those it replicates in one SQLite file. Uses WAL with
// synchronous=FULL: a successful commit() is on the disk. Not thread-safe; one thread owns the
// store. docs/reference/log_format.md describes the tables.
class LogStore {
 public:
  struct Options {
    std::string path;
    Epoch fresh_epoch;  // a random id for this node's logs, used if the file is new
    std::uint64_t page_bytes = 1024, cache_bytes = 512 * 1024;  // page size affects only a new file
    std::uint64_t wal_bytes_max = 4 * 1024 * 1024;
    bool wal_in_place = false;  // preallocate the WAL, so that commits need not grow the file
    bool history = false;       // add the tables of history, as a gateway does
    MergePolicy merging = {};
    std::optional<NodeId> authority = {};  // the only node that may revoke others
    Signer* signer = nullptr;  // an agent's key, which only a salvage during open() uses
  };

  using Salvage = storage::Salvage;
  using Contents = storage::Contents;

  // Opens or creates the file, migrates its schema and checks its integrity. Returns `unsupported`
  // if a newer version wrote it. A damaged file is renamed to "<path>.damaged-<UTC>"; its intact
  // segments are copied to a new file and counted in `salvage`. This recovery is crash-safe. If
  // `salvage` is null, leaves a damaged file untouched and returns `corrupt`.
  static Result<LogStore> open(const Options& options, const NodeId& node, Verifier& verifier,
                               std::optional<Salvage>* salvage);
  // Makes the next open() check the whole file, whatever its size, by creating "<path>.suspect".
  static void suspect(const std::string& path);
  // Checks the next segments for silent disk errors: up to `bytes_max` bytes, but at least one
  // segment. Starts over after the last segment. Returns `corrupt` when a segment has changed.
  Result<void> scrub(std::uint64_t bytes_max);

  // Moves committed pages from the WAL into the database file and empties the WAL. Returns
  // `backpressure` when a reader blocks that for longer than `timeout`.
  Result<void> checkpoint(std::chrono::milliseconds timeout);
  // Reserves disk space for the next WAL in the file "<path>.room", so that the next start works on
  // a full disk. Call it after closing the store, which deletes the WAL. Applies only with
  // `wal_in_place`.
  static void hold_room(const Options& options);
  static void free_room(const std::string& path);  // undoes hold_room(); call it before open()

  Result<Contents> load();

  // Applies all changes atomically, in the order documented at Changes. Returns `invalid_argument`
  // if a rollback would split a stored segment. Otherwise returns one outcome per segment:
  // `stored`, `duplicate`, `won` (it replaced conflicting entries) or `fork` (it lost such a
  // conflict and is kept only as evidence; see "Forks" in docs/internals/replication.md).
  //
  // Rolling back a node's log of metadata undoes only its stream definitions and anchors.
  Result<std::vector<WriteOutcome>> commit(const Changes& changes);

  // Makes later commits show the readings of nodes without a clock at about this time, until their
  // anchor arrives. Without a time, such readings have none.
  void set_arrival(std::optional<UtcMicros> time) { arrival_ = time; }

  // Returns stored segments that hold entries of `wanted`, newest first, up to `bytes_max` bytes
  // but at least one segment. O(log n + result size).
  Result<std::vector<StoredSegment>> read(const LogId& log, Interval wanted,
                                          std::uint64_t bytes_max);

  // Returns the oldest stored segments of a log, starting at entry `from`, until they add up to
  // `bytes_min` bytes; at least one, at most 4096.
  Result<std::vector<OldSegment>> oldest(const LogId& log, std::uint64_t bytes_min, Seq from = 1);
  // Returns segments that have been stored for at least `age`, as measured by pass(). For this
  // node's logs, returns only acknowledged segments.
  Result<std::vector<OldSegment>> held_for(const LogId& log, Duration age);
  // Tells the store that the node has run for another `running`, so all segments age by that much.
  // The store records the arrival times of segments with a resolution of `spacing`.
  Result<void> pass(Duration running, Duration spacing);

  // Returns the earliest-arrived segments, until they add up to `bytes_min` bytes.
  Result<std::vector<OldSegment>> first_arrived(std::uint64_t bytes_min);
  // Like first_arrived(), but returns the segments that their authors have written first. Stamps
  // after `latest` count as the oldest, so that one wrong clock cannot displace all other readings.
  // The result ends before the first segment for which `stays` returns true.
  Result<std::vector<OldSegment>> first_written(
      std::uint64_t bytes_min, Hlc latest,
      const std::function<bool(const LogId&, Interval)>& stays = {});
  // Returns some segments of other nodes that arrived after newer entries of their log had already
  // been deleted. These functions search the logs with readings.
  Result<std::vector<OldSegment>> overtaken();
  // Returns the ranges of logged table changes that a later snapshot has made obsolete, so that
  // they can be deleted. The ranges may include entries that never arrived. On an agent, its own
  // entries are left out until a gateway has acknowledged them. The caller must check the rights of
  // OldSegment::replaced_by.
  Result<std::vector<OldSegment>> obsolete_segments(Role role);

  // Merges some small segments of one log in a separate, short transaction. Returns the reduction
  // in the number of segments. Hashes, states and query results stay the same. An error changes
  // nothing. See SegmentMerger for the rules.
  Result<std::uint64_t> merge_step();
  // Runs statements on the tables of history (history.h) in one transaction. An error changes
  // nothing.
  Result<void> change_history(const std::function<Result<void>(Connection&)>& change);
  // Returns up to 2 MB of free pages to the file system, and whether it was worth it.
  Result<bool> shrink();
  // Writes a file anew that shrink() cannot shrink, because its agent or peer was of release 0.5.0
  // or earlier. Does nothing unless the file exceeds `limit` and has many free pages.
  Result<void> rewrite_if_oversized(std::uint64_t limit);
  // Returns the number of logs that wait for a merge.
  std::size_t merges_due() const { return merger_.logs_due(); }
  const Arrivals& arrivals() const { return arrivals_; }
  Epoch epoch() const { return epoch_; }
  // Returns the committed state of a log; null for an unknown log. Valid until the next commit.
  const LogState* state(const LogId& log) const;
  // Returns all logs with stored segments, or those of one node.
  std::vector<LogId> logs() const;
  std::vector<LogId> logs_of(const NodeId& node) const;

  // Maps the key of a boot to a sequential number. Idempotent within one boot.
  Result<std::uint64_t> note_boot(std::string_view key);

  // Returns the used bytes of the database.
  Result<std::uint64_t> used_bytes();
  // Returns the bytes inside the file that are free. They are used before the file grows.
  Result<std::uint64_t> spare_bytes();
  Result<std::uint64_t> fork_count() { return Forks(db_).count(); }
  Quarantine quarantine() { return Quarantine(db_); }
  // Returns the bytes of a log's stored segments; 0 for an unknown log.
  std::uint64_t log_bytes(const LogId& log) const;
  // Returns the bytes of stored segments for each kind of log (track).
  const std::map<Track, std::uint64_t>& track_bytes() const { return track_bytes_; }
  const Options& options() const { return options_; }

 private:
  struct LogRow {
    std::int64_t id = 0;
    LogState state;
    std::uint64_t bytes = 0;
    std::uint64_t segments = 0;
  };

  LogStore(Connection db, const Options& options);
  static Result<LogStore> open_file(const Options& options, const NodeId& node);
  Result<void> prepare();
  Result<std::vector<WriteOutcome>> write(const Changes& changes, std::map<LogId, LogRow>& changed);
  Result<void> begin_epoch(Epoch epoch);
  Result<void> take_epoch(Epoch fresh_epoch);
  Result<void> load_rows();
  Result<void> load_own_control(const LogRow& row, Contents& contents);
  Result<LogRow> row_of(const LogId& log, std::map<LogId, LogRow>& changed);
  Result<WriteOutcome> store_segment(const SegmentRecord& segment,
                                     std::map<LogId, LogRow>& changed);
  Result<void> insert(LogRow& row, const SegmentRecord& segment);
  Result<std::optional<Difference>> difference(const LogRow& row, const SegmentRecord& segment);
  Result<bool> wins(const LogRow& row, const SegmentRecord& segment, const Difference& parting);
  Result<std::optional<SegmentRecord>> winner(const LogRow& row, const SegmentRecord& segment,
                                              const Difference& parting);
  Result<std::optional<LogState::Sealed>> end_of(const LogRow& row);
  Result<bool> is_revoked(const NodeId& node);
  Result<bool> add_replaced(const LogId& log, Interval snapshot, std::vector<OldSegment>& found);
  Result<std::optional<Hash>> hash_at(const LogRow& row, Seq seq);
  Result<void> set_aside(LogRow& row, Seq from, const SegmentInfo& winner, Seq parting);
  Result<void> apply_control(const SegmentRecord& segment, std::map<LogId, LogRow>& changed);
  Result<void> keep_revocation(Hlc hlc, const Op& op);
  Result<void> apply_definition(const LogId& log, Seq seq, const Op& op);
  Result<void> apply_definitions_again(const LogRow& row);
  Result<void> roll_back(const Rollback& rollback, std::map<LogId, LogRow>& changed);
  Result<void> cut(LogRow& row, Seq last, const Hash& hash);
  Result<void> delete_range(LogRow& row, Interval interval);
  Result<void> delete_segments(const Release& release, std::map<LogId, LogRow>& changed);
  Result<void> commit_with_room(Transaction& transaction);
  Result<std::vector<StoredSegment>> read_row(std::int64_t row, Interval wanted, std::uint64_t max);
  struct Oldest {
    std::uint64_t bytes_min = ~std::uint64_t{0};
    std::optional<std::int64_t> arrived_by = {};  // consider only segments up to this id
    Seq from = 1, to = ~Seq{0};
  };
  Result<std::vector<OldSegment>> collect_oldest(const LogRow& row, const Oldest& what);
  Result<std::vector<OldSegment>> collect_shares(
      const std::map<std::int64_t, std::uint64_t>& bytes);
  Result<void> write_row(const LogRow& row);
  void adopt(LogRow row);
  Result<void> replace(const SegmentMerger::Replacement& replacement, LogRow& row);
  bool is_own(const LogId& log) const { return log.node == node_ && log.epoch == epoch_; }
  Result<void> insert_boot_spans(std::int64_t segment, const SegmentInfo& info);
  Result<void> note_own(const SegmentInfo& info);
  Result<void> keep_own_hlc();

  Connection db_;
  Options options_;
  NodeId node_;
  Epoch epoch_;
  std::optional<UtcMicros> arrival_;
  std::int64_t page_size_ = 0;    // 0 until the first commit
  std::map<LogId, LogRow> rows_;  // the state of each log as of the last commit
  std::map<Track, std::uint64_t> track_bytes_;
  Hlc own_hlc_;       // logical timestamp of this node's latest entry
  Hlc hlc_at_start_;  // the same when load() ran
  Arrivals arrivals_;
  std::int64_t last_segment_ = 0;    // the greatest segment id ever used
  std::int64_t scrubbed_ = 0;        // id of the segment that scrub() read last
  std::uint64_t replaced_cost_ = 0;  // bytes that add_replaced() has read beyond its allowance
  SegmentMerger merger_;
  bool has_history_ = false;

  Statement insert_segment_, insert_log_, update_log_, insert_node_, insert_member_;
  Statement insert_stream_, insert_revocation_, delete_boot_spans_;
  Statement select_earliest_, select_farthest_, select_newest_, select_oldest_, delete_range_;
  Statement select_first_arrived_, insert_boot_span_, delete_one_, update_segment_;
};

}  // namespace dunlin::storage
