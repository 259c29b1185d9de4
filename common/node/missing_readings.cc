#include "common/node/missing_readings.h"

#include <algorithm>

#include "common/core/codec/log_state_codec.h"
#include "common/core/log/incremental_loss.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/node/peer_state.h"
#include "common/series/corrections/moved_entries.h"
#include "common/series/corrections/replacements.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/anchors.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/row_values.h"

namespace dunlin::node {

namespace {

using replication::LogStatus;
using replication::NodeStatus;
using replication::PeerState;

// A running node sends a message within this time. We take it as the longest time for which a node
// holds readings back.
constexpr Duration kQuietMax = std::chrono::minutes(11);
constexpr Duration kFirstDigestWithin = std::chrono::seconds(10);
// A reading counts as dated ahead if its time is this much later than its entry.
constexpr Duration kDatedAhead = std::chrono::seconds(2);

bool hears_other_gateway(const NodeReport& report) {
  return std::ranges::any_of(report.nodes, [&](const NodeStatus& node) {
    return node.role != Role::agent && node.state == PeerState::up && node.node != report.self;
  });
}

// Says why a gateway may not even know all devices.
std::string doubt_of_gateway(const NodeReport& report, Duration uptime) {
  const bool alone = std::ranges::none_of(
      report.nodes, [&](const NodeStatus& node) { return is_awaited(node, report); });
  if (alone && report.broker.missing())
    return "This gateway has not reached the broker, so it knows no other device.";
  const bool compared = std::ranges::any_of(report.stats.traffic, [](const auto& item) {
    return item.first.received && item.first.message == "digest";
  });
  if (compared || uptime >= kFirstDigestWithin || !hears_other_gateway(report)) return "";
  return report.group
             ? "This peer has just started, and has not compared its logs with another peer."
             : "This gateway has just started, and has not compared its logs with another gateway.";
}

// Names a gateway of whose changes to the tables this node lacks some. They may be corrections.
std::string doubt_of_corrections(const NodeReport& report) {
  for (const NodeStatus& node : report.nodes) {
    if (node.role == Role::agent || node.revoked) continue;
    for (const LogStatus& log : node.logs) {
      if (log.log.track == kTablesTrack && !log.missing.empty())
        return "Changes of tables from " + (node.name.empty() ? node.node.to_string() : node.name) +
               " have not all arrived, so the answer may lack corrections.";
    }
  }
  return "";
}

// Returns the entries of a revoked node that are valid and have not arrived.
std::map<LogId, IntervalSet> valid_but_missing(const NodeStatus& node, const Revoke& revoke) {
  std::map<LogId, std::set<Seq>> ends;
  for (const Revoke::End& end : revoke.ends) {
    if (!is_kept_whole(end.track) && end.track != kWithheldTrack)
      ends[{node.node, end.epoch, end.track}].insert(end.last);
  }
  std::map<LogId, IntervalSet> all;
  for (const auto& [id, named] : ends) {
    const auto log = std::ranges::find(node.logs, id, &LogStatus::log);
    const Seq last = *named.rbegin(), head = log == node.logs.end() ? 0 : log->head;
    if (head < last) all[id].insert(Interval{head + 1, last});
    if (head == 0) continue;
    for (const Interval& gap : log->missing.intervals()) {
      // A revocation names the entry before each gap that no gateway can fill.
      if (gap.first <= last && (gap.last >= last || !named.contains(gap.first - 1)))
        all[id].insert(Interval{gap.first, std::min(gap.last, last)});
    }
  }
  return all;
}

// Queries of the view `log_spans` take this id as a parameter. SQLite does not push a subquery into
// that view, and would read the spans of the whole fleet for each device.
constexpr char kSelectLogRow[] =
    "SELECT id FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3";

constexpr char kSelectControlSegments[] =
    "SELECT body FROM logs l JOIN segments s ON s.log = l.id WHERE node = ?1 AND track = 0";

// Ends a gap that no reading follows at the Seal of its log. `segments` is kSelectControlSegments.
Result<void> end_at_seal(storage::Statement& segments, const LogStatus& log,
                         MissingReadings::Gap& gap) {
  if (!log.sealed || log.proven < log.head || gap.before != MissingReadings::kOpen) return {};
  Hlc newest;
  segments.with(ByteView(log.log.node.bytes));
  DUNLIN_FOR_EACH_ROW(segments) {
    DUNLIN_ASSIGN(const std::vector<Entry> entries, storage::entries_of(segments.blob(0)));
    for (const Entry& entry : entries) {
      for (const Op& op : entry.ops) {
        const auto* seal = std::get_if<Seal>(&op);
        if (seal != nullptr && seal->epoch == log.log.epoch && seal->track == log.log.track)
          newest = std::max(newest, entry.hlc);
      }
    }
  }
  const UtcMicros sealed = static_cast<UtcMicros>(newest.millis()) * 1000;
  if (sealed > std::max(gap.after, kEarliestPlausibleUtc)) gap.before = sealed;
  return {};
}

// Returns a query for the times of one segment of the log with the row id ?1.
std::string times_of_segment(const std::string& condition_and_order) {
  return "SELECT iif(time_min <= time_max, time_min,"
         " (SELECT min(time_min) FROM anchored_spans WHERE segment = s.id)),"
         " iif(time_min <= time_max, time_max,"
         " (SELECT max(time_max) FROM anchored_spans WHERE segment = s.id))"
         " FROM log_spans s WHERE log = ?1 AND " +
         condition_and_order + " LIMIT 1";
}

// Returns `time`, unless it is unknown or later than `bound`.
UtcMicros at_most(UtcMicros time, UtcMicros bound) {
  return time == 0 ? bound : std::min(time, bound);
}

// Returns a column of the first row, or `otherwise` if there is no row or the value is NULL.
Result<std::int64_t> first_integer(storage::Statement& rows, int column, std::int64_t otherwise) {
  DUNLIN_ASSIGN(const bool found, rows.step());
  const bool known = found && sqlite3_column_type(rows.raw(), column) != SQLITE_NULL;
  const std::int64_t value = known ? rows.integer(column) : otherwise;
  rows.reset();
  return value;
}

// Returns the entries of the segments and chunks of a log that may have readings without a time.
Result<IntervalSet> undated_entries(storage::Connection& db, const LogId& log, std::int64_t id) {
  IntervalSet entries;
  // A segment with very many boots has no spans, and covers all times.
  DUNLIN_ASSIGN(storage::Statement rows, db.cached(R"sql(
SELECT first, last FROM segments s WHERE log = ?4 AND (time_min = -9223372036854775808
  OR EXISTS (SELECT 1 FROM boot_spans b WHERE segment = s.id AND NOT EXISTS
    (SELECT 1 FROM anchors WHERE node = ?1 AND epoch = ?2 AND boot = b.boot
       AND seq <> ?5))))sql"));
  rows.with(log, id, storage::kProvisionalSeq);
  DUNLIN_FOR_EACH_ROW(rows) {
    entries.insert(Interval{storage::loaded(rows.integer(0)), storage::loaded(rows.integer(1))});
  }
  DUNLIN_ASSIGN(const bool has_history, storage::has_history(db));
  if (!has_history) return entries;
  const storage::History history(db);
  DUNLIN_ASSIGN(const auto mixed,
                history.select<storage::SeriesInfo>(
                    "SELECT record FROM history_series WHERE mixed AND node = ?1", log.node.bytes));
  for (const storage::SeriesInfo& series : mixed) {
    if (series.key.tags != storage::SeriesKey::kUntimed) continue;
    DUNLIN_ASSIGN(const auto chunks, history.chunks(series));
    for (const storage::ChunkInfo& chunk : chunks) {
      if (chunk.log == log) entries.insert(chunk.entries);
    }
  }
  return entries;
}

}  // namespace

std::shared_ptr<const MissingReadings> MissingReadingsWatch::get() {
  const std::lock_guard lock(mutex_);
  const Instant began = steady_now();
  if (state_ && began < expires_) return state_;
  const NodeReport report = node_.report();
  MissingReadings state;
  state.stopped = report.nodes.empty();
  if (role_ != Role::agent) state.doubt = doubt_of_gateway(report, began - started_);
  if (state.doubt.empty()) state.doubt = doubt_of_corrections(report);
  if (const Result<void> added = add_gaps(report, state.gaps); !added.ok())
    state.doubt = "The device cannot tell which readings it lacks: " + added.error().context + ".";
  db_.reset();
  std::ranges::stable_sort(state.gaps, {},
                           [](const Gap& gap) { return std::pair(gap.kind, gap.after); });
  const bool whole = state.gaps.empty() && state.doubt.empty();
  const Instant ended = steady_now();
  expires_ =
      ended + std::clamp<Duration>(20 * (ended - began), std::chrono::milliseconds(whole ? 100 : 0),
                                   std::chrono::seconds(5));
  state_ = std::make_shared<const MissingReadings>(std::move(state));
  return state_;
}

std::string MissingReadingsWatch::take_snapshot() {
  constexpr std::size_t kSnapshotsMax = 8;
  std::shared_ptr<const MissingReadings> state = get();
  const std::lock_guard lock(mutex_);
  if (snapshots_.empty() || *snapshots_.back().second != *state)
    snapshots_.emplace_back(
        std::to_string(std::chrono::steady_clock::now().time_since_epoch().count()),
        std::move(state));
  if (snapshots_.size() > kSnapshotsMax) snapshots_.pop_front();
  return snapshots_.back().first;
}

std::shared_ptr<const MissingReadings> MissingReadingsWatch::snapshot(const std::string& id) {
  {
    const std::lock_guard lock(mutex_);
    for (const auto& [its_id, state] : snapshots_) {
      if (its_id == id) return state;
    }
  }
  const auto state = std::make_shared<MissingReadings>(*get());
  state->doubt = "The device does not know which readings it lacked when the query began.";
  return state;
}

Result<void> MissingReadingsWatch::add_gaps(const NodeReport& report, std::vector<Gap>& gaps) {
  std::optional<series::Replacements> replaced;  // most states have no gap, and do not need them
  // Only another gateway can still deliver the readings of a revoked node.
  std::map<NodeId, Revoke> revoked;
  const auto is_peer = [&](const NodeStatus& node) {
    return node.role == Role::gateway && is_awaited(node, report);
  };
  if (role_ == Role::gateway && std::ranges::any_of(report.nodes, &NodeStatus::revoked) &&
      std::ranges::any_of(report.nodes, is_peer)) {
    DUNLIN_ASSIGN(db_, storage::open_log_file(path_));
    DUNLIN_ASSIGN(revoked, storage::read_revocations(*db_));
  }
  for (const NodeStatus& node : report.nodes) {
    std::vector<Gap> found;
    DUNLIN_TRY(add_cut(node, report.now.utc, found));
    if (found.empty() && (node.node == report.self || node.authority)) continue;
    if (is_awaited(node, report)) DUNLIN_TRY(add_awaited(node, report.now.utc, found));
    if (const auto revoke = revoked.find(node.node); revoke != revoked.end()) {
      for (const auto& [log, entries] : valid_but_missing(node, revoke->second)) {
        DUNLIN_ASSIGN(Gap gap, gap_of(log, {*entries.first(), *entries.last()}, report.now.utc));
        gap.any_stream = gap.before == MissingReadings::kOpen;
        found.push_back(std::move(gap));
      }
    }
    if (node.node != report.self) DUNLIN_TRY(add_lost(node, report.now.utc, found));
    if (found.empty()) continue;
    if (!replaced) {
      Result<series::Replacements> read = series::Replacements::beside(path_);
      // Without the replacements, the gaps still count, under the names of the boards.
      replaced = read.ok() ? *std::move(read) : series::Replacements();
    }
    const std::string id = node.node.to_string();
    for (Gap& gap : found) {
      gap.node = replaced->present(id);
      gap.name = replaced->name_of(gap.node, node.name.empty() ? id : node.name);
      const bool arrives = gap.kind == Gap::Kind::behind && !is_away(node);
      if (gap.node == id || node.revoked || arrives || gap.kind == Gap::Kind::lost ||
          gap.kind == Gap::Kind::cut)
        gaps.push_back(std::move(gap));
    }
  }
  return {};
}

// Adds the gaps that a node can still fill.
Result<void> MissingReadingsWatch::add_awaited(const NodeStatus& node, UtcMicros now,
                                               std::vector<Gap>& gaps) {
  // An agent also hears nodes whose readings it does not keep.
  const auto has_readings = [](const LogStatus& log) { return !is_kept_whole(log.log.track); };
  if (role_ != Role::gateway && std::ranges::none_of(node.logs, has_readings)) return {};
  bool defined = false, undefined = node.turned_away.has_value();
  bool held_up = node.turned_away.has_value();  // we cannot store what the node pushes yet
  std::set<std::uint64_t> may_lack_anchors;     // epochs
  for (const LogStatus& log : node.logs) {
    if (log.log.track != kControlTrack) continue;
    if (log.missing_entries > 0) may_lack_anchors.insert(log.log.epoch.value);
    defined = defined || log.held_entries > 0;
    undefined = undefined || log.missing_entries > 0;
    held_up = held_up || (log.head > log.proven && !log.sealed);
  }
  const bool any_stream = undefined || !defined;
  for (const LogStatus& log : node.logs) {
    if (!has_readings(log) || log.missing.empty()) continue;
    DUNLIN_ASSIGN(Gap gap, gap_of(log.log, {*log.missing.first(), *log.missing.last()},
                                  at_most(log.complete_until, now)));
    gap.any_stream = any_stream;
    DUNLIN_ASSIGN(storage::Statement segments, select(kSelectControlSegments));
    DUNLIN_TRY(end_at_seal(segments, log, gap));
    gaps.push_back(std::move(gap));
  }
  // Answers by time lack the readings whose anchors have not arrived.
  for (const LogStatus& log : node.logs) {
    if (!has_readings(log) || !may_lack_anchors.contains(log.log.epoch.value)) continue;
    DUNLIN_ASSIGN(storage::Statement ids, select(kSelectLogRow));
    DUNLIN_ASSIGN(const std::int64_t id, first_integer(ids.with(log.log), 0, -1));
    DUNLIN_ASSIGN(const IntervalSet undated, undated_entries(*db_, log.log, id));
    if (undated.empty()) continue;
    DUNLIN_ASSIGN(Gap gap, gap_of(log.log, {*undated.first(), *undated.last()}, now));
    gaps.push_back(std::move(gap));
  }
  const bool heard = node.live && !is_away(node);
  const bool scheduled = node.silence_max > Duration() && !is_away(node) && !node.turned_away &&
                         !(heard && node.link && node.link->free);
  // A microcontroller always announces a schedule, and counts as complete while it keeps it.
  if (!held_up && (scheduled ? replication::is_micro(node) : heard)) return {};

  Gap tail{scheduled ? Gap::Kind::scheduled
           : heard   ? Gap::Kind::behind
                     : Gap::Kind::silent,
           {},
           {}};
  tail.any_stream = any_stream;
  for (const LogStatus& log : node.logs) {
    // Urgent tracks overtake the readings that wait for the schedule.
    const bool may_overtake = node.silence_max > Duration() && log.log.track != kSamplesTrack &&
                              log.log.track != kSummariesTrack;
    if (!has_readings(log) || may_overtake) continue;
    const bool dated = log.missing.empty() && log.complete_until != 0;
    const UtcMicros written = at_most(dated ? log.complete_until : node.last_seen, now);
    DUNLIN_ASSIGN(const Gap next, gap_of(log.log, {log.proven + 1, log.proven + 1}, written));
    tail.after = std::max(tail.after, next.after);
  }
  // A device with few readings has said since then that it had no more.
  // It dates its readings by its own clock, which may be behind.
  const Duration margin =
      std::max(kQuietMax, node.silence_max) - std::min(node.skew.value_or(Duration()), Duration());
  if ((scheduled || !heard) && node.last_live != 0)
    tail.after = std::max(
        tail.after, std::min(node.last_live, now - node.unknown_for.count()) - margin.count());
  gaps.push_back(std::move(tail));
  return {};
}

Result<void> MissingReadingsWatch::add_lost(const NodeStatus& node, UtcMicros now,
                                            std::vector<Gap>& gaps) {
  for (const LogStatus& log : node.logs) {
    for (const Interval& entries : log.gone.intervals()) {
      DUNLIN_ASSIGN(Gap gap, gap_of(log.log, entries, now));
      DUNLIN_ASSIGN(storage::Statement segments, select(kSelectControlSegments));
      DUNLIN_TRY(end_at_seal(segments, log, gap));
      gap.kind = Gap::Kind::lost;
      gap.before = std::min(gap.before, now);
      gaps.push_back(std::move(gap));
    }
    if (log.lost_readings == 0) continue;
    Losses& losses = losses_[log.log];
    if (losses.entries != log.lost_entries || losses.readings != log.lost_readings) {
      DUNLIN_ASSIGN(std::vector<LostRange> ranges, read_lost(log.log, losses.declared));
      losses = {log.lost_entries, log.lost_readings, std::move(ranges), losses.declared};
    }
    series::MovedEntries moved;
    for (const LostRange& range : losses.ranges) {
      DUNLIN_ASSIGN(Gap gap, gap_of(log.log, {range.first, range.last}, now));
      DUNLIN_TRY(moved.read(*db_, log.log, range.first));
      // Moved entries are out of order, so only a reading from after the move bounds the loss.
      if (moved.last() > 0 && range.first <= moved.last() + 1) {
        static const std::string later =
            times_of_segment("first > ?2 AND readings > 0 ORDER BY first");
        DUNLIN_ASSIGN(storage::Statement ids, select(kSelectLogRow));
        DUNLIN_ASSIGN(const std::int64_t id, first_integer(ids.with(log.log), 0, -1));
        DUNLIN_ASSIGN(storage::Statement next, select(later));
        DUNLIN_ASSIGN(const UtcMicros resumed,
                      first_integer(next.with(id, std::max(range.last, moved.last())), 0, now));
        gap.after = MissingReadings::kEver;
        gap.before = std::max(resumed, static_cast<UtcMicros>(moved.moved_at().millis()) * 1000);
      }
      gap.kind = Gap::Kind::lost;
      gap.readings = range.readings;
      // Without a later reading, the loss ends with its declaration, if that has a credible time.
      const bool dated = gap.after != MissingReadings::kEver && losses.declared > gap.after;
      if (gap.before == MissingReadings::kOpen)
        gap.before = dated ? std::min(losses.declared + kDatedAhead.count(), now) : now;
      gaps.push_back(std::move(gap));
    }
  }
  return {};
}

Result<void> MissingReadingsWatch::add_cut(const NodeStatus& node, UtcMicros now,
                                           std::vector<Gap>& gaps) {
  bool whole_log = false;
  for (const LogStatus& log : node.logs) {
    for (const Interval& entries : log.cut.intervals()) {
      Result<Gap> gap = log.held_entries == 0 ? Gap() : gap_of(log.log, entries, now);
      if (!gap.ok()) return gap.error();
      gap->kind = Gap::Kind::cut;
      if (gap->before != MissingReadings::kOpen) {
        gaps.push_back(*std::move(gap));
      } else {
        whole_log = true;
      }
    }
  }
  if (!whole_log) return {};
  // Nothing follows the cut in that log. But the oldest readings go first, so the cut ends before
  // the node's other logs begin. Without any, it ends when the node was last seen.
  Gap gap{.kind = Gap::Kind::cut, .node = {}, .name = {}};
  for (const LogStatus& log : node.logs) {
    if (is_kept_whole(log.log.track) || log.held_entries == 0) continue;
    DUNLIN_ASSIGN(const Gap start, gap_of(log.log, {0, 0}, now));
    gap.before = std::min(gap.before, start.before);
  }
  gap.any_stream = gap.before == MissingReadings::kOpen;
  if (gap.any_stream) gap.before = at_most(node.last_seen, now);
  gaps.push_back(std::move(gap));
  return {};
}

// Returns the ranges that a log's author has declared lost, without the entries that we have.
Result<std::vector<LostRange>> MissingReadingsWatch::read_lost(const LogId& log,
                                                               UtcMicros& declared) {
  DUNLIN_ASSIGN(storage::Statement states,
                select("SELECT state, id FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3"));
  DUNLIN_ASSIGN(const bool stored, states.with(log).step());
  if (!stored) return std::vector<LostRange>();
  DUNLIN_ASSIGN(const LogState state, decode_log_state(log, states.blob(0)));
  const std::int64_t id = states.integer(1);
  states.reset();
  IntervalSet arrived = state.held();
  arrived.insert(state.released());

  // A cumulative record repeats the earlier ones, and a later epoch may report on this one.
  DUNLIN_ASSIGN(storage::Statement segments, select(kSelectControlSegments));
  std::vector<LostRange> ranges;
  std::uint64_t most = 0;
  IntervalSet increments;
  segments.with(ByteView(log.node.bytes));
  DUNLIN_FOR_EACH_ROW(segments) {
    DUNLIN_ASSIGN(const std::vector<Entry> entries, storage::entries_of(segments.blob(0)));
    for (const Entry& entry : entries) {
      for (const Op& op : entry.ops) {
        const auto* lost = std::get_if<Lost>(&op);
        if (lost == nullptr || lost->epoch != log.epoch || lost->track != log.track) continue;
        declared = std::max(declared, static_cast<UtcMicros>(entry.hlc.millis()) * 1000);
        if (is_incremental_loss(lost->ranges)) {
          increments.insert(Interval{lost->ranges[0].first, lost->ranges[0].last});
          continue;
        }
        std::uint64_t covered = 0;
        for (const LostRange& range : lost->ranges) covered += range.last - range.first + 1;
        if (covered > most) ranges = lost->ranges;
        most = std::max(most, covered);
      }
    }
  }
  // The author also declares entries lost that have arrived, but were not acknowledged yet.
  DUNLIN_ASSIGN(storage::Statement arrived_readings, select(R"sql(
SELECT total(1.0 * readings * (min(last, ?3) - max(first, ?2) + 1) / (last - first + 1)) FROM log_spans
WHERE log = ?1 AND first <= ?3 AND last >= ?2)sql"));
  std::vector<LostRange> absent;
  for (const LostRange& range : ranges) {
    increments.erase(Interval{range.first, range.last});
    const IntervalSet rest = arrived.complement({range.first, range.last});
    if (rest.empty() || range.readings == 0) continue;
    DUNLIN_ASSIGN(const std::int64_t held,
                  first_integer(arrived_readings.with(id, range.first, range.last), 0, 0));
    const std::uint64_t fewer = std::min(static_cast<std::uint64_t>(held), range.readings - 1);
    absent.push_back({*rest.first(), *rest.last(), {}, {}, range.readings - fewer});
  }
  increments.erase(arrived);
  for (const Interval& each : increments.intervals())
    absent.push_back({each.first, each.last, {}, {}, each.size()});
  return absent;
}

Result<MissingReadings::Gap> MissingReadingsWatch::gap_of(const LogId& log, Interval entries,
                                                          UtcMicros written) {
  static const std::string earlier = times_of_segment("first < ?2 ORDER BY first DESC"),
                           later = times_of_segment("first > ?2 ORDER BY first");
  DUNLIN_ASSIGN(storage::Statement ids, select(kSelectLogRow));
  DUNLIN_ASSIGN(const std::int64_t id, first_integer(ids.with(log), 0, -1));
  Gap gap;
  DUNLIN_ASSIGN(storage::Statement before, select(earlier));
  DUNLIN_ASSIGN(gap.after, first_integer(before.with(id, entries.first), 1, gap.after));
  DUNLIN_ASSIGN(storage::Statement after, select(later));
  DUNLIN_ASSIGN(gap.before, first_integer(after.with(id, entries.last), 0, gap.before));
  // The entries are not in the order of time, as in an import, so their neighbours tell nothing.
  if (gap.after > gap.before) return Gap();
  // Nor does a forecast tell when the gap began. The newest time that is no forecast does.
  if (const UtcMicros latest = written + kDatedAhead.count(); gap.after > latest) {
    static const std::string past =
        "SELECT max(iif(time_max <= ?5, time_max, time_min)) FROM (SELECT time_min, time_max FROM "
        "segments"
        " WHERE log = (SELECT id FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3)"
        " AND first < ?4 ORDER BY first DESC LIMIT 100) WHERE time_min <= min(time_max, ?5)";
    DUNLIN_ASSIGN(storage::Statement rows, select(past));
    DUNLIN_ASSIGN(gap.after,
                  first_integer(rows.with(log, entries.first, latest), 0, MissingReadings::kEver));
  }
  return gap;
}

Result<storage::Statement> MissingReadingsWatch::select(std::string_view sql) {
  if (!db_) {
    DUNLIN_ASSIGN(db_, storage::open_log_file(path_));
  }
  return db_->cached(sql);
}

}  // namespace dunlin::node
