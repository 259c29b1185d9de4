#include "gateway/blocks/purger.h"

#include <algorithm>
#include <sstream>

#include "common/base/sha256.h"
#include "common/base/telemetry/log.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/core/log/import_marks.h"
#include "common/series/corrector.h"
#include "common/storage/meta.h"
#include "common/storage/purged.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway::blocks {

namespace {

using query::Correction;
using storage::Connection;
using storage::loaded;
using storage::Statement;

constexpr Duration kPurgeSlice = std::chrono::seconds(1);
constexpr UtcMicros kPurgeShownFor = kUtcDay;

std::uint64_t readings_in(const query::SegmentRows& rows) {
  std::uint64_t readings = 0;
  for (const query::SegmentRows::Part& part : rows.parts()) readings += part.end - part.begin;
  return readings;
}

// No correction deletes the mark of an import, which goes with the readings of its entry.
bool has_more_than_marks(const query::SegmentRows& rows) {
  return std::ranges::any_of(rows.parts(), [](const query::SegmentRows::Part& part) {
    return part.end > part.begin && part.columns->shape->written != kImportMarks;
  });
}

// Returns the longest ranges of `dead` that leave the log with at most Purger::kHolesMax holes.
IntervalSet within_hole_limit(const IntervalSet& dead, IntervalSet holes) {
  std::vector<Interval> ranges = dead.intervals();
  std::ranges::stable_sort(ranges, std::greater(), &Interval::size);
  IntervalSet chosen;
  for (const Interval& range : ranges) {
    if (holes.intervals().size() >= Purger::kHolesMax &&
        !holes.intersects({range.first - 1, range.last + 1}))
      continue;
    holes.insert(range);
    chosen.insert(range);
  }
  return chosen;
}

// Returns the dead entries that no other entry precedes, except those in `holes`.
IntervalSet at_start_of_log(IntervalSet dead, IntervalSet holes) {
  holes.insert(dead);
  const IntervalSet others = holes.complement({1, kSeqMax});
  if (!others.empty()) dead.erase(Interval{others.intervals().front().first, kSeqMax});
  return dead;
}

// Splits a block where its segments change between dead and alive.
Result<void> separate(Job& job, const storage::Block& block, const IntervalSet& dead) {
  DUNLIN_ASSIGN(Statement select,
                job.db.prepare("SELECT id, first, last, readings FROM segments WHERE log = ?1"
                               " AND first BETWEEN ?2 AND ?3 AND streams = x'' ORDER BY first",
                               job.log.id, block.entries.first, block.entries.last));
  std::vector<storage::Block> pieces;
  bool was_dead = false;
  DUNLIN_FOR_EACH_ROW(select) {
    const std::int64_t id = select.integer(0);
    const Interval entries{loaded(select.integer(1)), loaded(select.integer(2))};
    const bool is_dead = dead.contains(entries);
    if (std::exchange(was_dead, is_dead) != is_dead || pieces.empty())
      pieces.push_back({.entries = entries, .arrived = id, .began = id});
    storage::Block& piece = pieces.back();
    piece.entries.last = entries.last;
    piece.readings += loaded(select.integer(3));
    piece.arrived = std::max(piece.arrived, id);
    piece.began = std::min(piece.began, id);
  }
  return pieces.size() > 1 ? split_block(job, block, pieces) : Result<void>();
}

Result<void> separate_all(Job& job, const IntervalSet& dead) {
  DUNLIN_ASSIGN(Statement select, job.db.prepare("SELECT id, first, last, bytes FROM log_blocks"
                                                 " WHERE log = ?1 AND state < 3 AND state = 0",
                                                 job.log.id));
  std::vector<storage::Block> mixed;
  DUNLIN_FOR_EACH_ROW(select) {
    const Interval entries{loaded(select.integer(1)), loaded(select.integer(2))};
    if (dead.intersects(entries) && !dead.contains(entries))
      mixed.push_back({select.integer(0), entries, 0, loaded(select.integer(3))});
  }
  for (const storage::Block& block : mixed) DUNLIN_TRY(separate(job, block, dead));
  return {};
}

// Returns the readings of the segments within some entries, and the bytes of their skeletons.
Result<Purger::Totals> stored_within(Job& job, const IntervalSet& entries) {
  Purger::Totals totals;
  for (const Interval& range : entries.intervals()) {
    DUNLIN_ASSIGN(Statement sum,
                  job.db.prepare("SELECT sum(readings), sum(length(body) * (streams = x''))"
                                 " FROM segments WHERE log = ?1 AND first BETWEEN ?2 AND ?3"
                                 " AND last <= ?3",
                                 job.log.id, range.first, range.last));
    DUNLIN_TRY(sum.step());
    totals.readings += loaded(sum.integer(0));
    totals.bytes += loaded(sum.integer(1));
  }
  return totals;
}

Result<void> run_transaction(Job& job, const std::function<Result<void>(Connection&)>& run) {
  const auto change = [&run](Connection& db) -> Result<std::int64_t> {
    DUNLIN_TRY(run(db));
    return 0;
  };
  return job.change(change, false);
}

// Takes up to 1000 series of a block out of the index, if no other block has them. The others get
// their newest values anew. `after` is the last series of the previous call.
Result<void> forget_series(Connection& db, std::int64_t log, std::int64_t block,
                           std::int64_t& after) {
  DUNLIN_ASSIGN(Statement select, db.prepare(R"sql(
SELECT s.id, s.stream, s.tags, EXISTS (SELECT 1 FROM log_blocks b CROSS JOIN log_chunks o
  ON o.block = b.id AND o.series = s.id WHERE b.log = ?1 AND b.state < 3 AND b.id <> ?2)
FROM (SELECT DISTINCT series FROM log_chunks WHERE block = ?2 AND series > ?3 ORDER BY series
      LIMIT 1000) c CROSS JOIN series_index s ON s.id = c.series)sql",
                                             log, block, after));
  std::map<std::int64_t, std::vector<std::int64_t>> keys;  // none for a series that stays
  DUNLIN_FOR_EACH_ROW(select) {
    std::vector<std::int64_t>& of_series = keys[select.integer(0)];
    if (select.integer(3) != 0) continue;
    DUNLIN_ASSIGN(of_series, storage::keys_of(log, select.text(1), select.text(2)));
  }
  for (const auto& [series, of_series] : keys) {
    DUNLIN_TRY(db.run(of_series.empty() ? "UPDATE series_index SET newest = x'' WHERE id = ?1"
                                        : "DELETE FROM series_index WHERE id = ?1",
                      series));
    for (const std::int64_t key : of_series)
      DUNLIN_TRY(db.run("DELETE FROM series_tags WHERE key = ?1 AND series = ?2", key, series));
    after = series;
  }
  return {};
}

}  // namespace

