#include "gateway/blocks/packer.h"

#include <malloc.h>

#include <algorithm>
#include <thread>

#include "common/base/telemetry/log.h"
#include "common/base/wall_clock.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway::blocks {

namespace {

using query::Catalog;
using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;
using storage::Connection;
using storage::loaded;
using storage::LogStore;
using storage::Statement;

// A segment stays in the head this long, so that rules and sinks can read it without rebuilding it.
constexpr Duration kSettle = seconds(5);
// A log that has been quiet this long after that is tidied: packed to its end, and merged.
constexpr Duration kQuiet = seconds(5);
constexpr Duration kTidyAgain = hours(1);
constexpr std::uint64_t kTidiedReadingsMin = 256;
constexpr Duration kHeadReadingsMax = hours(24);
constexpr Duration kRetryAfterFailure = minutes(1);
constexpr Duration kCrowdedShown = hours(24);
constexpr int kPeriodsMax = 16;
constexpr std::uint64_t kSummaryShare = 20;

bool has_readings(Track track) {
  return track != kControlTrack && !holds_tables(track);
}

// Does the work of Purger::Release.
Result<std::uint64_t> release_within(const Packer::UseStore& use_store,
                                     const Packer::Retire& retire, const LogId& log,
                                     const IntervalSet& entries) {
  constexpr std::uint64_t kListedBytes = 16 << 20;
  constexpr Duration kPatience = seconds(30);
  std::uint64_t bytes = 0;
  for (const Interval& range : entries.intervals()) {
    for (Seq from = range.first; from <= range.last;) {
      std::vector<OldSegment> found;
      const auto list = [&](LogStore& store) -> Result<void> {
        DUNLIN_ASSIGN(found, store.oldest(log, kListedBytes, from));
        return {};
      };
      DUNLIN_TRY(use_store(list, false));
      from = found.empty() ? kSeqMax + 1 : std::max(from, found.back().release.interval.last) + 1;
      std::erase_if(found, [&range](const OldSegment& old) {
        return old.release.interval.first < range.first || old.release.interval.last > range.last;
      });
      if (found.empty()) continue;
      for (const OldSegment& old : found) bytes += old.bytes;
      DUNLIN_TRY(retire(found));
      // No job may merge or pack the segments until they are gone.
      bool waits = true;
      const auto look = [&](LogStore& store) -> Result<void> {
        // The replica releases all of them in one commit.
        waits = std::ranges::none_of(found, [&](const OldSegment& old) {
          return store.state(log)->released().contains(old.release.interval);
        });
        return {};
      };
      for (const Instant end = steady_now() + kPatience; waits;) {
        if (steady_now() >= end) return {Errc::timeout, "the node does not release the entries"};
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
        DUNLIN_TRY(use_store(look, false));
      }
    }
  }
  return bytes;
}

}  // namespace

