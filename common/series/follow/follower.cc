#include "common/series/follow/follower.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <utility>

#include "common/base/time/wall_clock.h"
#include "common/core/codec/log_state_codec.h"
#include "common/series/catalog.h"
#include "common/series/follow/rebuilt_entries.h"
#include "common/series/shared_for_file.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

// Returns a running statement. While it lives, all reads see one state of the database.
Result<storage::Statement> hold_snapshot(storage::Connection& db) {
  DUNLIN_ASSIGN(storage::Statement any, db.cached("SELECT 1 FROM logs"));
  DUNLIN_TRY(any.step());
  return any;
}

}  // namespace

Result<std::vector<Entry>> FollowedSegment::entries() const {
  if (rebuilt != nullptr) return rebuilt->entries(interval);
  DUNLIN_ASSIGN(std::vector<Entry> all, storage::entries_of(body));
  std::erase_if(all, [this](const Entry& entry) { return !fresh.contains(entry.seq); });
  return all;
}

// The newest plain catalog of a file. It takes a kilobyte for each device. Thread-safe.
class Follower::SharedCatalog {
 public:
  std::uint64_t loads_begun() const { return loads_; }

  Result<std::shared_ptr<const Catalog>> newer_than(std::uint64_t loads, storage::Connection& db) {
    const std::lock_guard lock(mutex_);
    if (catalog_ == nullptr || loads_ <= loads) {
      loads_ += 1;
      catalog_.reset();
      DUNLIN_ASSIGN(catalog_, Catalog::load(db));
    }
    return catalog_;
  }

 private:
  std::mutex mutex_;
  std::atomic<std::uint64_t> loads_ = 0;
  std::shared_ptr<const Catalog> catalog_;
};

Result<Follower> Follower::open(const std::string& path, Logs wanted,
                                std::size_t rebuilt_bytes_max) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(path));
  // A gateway has many followers, and each commit empties their caches anyway.
  DUNLIN_TRY(db.execute("PRAGMA cache_size = -512"));
  Follower follower(std::move(db), wanted);
  follower.rebuilt_bytes_max_ = rebuilt_bytes_max;
  follower.shared_ = shared_for_file<SharedCatalog>(path);
  follower.outdated_loads_ = follower.shared_->loads_begun();
  DUNLIN_ASSIGN(follower.select_segment_,
                follower.db_.prepare("SELECT first, last, readings, body FROM segments"
                                     " WHERE log = ?1 AND first >= ?2 AND last >= ?3"
                                     " ORDER BY first, last LIMIT 1"));
  return follower;
}

void Follower::catalog_changed() {
  catalog_.reset();
  catalog_version_ += 1;
  outdated_loads_ = shared_->loads_begun();
}

// Rollbacks and revocations remove entries without adding a segment, so they cause a full scan.
Result<void> Follower::read_branches() {
  DUNLIN_ASSIGN(auto rollbacks, storage::read_rollbacks(db_));
  DUNLIN_ASSIGN(const std::uint64_t redefined, storage::read_meta_number(db_, "redefined"));
  if (rollbacks == rollbacks_ && redefined == redefined_) return {};
  rescan();
  rebuilt_.reset();
  catalog_changed();
  DUNLIN_ASSIGN(revocations_, storage::read_revocations(db_));
  rollbacks_ = std::move(rollbacks);
  redefined_ = redefined;
  return {};
}