Result<bool> discard_if_purged(Job& job, std::int64_t block) {
  DUNLIN_ASSIGN(auto purged, storage::read_purged(job.db));
  DUNLIN_ASSIGN(Statement select,
                job.db.prepare("SELECT first, last FROM log_blocks WHERE id = ?1", block));
  DUNLIN_ASSIGN(const bool found, select.step());
  if (!found ||
      !purged[job.log.log].contains(Interval{loaded(select.integer(0)), loaded(select.integer(1))}))
    return false;
  select.reset();
  for (std::int64_t after = 0, before = -1; std::exchange(before, after) != after;) {
    DUNLIN_TRY(run_transaction(
        job, [&](Connection& db) { return forget_series(db, job.log.id, block, after); }));
  }
  DUNLIN_TRY(run_transaction(job, [block](Connection& db) {
    return db.run("UPDATE log_blocks SET state = 3 WHERE id = ?1", block);
  }));
  return true;
}

// Deletions that can still be undone are in no list. An update can be undone, too, so a reading
// must be deleted with and without the updates. The condition of a deletion sees a point as all its
// writes together make it, which a single entry does not show.
Result<void> Purger::start(const query::Corrections& all) {
  const auto last = std::ranges::find(all.rbegin(), all.rend(), true, &Correction::purged);
  const auto is_field = [](const Correction::Column& column) {
    return column.kind == Correction::Column::Kind::field ||
           column.kind == Correction::Column::Kind::seq;
  };
  std::array<query::Corrections, kLists> lists;
  std::string ids;
  for (const Correction& each : std::span(all.begin(), last.base())) {
    if (each.undone || (each.action == Correction::Action::remove && !each.purged)) continue;
    ids += each.id + " ";
    lists[shown].push_back(each);
    if (each.action == Correction::Action::update) continue;
    lists[without_updates].push_back(each);
    if (!each.purged || std::ranges::none_of(each.columns, is_field))
      lists[of_points].push_back(each);
  }
  const std::string purges = ids.empty() ? "" : to_hex(sha256(as_bytes(ids))).substr(0, 16);
  if (purges == purges_) return {};
  waiting_.clear();
  progress_.clear();
  follower_.reset();
  catalogs_ = {};
  purges_.clear();
  if (purges.empty()) return {};
  for (std::size_t i = 0; i < kLists; ++i)
    lists_[i] = std::make_shared<const query::Corrections>(std::move(lists[i]));
  DUNLIN_ASSIGN(follower_, query::Follower::open(path_));
  DUNLIN_TRY(load_progress());
  std::erase_if(progress_, [&](const auto& each) { return each.second.purges != purges; });
  purges_ = purges;
  return {};
}