// Head readings make queries slow, and short chunks make packing slow.
std::uint64_t Packer::Log::threshold() const {
  return std::clamp<std::uint64_t>(16 * series, 1024, 500'000);
}

bool Packer::Log::wants_tidying(Instant now) const {
  return since_tidied >= kTidiedReadingsMin &&
         (!tidied || now >= *tidied + kTidyAgain || since_tidied >= 4 * threshold());
}

Packer::Packer(std::string path, query::Follower follower, Limits limits, UseStore use_store)
    : follower_(std::move(follower)),
      watch_(std::move(path)),
      limits_(std::move(limits)),
      use_store_(std::move(use_store)) {}

Result<Packer> Packer::open(const std::string& path, Limits limits, UseStore use_store,
                            Retire retire) {
  DUNLIN_ASSIGN(query::Follower follower, query::Follower::open(path));
  Packer packer(path, std::move(follower), std::move(limits), use_store);
  if (retire) {
    packer.purger_ = std::make_unique<Purger>(
        path, std::bind_front(release_within, std::move(use_store), std::move(retire)));
  }
  return packer;
}

// Loads the catalog with corrections, if there are any, and notes where in the logs they end.
Result<void> Packer::follow_corrections() {
  constexpr Duration kNoteEvery = std::chrono::minutes(1);
  // Packing needs no corrections. Only summaries and purges wait for them, because they are final.
  const Result<std::shared_ptr<const query::Corrections>> present = watch_.get({});
  knows_corrections_ = present.ok();
  const bool changed = present.ok() && std::exchange(corrections_, *present) != *present;
  if (corrections_ == nullptr || corrections_->empty()) {
    corrected_ = catalog_;
    return {};
  }
  if (std::exchange(corrected_after_, catalog_).lock() != catalog_ || changed) {
    DUNLIN_ASSIGN(corrected_, Catalog::load(follower_.db(), {}, corrections_));
  }
  if (!changed && now_ < noted_ + kNoteEvery) return {};
  noted_ = now_;
  for (const Catalog::Log& log : corrected_->logs()) {
    const Catalog::Log* const known = catalog_->find(log.log);
    if (!log.corrected || known == nullptr || !has_readings(log.log.track)) continue;
    const Result<void> done =
        with_job(*known, [this](Job& job) { return note_corrections(job, *corrected_); });
    if (!done.ok()) note_failure(*known, logs_[known->id], done.error());
  }
  return {};
}

Result<void> Packer::refresh() {
  DUNLIN_TRY(follower_.poll());
  DUNLIN_ASSIGN(catalog_, follower_.catalog());
  DUNLIN_TRY(follow_corrections());
  DUNLIN_ASSIGN(arrivals_, storage::Arrivals::load(follower_.db()));
  DUNLIN_ASSIGN(const std::int64_t newest,
                follower_.db().query_integer("SELECT ifnull(max(id), 0) FROM segments"));
  newest_.emplace_back(now_, newest);
  if (limits_.retained_bytes > 0) {
    // Near a size limit, the older half of the segments is next to go.
    DUNLIN_ASSIGN(Statement older, follower_.db().prepare(R"sql(
SELECT (?1 + ifnull((SELECT began FROM log_blocks WHERE state = 0 ORDER BY arrived LIMIT 1), ?1)) / 2
WHERE (SELECT sum(bytes) FROM logs) > ?2 / 2)sql",
                                                          newest, limits_.retained_bytes));
    DUNLIN_ASSIGN(const bool near, older.step());
    pressed_ = near ? older.integer(0) : 0;
  }
  return {};
}

// A segment that has taken in earlier ones counts their readings again. That only brings the next
// job forward, which counts exactly.
Result<void> Packer::count_arrivals(std::int64_t up_to) {
  if (up_to <= counted_) return {};
  DUNLIN_ASSIGN(
      Statement select,
      follower_.db().prepare(
          "SELECT log, sum(readings), min(id) FROM segments INDEXED BY segments_by_arrival"
          " WHERE streams <> x'' AND id > ?1 AND id <= ?2"
          " AND readings > 0 GROUP BY log",
          counted_, up_to));
  DUNLIN_FOR_EACH_ROW(select) {
    Log& log = logs_[select.integer(0)];
    if (log.head_readings == 0) log.oldest = select.integer(2);
    log.head_readings += loaded(select.integer(1));
    log.since_tidied += loaded(select.integer(1));
    log.arrived = now_;
  }
  counted_ = up_to;
  return {};
}

Result<void> Packer::with_job(const Catalog::Log& log,
                              const std::function<Result<void>(Job&)>& run) {
  const auto rollbacks_in = [&log](Connection& db) -> Result<std::uint64_t> {
    DUNLIN_ASSIGN(auto all, storage::read_rollbacks(db));
    return all[log.id].times;
  };
  DUNLIN_ASSIGN(const std::uint64_t rollbacks, rollbacks_in(follower_.db()));
  std::vector<std::int64_t> periods;
  if (const auto span = limits_.span.find(log.log.track); span != limits_.span.end()) {
    for (int i = 1; i <= kPeriodsMax; ++i) periods.push_back(arrivals_.held_for(i * span->second));
  }
  const auto change = [&](const LogStore::BlockChange& wanted, bool grows) -> Result<void> {
    if (stop_.stop_requested()) return {Errc::closed, "the gateway is stopping"};
    const auto unless_rolled_back = [&](Connection& db) -> Result<std::int64_t> {
      DUNLIN_ASSIGN(const std::uint64_t times, rollbacks_in(db));
      return times == rollbacks ? wanted(db) : log_changed();
    };
    freed_ = true;
    return use_store_(
        [&](LogStore& store) { return store.change_blocks(log.log, unless_rolled_back); }, grows);
  };
  const auto period_of = [&periods](std::int64_t segment) {
    return static_cast<int>(
        std::ranges::count_if(periods, [segment](std::int64_t last) { return segment <= last; }));
  };
  Job job{follower_.db(), *catalog_, log, limits_, change, period_of};
  return run(job);
}