Result<void> Follower::add(const storage::Statement& row, std::vector<FollowedLog>& logs) {
  DUNLIN_ASSIGN(const LogId id, storage::read_log_id(row, 1));
  if (holds_tables(id.track) != (wanted_ == Logs::tables)) return {};
  const Result<LogState> state = decode_log_state(id, row.blob(4));
  if (!state.ok()) return storage::as_corrupt(state.error());
  FollowedLog log{.id = row.integer(0), .log = id, .held = state->held()};
  const Seen now{log.id, id, id.track == kControlTrack ? log.held.count() : 0};
  auto seen = std::ranges::lower_bound(seen_, log.id, {}, &Seen::id);
  if (seen == seen_.end() || seen->id != log.id) seen = seen_.emplace(seen);
  if (std::exchange(*seen, now) != now) catalog_changed();
  if (id.track == kControlTrack) return {};

  log.released = state->released();
  if (has_history_) {
    // Compaction polls too, and must get far enough to repair the index.
    const Result<storage::Coverage> covered = storage::History(db_).coverage(log.id);
    if (!covered.ok() && covered.error().code != Errc::corrupt) return covered.error();
    // Entries that a peer is still copying are covered, but not yet released.
    log.truncated = log.released;
    if (covered.ok()) log.truncated.erase(covered->entries.complement({1, kSeqMax}));
    log.held.insert(log.truncated);
    log.released.erase(log.held);
  }
  log.acked = state->acked();
  if (state->sealed()) log.sealed = state->sealed()->last;
  if (const auto found = rollbacks_.find(log.id); found != rollbacks_.end())
    log.rollbacks = found->second;
  if (const auto revoked = revocations_.find(id.node); revoked != revocations_.end()) {
    const Revoke::End* const end = revoked->second.end_of(id);
    log.last = end == nullptr ? 0 : std::min(end->last, kSeqMax);
  }
  if (log.last < kSeqMax) {
    for (IntervalSet* set : {&log.held, &log.truncated, &log.released, &log.acked})
      set->erase(Interval{log.last + 1, kSeqMax});
  }
  logs.push_back(std::move(log));
  return {};
}

// Returns the row id after which the ranges of history are new. SQLite uses an id again only if the
// newest range was deleted.
Result<std::int64_t> Follower::poll_ranges() {
  if (!has_history_ && wanted_ == Logs::readings) {
    DUNLIN_ASSIGN(has_history_, storage::has_history(db_));
  }
  if (!has_history_) return std::int64_t{0};
  DUNLIN_ASSIGN(storage::Statement select,
                db_.cached("SELECT rowid, log || ' ' || first || ' ' || last FROM history_ranges"
                           " WHERE rowid IN (?1, (SELECT max(rowid) FROM history_ranges))"
                           " ORDER BY rowid"));
  const auto known = std::exchange(newest_range_, {});
  bool kept = known.first == 0;
  select.with(known.first);
  DUNLIN_FOR_EACH_ROW(select) {
    newest_range_ = {select.integer(0), std::string(select.text(1))};
    kept = kept || newest_range_ == known;
  }
  if (!kept) rescan();
  return known.first;
}

Result<std::vector<FollowedLog>> Follower::poll() {
  if (rebuilt_ != nullptr && steady_now() - rebuilt_used_ > std::chrono::minutes(1))
    rebuilt_.reset();
  DUNLIN_TRY(read_branches());
  DUNLIN_ASSIGN(const std::int64_t newest,
                db_.cached_integer("SELECT ifnull(max(id), 0) FROM segments"));
  const Result<std::int64_t> ranges = poll_ranges();
  if (!ranges.ok()) rescan();
  std::vector<FollowedLog> logs;
  const bool new_ranges = ranges.ok() && *ranges != newest_range_.first;
  if (newest == newest_ && !new_ranges) return logs;
  const std::int64_t known = std::exchange(newest_, -1);
  std::string changed = "SELECT log FROM segments NOT INDEXED WHERE id > ?1";
  if (new_ranges) changed += " UNION SELECT log FROM history_ranges NOT INDEXED WHERE rowid > ?2";
  // One condition for both cases would make SQLite read all logs each time.
  DUNLIN_ASSIGN(storage::Statement select,
                db_.cached("SELECT id, node, epoch, track, state FROM logs WHERE " +
                           (known < 0 ? "?1 < 0" : "id IN (" + changed + ")")));
  select.with(known);
  if (new_ranges && known >= 0) select.bind(2, *ranges);
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_TRY(add(select, logs));
  }
  newest_ = newest;
  return logs;
}

