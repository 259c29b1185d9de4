// Deletes the segments whose readings are in history.
#include <thread>

#include "common/base/time/wall_clock.h"
#include "common/storage/row_values.h"
#include "gateway/history/job.h"

namespace dunlin::gateway::history {

namespace {

using storage::loaded;

// Peers and sinks that fall further behind continue from history.
constexpr Duration kHeldAtMost = std::chrono::hours(7 * 24);
constexpr std::uint64_t kHeldBytesMax = 256 << 20;
// The tail serves mirrors and the repair of branches. It grows to twice this size.
constexpr std::uint64_t kTailBytes = 128 << 10, kAllTailsBytes = 64 << 20;

struct LongLog {
  const Catalog::Log* log;
  std::uint64_t bytes;
  Seq head;
  Seq removed;  // the segments up to this entry go, whoever needs them
};

class Truncation {
 public:
  explicit Truncation(Job& job) : job_(job) {}
  // Returns whether it has deleted segments, and so whether more may be due.
  Result<bool> run();

 private:
  Result<void> find_long_logs(const storage::LogStore& store);
  Result<void> choose(const LongLog& each);
  Result<bool> await_release() const;

  Job& job_;
  std::map<std::int64_t, Seq> removed_;  // by the log's row id
  std::vector<LongLog> long_;
  std::uint64_t tail_ = 0, excess_ = 0;
  std::int64_t overdue_ = -1;  // segments up to this id have waited long enough
  std::vector<OldSegment> due_;
};

// Reads only memory, because most logs have nothing to delete.
Result<void> Truncation::find_long_logs(const storage::LogStore& store) {
  const std::uint64_t room = job_.options.bytes_max == 0 ? UINT64_MAX : job_.options.bytes_max;
  tail_ = std::min<std::uint64_t>(
      kTailBytes, std::min(kAllTailsBytes, room / 32) / (job_.catalog.logs().size() + 1));
  overdue_ = store.arrivals().held_for(kHeldAtMost);
  std::uint64_t total = 0;
  for (const Catalog::Log& log : job_.catalog.logs()) {
    if (is_kept_whole(log.log.track)) continue;
    const std::uint64_t bytes = store.log_bytes(log.log);
    const Seq removed = removed_.contains(log.id) ? removed_[log.id] : 0;
    total += bytes;
    if (bytes > (removed > 0 ? 0 : 2 * tail_))
      long_.push_back({&log, bytes, store.state(log.log)->head(), removed});
  }
  // The longest logs give up the excess, so a flood takes no segment that others still need.
  std::ranges::stable_sort(long_, std::greater(), &LongLog::bytes);
  excess_ = total - std::min({total, kHeldBytesMax, room / 8});
  return {};
}

Result<void> Truncation::choose(const LongLog& each) {
  const Catalog::Log& log = *each.log;
  const Options& options = job_.options;
  DUNLIN_ASSIGN(storage::Statement select,
                job_.db.cached("SELECT id, first, last, length(body) FROM segments"
                               " WHERE log = ?1 AND compacted <> 0 ORDER BY first LIMIT 4096"));
  IntervalSet chosen;
  std::uint64_t bytes = 0;
  bool has_removed = false;
  select.with(log.id);
  DUNLIN_FOR_EACH_ROW(select) {
    const Interval entries{loaded(select.integer(1)), loaded(select.integer(2))};
    const bool removed = entries.last <= each.removed;
    has_removed = has_removed || removed;
    // These segments prove to other nodes where the log ends.
    if (entries.last >= each.head || (entries.first <= log.last && log.last <= entries.last))
      continue;
    if (!removed && bytes + tail_ >= each.bytes) break;
    if (!removed && excess_ == 0 && select.integer(0) > overdue_ &&
        ((options.may_truncate && !options.may_truncate(log.log, entries)) ||
         (options.may_expire && !options.may_expire(log.log, entries))))
      break;
    chosen.insert(entries);
    bytes += loaded(select.integer(3));
    excess_ -= std::min(excess_, loaded(select.integer(3)));
  }
  select.reset();
  if (each.removed > 0 && !has_removed) {
    job_.write([id = log.id](History& to) {
      return to.db().run("DELETE FROM meta WHERE key = 'truncate:' || ?1", id);
    });
  }
  if (chosen.empty()) return {};
  return options.use_store([&](storage::LogStore& store) -> Result<void> {
    DUNLIN_ASSIGN(const storage::Coverage covered, job_.history.coverage(log.id));
    DUNLIN_ASSIGN(const auto found, store.oldest(log.log, bytes, *chosen.first()));
    for (const OldSegment& old : found) {
      if (chosen.contains(old.release.interval) && covered.entries.contains(old.release.interval))
        due_.push_back(old);
    }
    return {};
  });
}

// The bound on the disk must not count segments that are about to go.
Result<bool> Truncation::await_release() const {
  const Instant end = steady_now() + std::chrono::seconds(5);
  for (const OldSegment& old : due_) {
    while (true) {
      DUNLIN_ASSIGN(storage::Statement select,
                    job_.db.cached("SELECT 1 FROM logs l CROSS JOIN segments ON log = l.id WHERE"
                                   " (node, epoch, track, first, last) = (?1, ?2, ?3, ?4, ?5)"));
      const Interval entries = old.release.interval;
      DUNLIN_ASSIGN(const bool stays,
                    select.with(old.release.log, entries.first, entries.last).step());
      select.reset();
      if (!stays) break;
      if (steady_now() >= end) return false;
      DUNLIN_TRY(job_.commit());  // fails when the gateway stops
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
  }
  return true;
}

Result<bool> Truncation::run() {
  DUNLIN_ASSIGN(storage::Statement select,
                job_.db.cached("SELECT substr(key, 10), value FROM meta"
                               " WHERE key > 'truncate:' AND key < 'truncate;'"));
  DUNLIN_FOR_EACH_ROW(select) {
    removed_[select.integer(0)] = loaded(select.integer(1));
  }
  DUNLIN_TRY(job_.options.use_store(std::bind_front(&Truncation::find_long_logs, this)));
  std::ranges::sort(long_, std::greater(), &LongLog::bytes);
  for (const LongLog& each : long_) DUNLIN_TRY(choose(each));
  DUNLIN_TRY(job_.commit());
  if (due_.empty()) return false;
  DUNLIN_TRY(job_.options.release(due_));
  job_.note_written();
  return await_release();
}

}  // namespace

Result<void> mark_for_truncation(storage::Connection& writer, const NodeId& node, TimeSpan times) {
  DUNLIN_ASSIGN(storage::Statement mark, writer.cached(R"sql(
INSERT INTO meta SELECT 'truncate:' || log, max(last) FROM logs l CROSS JOIN segments s ON log = l.id
WHERE node = ?1 AND compacted <> 0 AND (time_max >= ?2 AND time_min <= ?3
  OR EXISTS (SELECT 1 FROM boot_spans WHERE segment = s.id)) GROUP BY log
ON CONFLICT(key) DO UPDATE SET value = max(value, excluded.value))sql"));
  return mark.run(node.bytes, times.first, times.last);
}

Result<void> truncate_logs(Job& job) {
  constexpr int kRoundsMax = 16;
  DUNLIN_TRY(job.commit());
  for (int round = 0; round < kRoundsMax; ++round) {
    DUNLIN_ASSIGN(const bool deleted, Truncation(job).run());
    if (!deleted) break;
  }
  return {};
}

}  // namespace dunlin::gateway::history