// Only packed readings get summaries, so they must be packed long before retention deletes them.
bool Packer::is_overdue(const Catalog::Log& known, const Log& log) const {
  const auto span = limits_.span.find(known.log.track);
  const Duration age =
      span == limits_.span.end() ? kHeadReadingsMax : std::min(kHeadReadingsMax, span->second / 2);
  return log.head_readings > 0 && log.oldest <= std::max(arrivals_.held_for(age), pressed_);
}

Result<void> Packer::work_on(const Catalog::Log& known, Log& log, bool all, bool eagerly) {
  for (std::uint64_t merged = 1; merged > 0 && !stop_.stop_requested();) {
    const auto compact = [&](LogStore& store) -> Result<void> {
      DUNLIN_ASSIGN(merged, store.compact_step(known.log));
      return {};
    };
    DUNLIN_TRY(use_store_(compact, false));
  }
  std::optional<Error> failure;
  const auto pack_and_merge = [&](Job& job) -> Result<void> {
    for (HeadRange range{.arrived_by = counted_};;) {
      DUNLIN_ASSIGN(Statement count,
                    job.db.prepare("SELECT count(*) FROM series_index WHERE log = ?1", known.id));
      DUNLIN_TRY(count.step());
      log.series = loaded(count.integer(0));
      count.reset();
      range.readings_min = all ? 0 : log.threshold();
      range.readings_full = 5 * log.series;
      DUNLIN_ASSIGN(const Packed packed, pack_segments(job, range));
      if (packed.failure) failure = packed.failure;
      for (const auto& [stream, tag] : packed.crowded) {
        log.crowded[stream] = {
            now_,
            {Problem::Severity::warning, "too_many_series",
             "The stream " + foreign_text(stream) +
                 " has too many series, most of all through its tag " + foreign_text(tag) +
                 ". Its new series are stored, but are slow to query and get no summaries.",
             std::string("Make that tag a field in the device's [[input]], or leave it out.") +
                 (limits_.retained_bytes > 0 ? " A higher max_bytes also allows more series." : ""),
             0, known.log.node}};
      }
      if (!packed.next) break;
      range.from = *packed.next;
      DUNLIN_TRY(clean_up());  // retention counts on it, and a first packing takes long
    }
    for (bool merged = true; merged;) {
      DUNLIN_ASSIGN(merged, merge_blocks(job, eagerly));
      if (merged) DUNLIN_TRY(clean_up());
    }
    return {};
  };
  DUNLIN_TRY(with_job(known, pack_and_merge));
  // What stays after a job for all segments cannot be packed, so it does not count.
  DUNLIN_ASSIGN(Statement left,
                follower_.db().prepare("SELECT sum(readings), min(id) FROM segments"
                                       " WHERE log = ?1 AND streams <> x'' AND id <= ?2",
                                       known.id, counted_));
  DUNLIN_TRY(left.step());
  log.head_readings =
      all || loaded(left.integer(0)) >= log.threshold() ? 0 : loaded(left.integer(0));
  log.oldest = left.integer(1);
  return failure ? Result<void>(*failure) : Result<void>();
}