Result<std::optional<FollowedSegment>> Follower::next(const FollowedLog& log,
                                                      const IntervalSet& taken) {
  DUNLIN_ASSIGN(std::optional<FollowedSegment> stored, next_stored(log, taken));
  const Seq last = stored ? *stored->fresh.first() - 1 : log.last;
  if (!has_history_ || taken.first_absent(1) > last) return stored;
  // Entries enter history before their segments go, so this order of the reads misses none.
  DUNLIN_ASSIGN(const storage::Statement snapshot, hold_snapshot(db_));
  const storage::History history(db_);
  DUNLIN_ASSIGN(const storage::Coverage covered, history.coverage(log.id));
  IntervalSet wanted = taken.complement({1, last});
  wanted.erase(covered.entries.complement({1, last}));
  wanted.erase(log.held.complement({1, last}));
  if (wanted.empty()) return stored;
  if (rebuilt_ == nullptr || !rebuilt_->has(log, *wanted.first())) {
    rebuilt_.reset();
    DUNLIN_ASSIGN(rebuilt_, RebuiltEntries::load(history, log, wanted, rebuilt_bytes_max_));
  }
  rebuilt_used_ = steady_now();
  FollowedSegment segment = rebuilt_->segment(wanted.intervals().front());
  if (!segment.continues) rebuilt_.reset();
  return {std::move(segment)};
}

Result<std::vector<IncompleteEntries>> Follower::incomplete(const FollowedLog& log,
                                                            const IntervalSet& entries) {
  if (!has_history_ || entries.empty()) return std::vector<IncompleteEntries>();
  DUNLIN_ASSIGN(const storage::Statement snapshot, hold_snapshot(db_));
  return find_incomplete(storage::History(db_), log, entries);
}

Result<std::optional<Hlc>> Follower::clock_of(const FollowedLog& log, Seq seq) {
  DUNLIN_ASSIGN(const storage::Statement snapshot, hold_snapshot(db_));
  if (const storage::History history(db_); has_history_) {
    DUNLIN_ASSIGN(const auto ranges, history.ranges(log.id, {seq, seq}));
    if (!ranges.empty()) {
      DUNLIN_ASSIGN(const storage::EntryClocks clocks, history.clocks(log.id, ranges[0]));
      return clock_in(clocks, seq);
    }
  }
  IntervalSet wanted;
  wanted.insert(Interval{seq, seq});
  DUNLIN_ASSIGN(const auto segment, next_stored(log, wanted.complement({1, kSeqMax})));
  if (!segment) return {std::nullopt};
  const Result<std::vector<Entry>> entries = segment->entries();
  return entries.ok() && !entries->empty() ? std::optional(entries->front().hlc) : std::nullopt;
}

Result<std::optional<FollowedSegment>> Follower::next_stored(const FollowedLog& log,
                                                             const IntervalSet& taken) {
  using storage::loaded;
  using storage::stored;
  storage::Statement& select = select_segment_;
  for (Seq seq = taken.first_absent(1); seq <= log.last;) {
    // A segment that contains `seq` starts at most kSegmentEntriesMax entries earlier.
    DUNLIN_ASSIGN(
        const bool found,
        select.with(log.id, seq > kSegmentEntriesMax ? seq - kSegmentEntriesMax : 0, seq).step());
    if (!found) break;
    FollowedSegment segment;
    segment.interval = {loaded(select.integer(0)), loaded(select.integer(1))};
    segment.readings = loaded(select.integer(2));
    const Interval valid{std::max(seq, segment.interval.first),
                         std::min(segment.interval.last, log.last)};
    if (valid.first <= valid.last) segment.fresh = taken.complement(valid);
    if (!segment.fresh.empty()) {
      // Copy the body so that the statement can be reset. An open statement blocks WAL checkpoints.
      body_.assign(select.blob(3).begin(), select.blob(3).end());
      segment.body = body_;
    }
    select.reset();
    if (!segment.fresh.empty()) return {std::move(segment)};
    seq = taken.first_absent(segment.interval.last + 1);
  }
  return {std::nullopt};
}

Result<std::shared_ptr<const Catalog>> Follower::catalog(
    const Replacements& replaced, const std::shared_ptr<const Corrections>& corrections) {
  // A catalog with corrections has a cache for one thread. An open transaction sees an older state.
  if (replaced == Replacements() && (corrections == nullptr || corrections->empty()) &&
      sqlite3_txn_state(db_.raw(), nullptr) == SQLITE_TXN_NONE)
    return shared_->newer_than(outdated_loads_, db_);
  if (catalog_ == nullptr || corrections != corrections_ || replaced != replaced_) {
    DUNLIN_ASSIGN(catalog_, Catalog::load(db_, replaced, corrections));
    corrections_ = corrections;
    replaced_ = replaced;
  }
  return catalog_;
}

}  // namespace dunlin::series