Result<void> Purger::load_progress() {
  DUNLIN_ASSIGN(Statement select,
                follower_->db().prepare("SELECT substr(key, 7), value FROM meta"
                                        " WHERE key > 'purge ' AND key < 'purge!'"));
  DUNLIN_FOR_EACH_ROW(select) {
    std::istringstream in{std::string(select.text(1))};
    Progress read;
    std::string examined;
    in >> read.purges >> read.rollbacks >> read.totals.readings >> read.totals.bytes >>
        read.totals.staying >> read.totals.time >> examined;
    const Result<LogId> log = LogId::from_string(select.text(0));
    const Result<IntervalSet> entries = storage::intervals_from(examined);
    if (!log.ok() || !entries.ok()) continue;  // the log is examined again
    read.examined = *entries;
    progress_[*log] = std::move(read);
  }
  return {};
}

Result<void> Purger::tick(const WithJob& with_job, const std::stop_token& stop) {
  DUNLIN_ASSIGN(const auto corrections, watch_.get());
  if (corrections != corrections_) DUNLIN_TRY(start(*corrections));
  corrections_ = corrections;
  if (purges_.empty()) return {};
  DUNLIN_ASSIGN(const std::vector<query::FollowedLog> changed, follower_->poll());
  for (const query::FollowedLog& log : changed) {
    Progress& progress = progress_[log.log];
    if (std::exchange(progress.rollbacks, log.rollbacks.times) != log.rollbacks.times) {
      progress.examined = {};
      progress.totals.staying = 0;
      waiting_.erase(log.log);
    }
    waiting_.try_emplace(log.log, Work{log, progress.examined}).first->second.log = log;
  }
  if (catalogs_[shown] == nullptr || catalog_version_ != follower_->catalog_version()) {
    DUNLIN_ASSIGN(const auto replaced, query::Replacements::beside(path_));
    for (std::size_t i = kLists; i-- > 0;) {
      DUNLIN_ASSIGN(catalogs_[i], query::Catalog::load(follower_->db(), replaced, lists_[i]));
    }
    catalog_version_ = follower_->catalog_version();
  }
  Result<void> outcome;
  const Instant end = steady_now() + kPurgeSlice;
  for (auto next = waiting_.begin(); next != waiting_.end();) {
    Work& work = next->second;
    const auto has_more = [&work] {
      IntervalSet left = work.log.held;
      left.erase(work.examined);
      return !left.empty();
    };
    Result<void> done;
    while (done.ok() && has_more()) {
      if (stop.stop_requested() || steady_now() >= end) return outcome;
      done = examine_next(work);
    }
    if (done.ok() && work.deleted > 0)
      done = with_job(next->first, [&](Job& job) { return finish(job, work); });
    if (done.ok()) progress_[next->first].examined = work.examined;
    if (!done.ok() && done.error().code != Errc::backpressure) outcome = done;
    next = done.ok() ? waiting_.erase(next) : std::next(next);
  }
  if (waiting_.empty() && std::exchange(unreported_, false)) {
    const Totals all = totals();
    log::info("purged",
              {{"readings", all.readings}, {"bytes", all.bytes}, {"staying", all.staying}});
  }
  return outcome;
}

// Skips the entries that no deletion can reach, or else examines one segment.
Result<void> Purger::examine_next(Work& work) {
  IntervalSet left = work.log.held;
  left.erase(work.examined);
  const Interval range = left.intervals().front();
  const query::Catalog::Log* const log = catalogs_[shown]->find(work.log.log);
  bool touched = false;
  if (log != nullptr) {
    DUNLIN_ASSIGN(touched,
                  query::Corrector(follower_->db(), *catalogs_[shown]).touches(*log, range));
  }
  DUNLIN_ASSIGN(Statement select,
                follower_->db().cached("SELECT last, time_min, time_max, id IN (SELECT segment"
                                       " FROM boot_spans) FROM segments WHERE log = ?1"
                                       " AND first >= ?2 AND last >= ?3 ORDER BY first, last"));
  select.with(work.log.id, range.first - std::min<Seq>(range.first, kSegmentEntriesMax),
              range.first);
  DUNLIN_ASSIGN(const bool found, select.step());
  if (!touched || !found) {
    work.examined.insert(range);
    return {};
  }
  const Interval part{range.first, std::min(range.last, loaded(select.integer(0)))};
  const bool in_time = std::ranges::any_of(*lists_[shown], [&](const Correction& each) {
    return each.purged && (select.integer(3) != 0 || (each.time_min <= select.integer(2) &&
                                                      select.integer(1) <= each.time_max));
  });
  select.reset();
  if (in_time) {
    IntervalSet wanted;
    wanted.insert(part);
    DUNLIN_ASSIGN(const auto segment, follower_->next(work.log, wanted.complement({1, kSeqMax})));
    if (segment) DUNLIN_TRY(examine(*segment, work));
  }
  work.examined.insert(part);
  return {};
}