void Packer::note_failure(const Catalog::Log& known, Log& log, const Error& error) {
  if (error.code == Errc::backpressure || error.code == Errc::closed) return;
  log.not_before = now_ + kRetryAfterFailure;
  if (error.code == Errc::storage_full) {
    // Make the log overdue. Only a further job ends the warning, and a slow log needs none for
    // long.
    log.head_readings = std::max<std::uint64_t>(log.head_readings, 1);
    log.oldest = 0;
  }
  if (!log.failure)
    log::warn("packing_failed", {{"log", known.log.to_string()}, {"error", error.message()}});
  log.failure = {Problem::Severity::warning,
                 "packing_failed",
                 "Dunlin cannot pack some readings of this device, so they take more room and"
                 " are slow to query: " +
                     error.context,
                 "Check the disk. If it has room, restart Dunlin, which checks its files.",
                 0,
                 known.log.node};
}

Result<void> Packer::tick(Instant now, const std::stop_token& stop) {
  now_ = now;
  stop_ = stop;
  DUNLIN_TRY(refresh());
  for (; !newest_.empty() && newest_.front().first + kSettle <= now; newest_.pop_front())
    DUNLIN_TRY(count_arrivals(newest_.front().second));
  DUNLIN_TRY(clean_up());
  DUNLIN_TRY(purge());
  for (const Catalog::Log& known : catalog_->logs()) {
    const auto found = logs_.find(known.id);
    if (found == logs_.end() || !has_readings(known.log.track) || stop.stop_requested()) continue;
    Log& log = found->second;
    std::erase_if(log.crowded,
                  [now](const auto& each) { return each.second.first + kCrowdedShown < now; });
    const bool tidy = log.wants_tidying(now) && log.arrived + kQuiet <= now;
    const bool all = tidy || is_overdue(known, log);
    if (now < log.not_before || (!all && log.head_readings < log.threshold())) continue;
    log.not_before = now + kSettle;
    const Result<void> done = work_on(known, log, all, all);
    if (!done.ok()) {
      note_failure(known, log, done.error());
      continue;
    }
    log.failure.reset();
    if (tidy) {
      log.tidied = now;
      log.since_tidied = 0;
    }
  }
  // While segments come quickly, they will use the free pages.
  const bool busy = std::ranges::any_of(logs_, [now](const auto& each) {
    return each.second.since_tidied >= 4 * each.second.threshold() && now < each.second.not_before;
  });
  return busy ? Result<void>() : shrink();
}

Result<void> Packer::pack_everything() {
  DUNLIN_TRY(refresh());
  DUNLIN_TRY(count_arrivals(newest_.back().second));
  newest_.clear();
  DUNLIN_TRY(clean_up());
  for (const Catalog::Log& known : catalog_->logs()) {
    if (!has_readings(known.log.track)) continue;
    DUNLIN_TRY(work_on(known, logs_[known.id], true, true));
    logs_[known.id].since_tidied = 0;
  }
  return shrink();
}

Result<void> Packer::purge() {
  if (purger_ == nullptr || !knows_corrections_ || now_ < next_purge_) return {};
  const auto run_job = [this](const LogId& log, const std::function<Result<void>(Job&)>& run) {
    const Catalog::Log* const known = catalog_->find(log);
    return known != nullptr ? with_job(*known, run) : log_changed();
  };
  const Result<void> done = purger_->tick(run_job, stop_);
  if (done.ok() || done.error().code == Errc::closed) {
    purge_failure_.reset();
    return clean_up();
  }
  next_purge_ = now_ + kRetryAfterFailure;
  if (!purge_failure_) log::warn("purge_failed", {{"error", done.error().message()}});
  purge_failure_ = {Problem::Severity::warning, "purge_failed",
                    "Dunlin cannot free the room of purged readings: " + done.error().context,
                    "Check the disk, which needs room for one block. Dunlin tries"
                    " again each minute."};
  return clean_up();
}

