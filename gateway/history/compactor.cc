#include "gateway/history/compactor.h"

#include <malloc.h>

#include "common/base/problems/problem_table.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/checksum.h"
#include "common/core/log/stream_quota.h"
#include "common/series/warnings/repeats.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/row_values.h"
#include "gateway/history/definitions.h"
#include "gateway/history/merges.h"
#include "gateway/history/scrubber.h"

namespace dunlin::gateway::history {

namespace {

using std::chrono::seconds;
using storage::loaded;
using storage::LogStore;
using storage::Statement;

// A segment stays in the head this long, so that rules and sinks read it from there.
constexpr Duration kSettle = seconds(5);
// A log that has been quiet this long after that is tidied: compacted to its end, and merged.
constexpr Duration kQuiet = seconds(5);
constexpr Duration kTidyAgain = std::chrono::hours(1);
constexpr std::uint64_t kTidiedReadingsMin = 256, kHeadReadingsMin = 1024;
// A backlog that brings this many readings within kSettle waits in the head, within these bounds.
constexpr std::uint64_t kBacklogReadingsMin = 25'000, kHeldReadingsMax = 2'000'000;
constexpr Duration kHoldMax = seconds(30);
constexpr Duration kDay = std::chrono::hours(24);

// Gives the series of a node that have had readings lately a last turn to merge their chunks.
Result<void> mark_for_merging(Job& job, const NodeId& node) {
  if (!job.options.merges) return {};
  DUNLIN_ASSIGN(Statement select, job.db.cached(R"sql(
SELECT id FROM history_series s WHERE node = ?1 AND content = 2 AND NOT dirty
  AND (SELECT 1 FROM history_index WHERE series = s.id LIMIT 1 OFFSET 1))sql"));
  std::vector<std::int64_t> ids;
  select.with(node.bytes);
  DUNLIN_FOR_EACH_ROW(select) {
    ids.push_back(select.integer(0));
  }
  for (const std::int64_t id : ids) {
    History::Page page{id, 0, kAllTimes, true, 2};
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> last, job.history.next(page));
    if (due_merges(job, {id}, last, true).empty()) continue;
    job.write([id, times = last[0].times](History& to) { return to.mark_dirty(id, times); });
    DUNLIN_TRY(job.commit_if_large());
  }
  return {};
}

Problem problem_of(const Appended::Crowded& crowded, std::uint64_t quota, const NodeId& node) {
  Problem out = make_problem(
      "over_quota",
      "A writer of the stream " + foreign_text(crowded.stream) + " has reached its quota of " +
          std::to_string(quota) +
          " series. Its new series are stored, but are slow to query and get no rollups.",
      {.node = node, .advice = "Raise `series` in the gateway's `[quota]`."});
  if (crowded.values > 1)
    out.advice += " Or make the tag " + foreign_text(crowded.tag) + " a field, or leave it out.";
  return out;
}

}  // namespace

// Head readings make queries slow, and short chunks make compaction slow.
std::uint64_t Compactor::Log::threshold() const {
  return std::clamp<std::uint64_t>(32 * series, kHeadReadingsMin, 500'000);
}

bool Compactor::Log::wants_tidying(Instant now) const {
  return since_tidied >= kTidiedReadingsMin &&
         (!tidied || now >= *tidied + kTidyAgain ||
          since_tidied >= std::max(threshold() / 2, kHeadReadingsMin));
}

Compactor::Compactor(const std::string& path, series::Follower follower, Options options)
    : path_(path), follower_(std::move(follower)), watch_(path), options_(std::move(options)) {}

Result<Compactor> Compactor::open(const std::string& path, Options options) {
  DUNLIN_ASSIGN(series::Follower follower, series::Follower::open(path));
  return Compactor(path, std::move(follower), std::move(options));
}

void Compactor::set_retention(Retention retention) {
  retention_ = std::move(retention);
  expired_.reset();
}

Result<void> Compactor::refresh() {
  DUNLIN_ASSIGN(corrections_, watch_.get({}));
  if (!replaced_read_ || now_ >= *replaced_read_ + seconds(10)) {
    DUNLIN_ASSIGN(series::Replacements replaced, series::Replacements::beside(path_));
    if (replaced != replaced_) {
      DUNLIN_ASSIGN(follower_, series::Follower::open(path_));
    }
    replaced_ = std::move(replaced);
    replaced_read_ = now_;
  }
  // A segment up to this one has its log in the catalog, unless its definitions are missing.
  DUNLIN_ASSIGN(const std::int64_t newest,
                follower_.db().cached_integer("SELECT ifnull(max(id), 0) FROM segments"));
  if (newest > (newest_.empty() ? counted_ : newest_.back().second))
    newest_.emplace_back(now_, newest);
  DUNLIN_TRY(follower_.poll());
  catalog_.reset();  // frees an outdated one before the next takes its memory
  DUNLIN_ASSIGN(catalog_, follower_.catalog(replaced_, corrections_));
  return options_.use_store([this](LogStore& store) {
    arrivals_ = store.arrivals();
    return Result<void>();
  });
}

Result<void> Compactor::with_job(UtcMicros utc, const std::function<Result<void>(Job&)>& run) {
  DUNLIN_ASSIGN(const std::uint64_t rollbacks, Job::count_rollbacks(follower_.db()));
  DUNLIN_TRY(refresh());
  Job job(follower_.db(), *catalog_, options_, {arrivals_.running(), utc}, rollbacks, stop_);
  Result<void> done = run(job);
  if (done.ok()) done = job.commit();
  freed_ = freed_ || job.has_written();
  if (done.ok()) return {};
  // The job may have lost what it had appended.
  if (counted_ > 0) newest_.emplace_front(Instant(), std::exchange(counted_, 0));
  for (auto& [id, log] : logs_) std::tie(log.head_readings, log.resume) = std::pair(0U, 1U);
  return done;
}

// A segment that has taken in earlier ones counts their readings again. That only brings the next
// pass forward.
Result<void> Compactor::count_arrivals(std::int64_t up_to) {
  if (up_to <= counted_) return {};
  DUNLIN_ASSIGN(Statement select, follower_.db().cached(R"sql(
SELECT log, sum(readings), min(id) FROM segments NOT INDEXED
WHERE compacted = 0 AND id > ?1 AND id <= ?2 AND readings > 0 GROUP BY log)sql"));
  select.with(counted_, up_to);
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

Result<void> Compactor::follow_catalog(Job& job) {
  if (followed_.lock() == catalog_) return {};
  std::uint64_t stamp = 0;
  for (const series::Correction& each : *corrections_)
    stamp = xxh64(as_bytes(each.id), stamp + (each.undone ? 1 : 0) + (each.purged ? 2 : 0));
  for (const auto& [name, stream] : catalog_->streams())
    stamp += 2 * stream.corrections.size() + (stream.joins ? 1 : 0);
  for (const Catalog::Log& log : catalog_->logs())
    stamp += log.stamp + (log.corrected ? xxh64(as_bytes(log.name)) : 0);
  if (stamp != followed_stamp_) {
    DUNLIN_TRY(find_outdated(job));
    // Only chunks can be purged.
    if (std::ranges::any_of(*corrections_, &series::Correction::purged))
      DUNLIN_TRY(compact_head(job, Haste::all));
  }
  DUNLIN_TRY(place_untimed(job));
  followed_stamp_ = stamp;
  followed_ = catalog_;
  return {};
}

Result<std::map<std::int64_t, Compactor::Coming>> Compactor::count_coming(Job& job) const {
  constexpr UtcMicros kMinute = 60'000'000;
  DUNLIN_ASSIGN(Statement select, job.db.cached(R"sql(
SELECT log, sum(readings), sum(readings * (time_max < ?2)) FROM segments NOT INDEXED
WHERE compacted = 0 AND id > ?1 GROUP BY log)sql"));
  std::map<std::int64_t, Coming> coming;
  select.with(counted_, job.now.utc - kMinute);
  DUNLIN_FOR_EACH_ROW(select) {
    coming[select.integer(0)] = {loaded(select.integer(1)), loaded(select.integer(2))};
  }
  return coming;
}

// One pass over a whole backlog makes long chunks at once. Live readings never wait for more,
// because dashboards read them.
bool Compactor::awaits_backlog(Log& log, Coming coming) const {
  if (!log.held && coming.backlog >= kBacklogReadingsMin) log.held = now_;
  const std::uint64_t room = options_.bytes_max == 0 ? UINT64_MAX : options_.bytes_max / 1024;
  return log.held && coming.readings >= kHeadReadingsMin && now_ < *log.held + kHoldMax &&
         log.head_readings < std::min(kHeldReadingsMax, room);
}

// Takes a bounded number of steps, so that a long backlog does not hold up all other work.
Result<void> Compactor::append(Job& job, const Catalog::Log& known, Log& log, bool ends) {
  constexpr int kStepsMax = 8;
  if (log.resume == 1) {
    log.failure.reset();
    log.head_readings = 0;
  }
  DUNLIN_ASSIGN(Statement count, job.db.cached("SELECT count(*) FROM history_series"
                                               " WHERE node = ?1 AND content = 2"));
  DUNLIN_TRY(count.with(known.log.node.bytes).step());
  log.series = loaded(count.integer(0));
  count.reset();
  for (int step = 0; step < kStepsMax; ++step) {
    DUNLIN_ASSIGN(const Appended done, append_segments(job, known, {log.resume, counted_, ends}));
    if (done.failure) {
      log.failure = std::make_unique<Problem>(make_problem(
          "storage_failed",
          "Dunlin cannot compact some readings of this device: " + done.failure->context,
          {.node = known.log.node}));
    }
    if (done.crowded) {
      if (!log.crowded) {
        log.crowded = std::make_unique<Problem>(
            problem_of(*done.crowded, options_.writer_series, known.log.node));
      }
      log.crowded_at = now_;
    }
    log.resume = done.next.value_or(1);
    if (!done.next) return job.commit_if_large();
    DUNLIN_TRY(job.commit());
    DUNLIN_TRY(truncate_logs(job));
  }
  behind_ = true;
  return {};
}

Result<void> Compactor::compact(Job& job, Haste haste) {
  behind_ = false;
  const std::int64_t overdue = arrivals_.held_for(kDay);
  std::set<NodeId> quiet;
  std::optional<std::map<std::int64_t, Coming>> coming;
  DUNLIN_TRY(job.commit());
  for (const Catalog::Log& known : catalog_->logs()) {
    const auto found = logs_.find(known.id);
    if (found == logs_.end() || holds_tables(known.log.track)) continue;
    Log& log = found->second;
    if (log.crowded_at + kTidyAgain < now_) log.crowded.reset();
    const bool tidy = haste == Haste::all_and_merge ||
                      (log.head_readings > 0 && log.oldest <= overdue) ||
                      (log.wants_tidying(now_) && log.arrived + kQuiet <= now_);
    // A log that fills slowly can afford shorter chunks.
    const bool full = (log.head_readings >= log.threshold() && now_ >= log.not_before) ||
                      (log.head_readings >= std::max(log.threshold() / 8, kHeadReadingsMin) &&
                       now_ >= log.not_before + std::chrono::minutes(5));
    if (haste == Haste::due && !tidy && !full && log.resume == 1) continue;
    if (!coming) {
      DUNLIN_ASSIGN(coming, count_coming(job));
    }
    const Coming more = (*coming)[known.id];
    if (haste == Haste::due && !tidy && log.resume == 1 && awaits_backlog(log, more)) continue;
    log.not_before = now_ + kSettle;
    // Merging now is cheaper than in the tidying that would follow.
    const bool ends = log.wants_tidying(now_) && more.readings < (log.held ? kHeadReadingsMin : 1);
    DUNLIN_TRY(append(job, known, log, tidy || ends));
    if (log.resume > 1) continue;
    log.held.reset();
    if (!tidy) continue;
    quiet.insert(known.log.node);
    log.tidied = now_;
    log.since_tidied = 0;
  }
  DUNLIN_TRY(job.commit());
  // Truncating first leaves room for the merged chunks.
  if (job.has_written()) DUNLIN_TRY(truncate_logs(job));
  for (const NodeId& node : quiet) DUNLIN_TRY(mark_for_merging(job, node));
  return settle(job, quiet);
}

Result<void> Compactor::compact_head(Job& job, Haste haste) {
  for (; !newest_.empty(); newest_.pop_front()) DUNLIN_TRY(count_arrivals(newest_.front().second));
  do {
    DUNLIN_TRY(compact(job, haste));
  } while (behind_);
  return {};
}

// The head goes first, because its points may replace those that expire.
Result<void> Compactor::expire(Job& job, bool now) {
  const Duration running = job.now.running;
  if (retention_.shortest > Duration() &&
      (now || !expired_ || running >= *expired_ + expiry_step(retention_.shortest)) &&
      retention_.is_current()) {
    DUNLIN_TRY(compact_head(job, Haste::all));
    DUNLIN_TRY(expire_by_age(job, retention_));
    expired_ = running;
  }
  if (!options_.raw_bytes_max.empty() &&
      (now || !limited_ || (job.has_written() && now_ >= *limited_ + kSettle))) {
    if (!limited_) DUNLIN_TRY(compact_head(job, Haste::all));
    for (const auto& [track, bytes] : options_.raw_bytes_max)
      DUNLIN_TRY(limit_raw_bytes(job, track, bytes));
    limited_ = now_;
  }
  if (!thinned_ || running >= *thinned_ + 7 * kDay) {
    for (const Catalog::Log& log : catalog_->logs()) DUNLIN_TRY(thin_ranges(job, log, false));
    thinned_ = running;
  }
  DUNLIN_TRY(settle(job));
  DUNLIN_TRY(truncate_logs(job));
  if (options_.bytes_max > 0) DUNLIN_TRY(keep_bound(job));
  return mark_unused_definitions(job, now);
}

// That reads the index of all chunks of a node, so it leaves out the nodes with ample room,
// unless a purge concerns them.
Result<void> Compactor::mark_unused_definitions(Job& job, bool now) {
  constexpr std::size_t kPurgedAgainMax = 16;
  const auto purges = std::ranges::count_if(*corrections_, &series::Correction::purged);
  std::set<NodeId> nodes = catalog_->over_quota(), purged;
  const Duration pause = std::chrono::minutes(nodes.empty() ? 60 : 1);
  if (!now && marked_ && now_ < *marked_ + pause && purges == marked_purges_) return {};
  for (std::span<const Catalog::Log> left = catalog_->logs(); !left.empty();) {
    const NodeId node = left.front().log.node;
    std::set<const Catalog::Shape*> shapes;
    std::size_t cost = 0, count = 0;
    for (const Catalog::Log& log : catalog_->logs_of(node)) {
      left = left.subspan(1);
      count += log.definitions->size();
      for (const auto& [id, shape] : *log.definitions) {
        if (!shapes.insert(shape).second) continue;
        if (std::ranges::any_of(shape->stream->corrections, &series::Correction::purged))
          purged.insert(node);
        cost += definition_cost(StreamSchema{shape->written, shape->as_written()});
      }
    }
    if (cost > kOriginDefinitionsMax - kOwnDefinitionsMax ||
        count > kRepeatedDefinitionsMax / 8 * 7)
      nodes.insert(node);
  }
  if (now || purges != marked_purges_ || purged.size() <= kPurgedAgainMax)
    nodes.insert(purged.begin(), purged.end());
  for (const NodeId& node : nodes) {
    DUNLIN_TRY(job.commit());
    DUNLIN_ASSIGN(const auto ids, storage::definitions_without_chunks(job.db, node));
    if (std::ranges::all_of(ids, [](const auto& each) { return each.second.empty(); })) continue;
    job.write([node, ids](History& to) { return storage::mark_unused(to.db(), node, ids); });
    DUNLIN_TRY(job.commit());
    if (purged.contains(node)) DUNLIN_TRY(mark_purged_definitions(job, node));
  }
  DUNLIN_TRY(job.commit());
  marked_ = now_;
  marked_purges_ = purges;
  return {};
}

// Segments that came during this job do not count, because compaction will make them smaller.
Result<std::uint64_t> Compactor::excess_bytes() {
  std::uint64_t used = 0;
  const auto measure = [&](LogStore& store) -> Result<void> {
    DUNLIN_ASSIGN(used, store.used_bytes());
    if (used <= options_.bytes_max) return {};
    DUNLIN_ASSIGN(Statement fresh,
                  follower_.db().prepare("SELECT sum(length(body)) FROM segments WHERE id > ?1",
                                         newest_.empty() ? counted_ : newest_.back().second));
    DUNLIN_TRY(fresh.step());
    used -= std::min(used, loaded(fresh.integer(0)));
    return {};
  };
  DUNLIN_TRY(options_.use_store(measure));
  return used - std::min(used, options_.bytes_max);
}

// Gives up the oldest segments that cannot be compacted, such as those without definitions, so
// that they take at most an eighth of the room, and cannot stall writes.
Result<void> Compactor::discard_stuck(Job& job) {
  DUNLIN_ASSIGN(Statement select, job.db.prepare(R"sql(
SELECT node, epoch, track, log, first, last, time_min, time_max, readings, length(body)
FROM segments s JOIN logs l ON l.id = log WHERE compacted = 0 AND readings > 0 AND s.id <= ?1
ORDER BY s.id DESC)sql",
                                                 counted_));
  std::uint64_t bytes = 0;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const LogId log, storage::read_log_id(select, 0));
    if (is_kept_whole(log.track) || (bytes += loaded(select.integer(9))) <= options_.bytes_max / 8)
      continue;
    const storage::EntryRange whole{log,
                                    {loaded(select.integer(4)), loaded(select.integer(5))},
                                    {select.integer(6), select.integer(7)},
                                    loaded(select.integer(8)),
                                    job.now.running,
                                    job.now.utc};
    job.add(Gap{.series = {log.node, "", ""},
                .times = whole.times.empty() ? TimeSpan{kAllTimes.first, job.now.utc} : whole.times,
                .reason = Gap::Reason::size,
                .readings = whole.readings});
    job.write([id = select.integer(3), whole](History& to) { return to.add_absent(id, whole); });
  }
  return job.commit();
}

Result<void> Compactor::keep_bound(Job& job) {
  DUNLIN_ASSIGN(std::uint64_t excess, excess_bytes());
  over_bound_ = over_bound_ && excess > 0;
  if (excess == 0) return {};
  DUNLIN_TRY(compact_head(job, Haste::all));
  DUNLIN_TRY(discard_stuck(job));
  DUNLIN_ASSIGN(const std::int64_t of_ranges,
                job.db.query_integer("SELECT total(200 + length(clocks)) FROM history_ranges"));
  for (const Catalog::Log& log : catalog_->logs()) {
    if (loaded(of_ranges) > options_.bytes_max / 16) DUNLIN_TRY(thin_ranges(job, log, true));
  }
  DUNLIN_TRY(job.commit());
  DUNLIN_TRY(truncate_logs(job));
  for (bool took = true;;) {
    DUNLIN_ASSIGN(excess, excess_bytes());
    DUNLIN_ASSIGN(const std::int64_t of_chunks,
                  job.db.query_integer("SELECT total(bytes) FROM history_index"));
    // If other things fill the file, the last readings would go in vain.
    const std::uint64_t least = options_.bytes_max / 16;
    over_bound_ = excess > 0 && (!took || loaded(of_chunks) <= least);
    if (excess == 0 || over_bound_) return {};
    if (!paused_until_) paused_until_ = now_ + options_.warning_time;
    if (now_ < *paused_until_) return {};
    // Chunks take more room than their bytes, so half of the excess at a time avoids taking too
    // much.
    const std::uint64_t step = excess / 2 + options_.bytes_max / 32;
    DUNLIN_ASSIGN(took, expire_by_size(job, std::min(step, loaded(of_chunks) / 2)));
    DUNLIN_TRY(settle(job));
  }
}

Result<void> Compactor::find_repeats(Job& job) {
  if (repeats_read_ && now_ < *repeats_read_ + kSettle) return {};
  repeats_read_ = now_;
  series::Snapshot snapshot;
  snapshot.db = &job.db;
  snapshot.catalog = &job.catalog;
  snapshot.expired = [] { return false; };
  DUNLIN_ASSIGN(repeating_, series::note_repeats(snapshot, {}));
  check_copies(snapshot);
  return {};
}

// Checks the few logs that are most overdue. A log without copies is checked less and less often.
void Compactor::check_copies(series::Snapshot& snapshot) {
  constexpr Duration kPauseMax = std::chrono::hours(6);
  constexpr int kLogsMax = 4;
  std::map<std::string_view, std::vector<const Catalog::Log*>> devices;
  for (const Catalog::Log& log : snapshot.catalog->logs()) {
    if (!is_kept_whole(log.log.track) && log.log.track != kManagementTrack)
      devices[log.node].push_back(&log);
  }
  std::map<LogId, CopyCheck> before = std::exchange(copies_, {});
  std::multimap<Instant, const Catalog::Log*> due;
  for (const auto& [device, its] : devices) {
    if (std::ranges::count(its, its[0]->epoch, &Catalog::Log::epoch) == std::ssize(its)) continue;
    for (const Catalog::Log* const log : its) {
      CopyCheck& check = copies_[log->log] = std::move(before[log->log]);
      if (repeating_.contains(log->name))
        check = {now_ + kPauseMax, kPauseMax, ""};  // its marks tell
      if (check.due <= now_) due.emplace(check.due, log);
    }
  }
  // A device may have thousands of streams.
  snapshot.expired = [end = steady_now() + seconds(1)] { return steady_now() > end; };
  int left = kLogsMax;
  for (const auto& [since, log] : due) {
    if (left-- == 0 || snapshot.expired()) break;
    CopyCheck& check = copies_[log->log];
    // Queries and the scrub report readings that cannot be read.
    if (const auto found = series::find_copies(snapshot, *log); found.ok()) check.found = *found;
    check.pause =
        std::clamp(2 * check.pause, kSettle, check.found.empty() ? kPauseMax : 12 * kSettle);
    check.due = now_ + check.pause;
  }
}

Result<void> Compactor::tick(Instant now, UtcMicros utc, const std::stop_token& stop) {
  now_ = now;
  stop_ = stop;
  // Without compaction, writes stall, so the file does not grow much meanwhile.
  if (paused_until_ && now < *paused_until_) return {};
  const auto work = [this](Job& job) -> Result<void> {
    for (; !newest_.empty() && newest_.front().first + kSettle <= now_; newest_.pop_front())
      DUNLIN_TRY(count_arrivals(newest_.front().second));
    DUNLIN_TRY(follow_catalog(job));
    DUNLIN_TRY(compact(job, Haste::due));
    DUNLIN_TRY(expire(job, false));
    DUNLIN_TRY(job.commit());
    // This only makes queries faster, so a failure waits for the next start.
    if (renews_hours_) renews_hours_ = renew_cached_hours(job).value_or(false);
    return find_repeats(job);
  };
  DUNLIN_TRY(with_job(utc, work));
  // While segments come quickly, they will use the free pages.
  const bool busy = std::ranges::any_of(logs_, [now](const auto& each) {
    return each.second.since_tidied >= 4 * each.second.threshold() && now < each.second.not_before;
  });
  return busy ? Result<void>() : shrink();
}

Result<void> Compactor::compact_all(UtcMicros utc) {
  replaced_read_.reset();
  const auto work = [this](Job& job) -> Result<void> {
    DUNLIN_TRY(follow_catalog(job));
    DUNLIN_TRY(compact_head(job, Haste::all_and_merge));
    return expire(job, true);
  };
  DUNLIN_TRY(with_job(utc, work));
  return shrink();
}

// Gives back the disk space and the memory that compaction has needed.
Result<void> Compactor::shrink() {
  if (!freed_) return {};
  Result<bool> more = true;
  const auto step = [&more](LogStore& store) -> Result<void> {
    more = store.shrink();
    return more.ok() || more.error().code == Errc::corrupt ? Result<void>() : more.error();
  };
  while (freed_ && !stop_.stop_requested()) {
    DUNLIN_TRY(options_.use_store(step));
    freed_ = !more.ok() || *more;
    if (more.ok()) continue;
    // Shrinking reads pages that the scrub has not reached yet. Other damage reopens the store.
    DUNLIN_ASSIGN(const bool repaired, repair_met_page(options_.use_store));
    if (!repaired) return options_.use_store([&](LogStore&) { return Result<void>(more.error()); });
  }
  sqlite3_db_release_memory(follower_.db().raw());
  ::malloc_trim(0);
  return {};
}

std::size_t Compactor::pending() const {
  if (catalog_ == nullptr) return 1;
  const auto waiting = std::ranges::count_if(catalog_->logs(), [this](const Catalog::Log& known) {
    const auto log = logs_.find(known.id);
    return log != logs_.end() && !holds_tables(known.log.track) &&
           (log->second.wants_tidying(now_) ||
            log->second.head_readings >= log->second.threshold());
  });
  return std::max<std::size_t>(static_cast<std::size_t>(waiting),
                               !newest_.empty() || freed_ || behind_ ? 1 : 0);
}

std::vector<Problem> Compactor::problems() const {
  constexpr std::size_t kProblemsMax = 100;
  std::vector<Problem> all;
  if (over_bound_) {
    all.push_back(
        make_problem("max_bytes_near",
                     "The database is larger than max_bytes, although few readings are left. "
                     "Definitions, tables and indexes take the room."));
  }
  for (const std::string& device : repeating_) {
    all.push_back(make_problem(
        "readings_repeated",
        device + " was restored from an old backup, or lost power with a full disk. Some of its "
                 "readings or additions to counters may count twice or be missing.",
        {.advice = "The table \"stream_@repeats\" has their streams, times and epoch. Delete the "
                   "copies in "
                   "that epoch, check the counters, and then delete the rows of that table."}));
  }
  std::set<std::string> said;
  for (const auto& [id, check] : copies_) {
    if (check.found.empty() || !said.insert(check.found).second) continue;
    all.push_back(make_problem(
        "readings_repeated", check.found,
        {.advice =
             "A new card has probably read a file again. Find the times that both epochs have, and "
             "run: "
             "DELETE FROM stream_NAME WHERE epoch = 'EPOCH' AND time BETWEEN FIRST AND LAST"}));
  }
  for (const auto& [id, log] : logs_) {
    if (log.failure) all.push_back(*log.failure);
    if (log.crowded) all.push_back(*log.crowded);
  }
  if (all.size() > kProblemsMax) all.resize(kProblemsMax, all.front());
  return all;
}

}  // namespace dunlin::gateway::history