Result<void> Purger::examine(const query::FollowedSegment& segment, Work& work) {
  bool has_points = false;
  for (const List list : {shown, without_updates, of_points}) {
    if (list != shown && lists_[list]->size() == lists_[list - 1]->size()) continue;
    if (list == of_points && !has_points) continue;
    const query::Catalog::Log* const log = catalogs_[list]->find(work.log.log);
    if (log == nullptr) return {};
    query::SegmentRows rows;
    DUNLIN_TRY(rows.decode(segment.body, *log, segment.interval.first, segment.interval.last, {}));
    const std::uint64_t defined = readings_in(rows);
    for (const query::SegmentRows::Part& part : rows.parts())
      has_points = has_points || part.columns->shape->has_points();
    DUNLIN_TRY(query::Corrector(follower_->db(), *catalogs_[list]).apply(*log, rows));
    if (list == shown) work.deleted += defined - readings_in(rows);
    if (defined == 0 || defined != segment.readings || has_more_than_marks(rows)) return {};
  }
  work.dead.insert(segment.interval);
  return {};
}

Result<void> Purger::finish(Job& job, const Work& work) {
  const LogId& log = work.log.log;
  DUNLIN_ASSIGN(auto purged, storage::read_purged(job.db));
  IntervalSet holes = work.log.released;
  holes.insert(purged[log]);
  // Only the hash chain from its end proves the log of a revoked node. After a new hole, no other
  // gateway would accept the earlier entries.
  DUNLIN_ASSIGN(Statement revocation,
                job.db.prepare("SELECT 1 FROM revocations WHERE node = ?1", log.node.bytes));
  DUNLIN_ASSIGN(const bool revoked, revocation.step());
  revocation.reset();
  const IntervalSet dead =
      revoked ? at_start_of_log(work.dead, holes) : within_hole_limit(work.dead, holes);
  Progress progress = progress_[log];
  std::uint64_t freed = 0;
  if (!dead.empty()) {
    DUNLIN_TRY(separate_all(job, dead));
    purged[log].insert(dead);
    DUNLIN_TRY(run_transaction(
        job, [&](Connection& db) { return storage::write_purged(db, log, purged[log]); }));
    DUNLIN_ASSIGN(const Totals before, stored_within(job, dead));
    DUNLIN_ASSIGN(const std::uint64_t bytes, release_(log, dead));
    DUNLIN_ASSIGN(const Totals after, stored_within(job, dead));
    freed = std::min(work.deleted, before.readings - std::min(before.readings, after.readings));
    progress.totals.bytes += bytes + before.bytes - std::min(before.bytes, after.bytes);
  }
  Totals& totals = progress.totals;
  totals.readings += freed;
  totals.staying += work.deleted - freed;
  totals.time = utc_now();
  std::ostringstream text;
  text << purges_ << ' ' << progress.rollbacks << ' ' << totals.readings << ' ' << totals.bytes
       << ' ' << totals.staying << ' ' << totals.time << ' '
       << storage::intervals_text(work.examined);
  DUNLIN_TRY(run_transaction(job, [&](Connection& db) {
    return storage::write_meta(db, "purge " + log.to_string(), text.str());
  }));
  progress_[log] = std::move(progress);
  unreported_ = true;
  return {};
}

Purger::Totals Purger::totals() const {
  Totals all;
  for (const auto& [log, progress] : progress_) {
    all.readings += progress.totals.readings;
    all.bytes += progress.totals.bytes;
    all.staying += progress.totals.staying;
    all.time = std::max(all.time, progress.totals.time);
  }
  return all;
}

std::optional<Problem> Purger::notice() const {
  const Totals all = totals();
  if (all.time == 0 || utc_now() - all.time > kPurgeShownFor) return std::nullopt;
  Problem notice{Problem::Severity::notice, "purged",
                 "The latest purge has freed " + count_of(all.readings, "reading") + " and " +
                     count_of(all.bytes, "byte") + " on this machine" +
                     (is_busy() ? " so far." : "."),
                 "This notice ends after a day.", all.time};
  if (all.staying > 0) {
    notice.cause += " " + count_of(all.staying, "deleted reading stays", "deleted readings stay") +
                    " on the disk, stored together with other readings.";
    notice.advice = "No query shows them, and retention deletes them. " + notice.advice;
  }
  return notice;
}

}  // namespace dunlin::gateway::blocks
