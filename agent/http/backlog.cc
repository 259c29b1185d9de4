#include "agent/http/backlog.h"

#include <algorithm>
#include <cmath>

#include "common/base/problems/problem_table.h"
#include "common/core/codec/log_state_codec.h"
#include "common/node/size_reserve.h"
#include "common/storage/sqlite.h"

namespace dunlin::agent {

namespace {

// The rate is that of the last day. It needs ten minutes, or a twentieth of the time it forecasts.
constexpr double kRateSeconds = 86'400, kRateSecondsMin = 600, kForecastRatioMax = 20;
constexpr std::uint64_t kMergedEntriesMin = 32;
// Header and signature are less than a tenth of such a segment.
constexpr std::uint64_t kSettledBytesMin = 2048;

// The segments of some logs that gateways have not acknowledged.
struct WaitingSegments {
  double readings = 0, bytes = 0;
  double acked_bytes = 0;  // the agent deletes those first
  bool has_dropped = false;
};

Result<void> count_waiting(storage::Connection& db, const NodeId& self, Track track,
                           WaitingSegments& waiting) {
  DUNLIN_ASSIGN(storage::Statement logs,
                db.prepare("SELECT id, epoch, bytes, state FROM logs WHERE node = ? AND track = ?",
                           ByteView(self.bytes), track.value));
  DUNLIN_ASSIGN(storage::Statement segments,
                db.prepare("SELECT first, last, readings, length(body) FROM segments"
                           " WHERE log = ? AND last > ?"));
  DUNLIN_FOR_EACH_ROW(logs) {
    const LogId log{self, Epoch{static_cast<std::uint64_t>(logs.integer(1))}, track};
    DUNLIN_ASSIGN(const LogState state, decode_log_state(log, logs.blob(3)));
    const std::optional<Seq> lost = state.lost().last();
    waiting.has_dropped = waiting.has_dropped || (lost && !state.acked().contains(*lost));
    waiting.acked_bytes += static_cast<double>(logs.integer(2));
    segments.with(logs.integer(0), state.acked().prefix());
    DUNLIN_FOR_EACH_ROW(segments) {
      const Interval entries{static_cast<Seq>(segments.integer(0)),
                             static_cast<Seq>(segments.integer(1))};
      const auto unacked = static_cast<double>(state.acked().complement(entries).count());
      if (unacked == 0) continue;
      waiting.readings +=
          static_cast<double>(segments.integer(2)) * unacked / static_cast<double>(entries.size());
      waiting.bytes += static_cast<double>(segments.integer(3));
      waiting.acked_bytes -= static_cast<double>(segments.integer(3));
    }
  }
  return {};
}

Result<FillRate> read_rate(storage::Connection& db, const NodeId& self, Track track) {
  // A board without a clock has provisional times, which count from its boot.
  DUNLIN_ASSIGN(storage::Statement segments, db.prepare(R"sql(
SELECT first, last, length(body), readings, ifnull(low, time_min), ifnull(high, time_max),
  ifnull(boot + 1, 0)
FROM segments s LEFT JOIN boot_spans ON segment = s.id AND time_max < time_min
  AND boot = (SELECT max(boot) FROM boot_spans WHERE segment = s.id)
WHERE log = ? AND readings > 0 ORDER BY first DESC)sql"));
  DUNLIN_ASSIGN(storage::Statement logs,
                db.prepare("SELECT id FROM logs WHERE node = ? AND track = ? ORDER BY id DESC",
                           ByteView(self.bytes), track.value));
  FillRate rate;
  const auto number = [&](int column) {
    return static_cast<std::uint64_t>(segments.integer(column));
  };
  DUNLIN_FOR_EACH_ROW(logs) {
    segments.with(logs.integer(0));
    DUNLIN_FOR_EACH_ROW(segments) {
      rate.add(
          {0, number(0), number(1), number(2), number(3), segments.integer(4), segments.integer(5)},
          segments.integer(6));
      if (!rate.needs_more()) return rate;
    }
  }
  return rate;
}

// Returns by how many bytes the database can grow before the agent drops anything that waits.
Result<double> room_to_grow(storage::Connection& db, const node::DiskState& disk,
                            const LogDatabaseOptions& options) {
  DUNLIN_ASSIGN(const std::int64_t spare,
                db.query_integer("SELECT freelist_count * page_size"
                                 " FROM pragma_freelist_count, pragma_page_size"));
  const double on_disk =
      static_cast<double>(spare) +
      std::max(static_cast<double>(disk.disk_free) - static_cast<double>(options.disk_free_min) / 4,
               0.0);
  if (disk.bytes_max == 0) return on_disk;
  const std::uint64_t taken = disk.database_bytes + node::unseen_bytes(options.size_limit());
  return std::min(on_disk, static_cast<double>(disk.bytes_max) - static_cast<double>(taken));
}

std::string whole_text(double number) {
  return std::to_string(static_cast<std::int64_t>(std::clamp(number, 0.0, 1e18)));
}

Result<std::string> backlog_json(const feature::Context& context, const node::NodeReport& report) {
  const LogDatabaseOptions& options = context.config().database;
  DUNLIN_ASSIGN(auto db, storage::Connection::open(context.log_path(), SQLITE_OPEN_READONLY));
  DUNLIN_TRY(db.execute("PRAGMA cache_size = -32; BEGIN"));
  DUNLIN_ASSIGN(double room, room_to_grow(db, report.disk, options));
  WaitingSegments all, withheld;
  DUNLIN_TRY(count_waiting(db, report.self, kWithheldTrack, withheld));
  room += withheld.bytes + withheld.acked_bytes;  // they have summaries, so they go first
  double rate = 0, seconds = HUGE_VAL, most_readings = 0;
  bool is_known = false;
  for (const TrackOptions& track : options.tracks) {
    const Track id = replication::track_of(track.name);
    const WaitingSegments before = all;
    DUNLIN_TRY(count_waiting(db, report.self, id, all));
    DUNLIN_ASSIGN(const FillRate fill, read_rate(db, report.self, id));
    const double own_room = track.bytes_max == 0
                                ? HUGE_VAL
                                : static_cast<double>(track.bytes_max) - (all.bytes - before.bytes);
    const std::optional<double> own_rate =
        fill.bytes_per_second(std::min(own_room, room + all.acked_bytes));
    // The busiest track decides whether the rate is known.
    const double readings = all.readings - before.readings;
    if (readings > most_readings || (readings == most_readings && own_rate))
      is_known = own_rate.has_value();
    most_readings = std::max(most_readings, readings);
    if (!own_rate) continue;
    rate += *own_rate;
    seconds = std::min(seconds, own_room / *own_rate);
  }
  room += all.acked_bytes;
  if (is_known) seconds = std::min(seconds, room / rate);
  // Each deletion frees some room, which must not look like a reprieve.
  const bool is_full = room <= 0 || !report.disk.writable ||
                       (all.has_dropped && std::min(room, seconds * rate) < all.bytes / 4);
  return "{\"readings\":" + whole_text(all.readings + 0.5) + ",\"bytes\":" + whole_text(all.bytes) +
         ",\"room_bytes\":" + whole_text(is_full ? 0 : room) + ",\"room_seconds\":" +
         (is_full    ? "0"
          : is_known ? whole_text(seconds)
                     : "null") +
         "}";
}

}  // namespace

void FillRate::add(const storage::StoredSpan& segment, std::int64_t clock) {
  if (segment.time_max < segment.time_min) return;
  const bool follows = std::exchange(clock_, clock) == clock;
  const UtcMicros end = follows ? next_time_.value_or(segment.time_max) : segment.time_max;
  const double seconds = (static_cast<double>(end) - static_cast<double>(segment.time_min)) / 1e6;
  // Without a successor, the pause after the last reading is unknown.
  const bool is_last = !follows || !next_time_;
  const Stretch stretch{std::max(seconds, 0.0),
                        static_cast<double>(segment.readings) - (is_last ? 1 : 0)};
  next_time_ = segment.time_min;
  if (stretch.seconds > 0 || !is_last)
    all_ = {all_.seconds + stretch.seconds, all_.readings + stretch.readings};
  if (stretch.seconds > longest_.seconds) longest_ = stretch;
  if (segment.entries() > largest_.entries()) largest_ = segment;
  if (segment.bytes < kSettledBytesMin) return;
  settled_bytes_ += static_cast<double>(segment.bytes);
  settled_readings_ += static_cast<double>(segment.readings);
}

bool FillRate::needs_more() const {
  return all_.seconds - longest_.seconds < kRateSeconds || settled_readings_ == 0;
}

std::optional<double> FillRate::bytes_per_second(double room) const {
  if (settled_readings_ == 0 && largest_.entries() < kMergedEntriesMin) return std::nullopt;
  const double each = settled_readings_ > 0 ? settled_bytes_ / settled_readings_
                                            : static_cast<double>(largest_.bytes) /
                                                  static_cast<double>(largest_.readings);
  // A stretch with few readings for its length has a time in which the device was off.
  const Stretch rest{all_.seconds - longest_.seconds, all_.readings - longest_.readings};
  const bool was_off = longest_.seconds > rest.seconds &&
                       2 * longest_.readings * rest.seconds < rest.readings * longest_.seconds;
  const Stretch used = was_off ? rest : all_;
  if (used.seconds <= 0 || used.readings <= 0) return std::nullopt;
  const double rate = each * used.readings / used.seconds;
  if (used.seconds < std::min(kRateSecondsMin, room / rate / kForecastRatioMax))
    return std::nullopt;
  return rate;
}

void add_backlog(feature::Context& context, feature::Status& status) {
  const node::NodeReport report = context.node().report();
  const bool has_gateway = std::ranges::any_of(report.nodes, [](const auto& node) {
    return node.role == Role::gateway && node.state == replication::PeerState::up;
  });
  if (!report.broker.configured || report.disk.database_bytes == 0 ||
      (report.broker.connected && has_gateway))
    return;
  if (const Result<std::string> json = backlog_json(context, report); json.ok()) {
    status.members["backlog"] = *json;
  } else {
    status.problems.push_back(make_problem(
        "storage_failed", "Dunlin cannot count the readings that wait: " + json.error().context));
  }
}

}  // namespace dunlin::agent