Result<void> Packer::clean_up() {
  Connection& db = follower_.db();
  const query::Catalog::Definitions no_definitions;
  const query::Catalog::Boots no_boots;
  while (true) {
    // The earliest block comes first, because its summaries depend on the points that replace its
    // own.
    DUNLIN_ASSIGN(
        Statement next,
        db.prepare("SELECT b.id, b.state, l.id, l.node, l.epoch, l.track FROM log_blocks b"
                   " CROSS JOIN logs l ON l.id = b.log"
                   " WHERE b.state > 0 AND b.state IN (?1, 3) ORDER BY b.log, b.first LIMIT 1",
                   std::int64_t{knows_corrections_ ? 1 : 3}));
    DUNLIN_ASSIGN(bool found, next.step());
    const bool trims = !found && std::exchange(expired_, false);
    if (trims) {
      DUNLIN_ASSIGN(next, db.prepare(R"sql(
SELECT b.id, b.state, l.id, l.node, l.epoch, l.track FROM log_blocks b CROSS JOIN logs l ON l.id = b.log
WHERE b.state > 0 AND b.state = 2 AND max(?1, (SELECT sum(bytes) FROM logs) / ?2) <
  (SELECT sum(bytes) FROM log_blocks WHERE state > 0 AND state = 2)
ORDER BY b.arrived, b.time_max LIMIT 1)sql",
                                     limits_.summary_bytes, kSummaryShare));
      DUNLIN_ASSIGN(found, next.step());
    }
    if (!found) return {};
    const std::int64_t block = next.integer(0);
    const auto state = static_cast<storage::BlockState>(next.integer(1));
    DUNLIN_ASSIGN(const LogId id, storage::read_log_id(next, 3));
    const Catalog::Log unknown{next.integer(2), id, "", "", "", &no_definitions, &no_boots};
    next.reset();
    expired_ = expired_ || state != storage::BlockState::unused;
    const Catalog::Log* const known = catalog_->find(id);
    const Result<void> done = with_job(known != nullptr ? *known : unknown, [&](Job& job) {
      if (state == storage::BlockState::expiring) {
        const Result<bool> purged = discard_if_purged(job, block);
        if (!purged.ok()) return Result<void>(purged.error());
        return *purged ? Result<void>() : summarise_block(job, block, *corrected_);
      }
      if (state == storage::BlockState::unused) return delete_block(job, block);
      const auto give_up = [block](Connection& writer) -> Result<std::int64_t> {
        DUNLIN_TRY(writer.run("UPDATE log_blocks SET state = 3 WHERE id = ?1", block));
        return 0;
      };
      return job.change(give_up, false);
    });
    if (!done.ok() && done.error().code != Errc::backpressure) return done;
  }
}

// Gives back the disk space and the memory that packing has needed.
Result<void> Packer::shrink() {
  if (!freed_) return {};
  while (freed_ && !stop_.stop_requested()) {
    const auto step = [this](LogStore& store) -> Result<void> {
      DUNLIN_ASSIGN(freed_, store.shrink());
      return {};
    };
    DUNLIN_TRY(use_store_(step, false));
  }
  sqlite3_db_release_memory(follower_.db().raw());
  ::malloc_trim(0);
  return {};
}

std::size_t Packer::pending() const {
  const bool unsettled = !newest_.empty() && newest_.back().second > counted_;
  const auto waiting = std::ranges::count_if(logs_, [this](const auto& each) {
    return each.second.wants_tidying(now_) || each.second.head_readings >= each.second.threshold();
  });
  return std::max<std::size_t>(static_cast<std::size_t>(waiting),
                               unsettled || freed_ || (purger_ && purger_->is_busy()) ? 1 : 0);
}

std::vector<Problem> Packer::problems() const {
  constexpr std::size_t kProblemsMax = 100;
  std::vector<Problem> all;
  if (purge_failure_) all.push_back(*purge_failure_);
  if (const auto purged = purger_ ? purger_->notice() : std::nullopt) all.push_back(*purged);
  for (const auto& [id, log] : logs_) {
    if (log.failure) all.push_back(*log.failure);
    for (const auto& [stream, crowded] : log.crowded) all.push_back(crowded.second);
  }
  if (all.size() > kProblemsMax) all.resize(kProblemsMax, all.front());
  return all;
}

}  // namespace dunlin::gateway::blocks
