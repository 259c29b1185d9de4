#include "gateway/retention/usage.h"

#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"
#include "common/core/log/tags.h"
#include "common/series/catalog.h"
#include "common/series/corrections/resolver.h"
#include "common/storage/history/history.h"
#include "common/storage/row_values.h"
#include "gateway/retention/rollup_builder.h"

namespace dunlin::gateway::retention {

namespace {

using storage::ChunkInfo;

// Rolls up a sample of the chunks, to learn how much smaller they get.
class RollupTrial {
 public:
  RollupTrial(storage::Connection& db, const series::Catalog& catalog) {
    snapshot_.db = &db;
    snapshot_.catalog = &catalog;
    snapshot_.expired = [] { return false; };
  }

  // Estimates the size of a chunk's rollups, as a fraction of the chunk's size. Samples every 16th
  // chunk of a series. After two seconds, it samples only the first chunk of each new stream.
  double share_of(const storage::SeriesInfo& series, const ChunkInfo& chunk) {
    constexpr int kStep = 16;
    if (std::exchange(series_, series.id) != series.id) chunks_ = 0;
    const auto [known, fresh] = shares_.try_emplace(series.key.stream, 1);
    if (fresh || (chunks_ % kStep == 0 && steady_now() < deadline_)) {
      if (const Result<double> tried = try_chunk(series, chunk); tried.ok()) known->second = *tried;
    }
    chunks_ += 1;
    return known->second;
  }

 private:
  Result<double> try_chunk(const storage::SeriesInfo& series, const ChunkInfo& info) {
    const auto [log, shape] = snapshot_.catalog->find(series.key.node, series.key.stream);
    if (log == nullptr) return 1.0;
    if (!resolver_) resolver_.emplace(snapshot_, series::WantedFields(), false);
    DUNLIN_ASSIGN(const series::StoredSeries stored, resolver_->series(series, *log, *shape));
    const std::optional<series::Chunk> chunk = resolver_->chunk(stored, info);
    if (!chunk) return 1.0;
    DUNLIN_ASSIGN(const auto record, storage::History(*snapshot_.db).record(info));
    series::SegmentRows rows;
    DUNLIN_TRY(resolver_->read(*chunk, series::WantedFields(), rows));
    return static_cast<double>(rolled_up_bytes(rows)) / static_cast<double>(record.body.size());
  }

  series::Snapshot snapshot_;
  std::optional<series::Resolver> resolver_;
  const Instant deadline_ = steady_now() + std::chrono::seconds(2);
  std::map<std::string, double> shares_;  // the last one of each stream
  std::int64_t series_ = 0, chunks_ = 0;
};

Result<void> survey_chunks(storage::Connection& db, const series::Catalog& catalog,
                           const RetentionRules& rules, const VisitPiece& visit) {
  const storage::History history(db);
  RollupTrial trial(db, catalog);
  const auto of_series = [&](const storage::SeriesInfo& series) -> Result<void> {
    Group group{rules.shown_name(summarised_stream(series.key.stream)), {}, {}};
    if (!series.key.is_mixed()) {
      DUNLIN_ASSIGN(const Tags tags, tags_from_json(series.key.tags));
      group.database = tag_value(tags, kDatabaseTag);
    }
    const auto of_chunk = [&](const ChunkInfo& chunk) {
      group.track = chunk.log.track;
      const bool shows = chunk.state == ChunkInfo::State::visible;
      visit(group, {chunk.times, shows ? static_cast<double>(chunk.readings) : 0,
                    static_cast<double>(chunk.bytes), !chunk.has_readings(), series.key.is_mixed(),
                    [&] { return !shows         ? 0
                                 : chunk.sparse ? 1
                                                : trial.share_of(series, chunk); }});
      return Result<void>();
    };
    return history.for_each<ChunkInfo>(
        of_chunk, "SELECT record FROM history_index WHERE series = ?1", series.id);
  };
  return history.for_each<storage::SeriesInfo>(of_series, "SELECT record FROM history_series");
}

void survey_samples(const series::Catalog::Log& log, const Samples& samples, double bytes_each,
                    const RetentionRules& rules, const VisitPiece& visit) {
  const auto found = log.definitions->find(samples.stream);
  if (found == log.definitions->end()) return;
  const series::Catalog::Shape& shape = *found->second;
  const Rows& rows = samples.rows;
  const bool timed = log.boots->offset(samples.boot).has_value();
  const UtcMicros started = log.boots->offset(samples.boot).value_or(0);
  const auto tag = static_cast<std::size_t>(shape.database_tag);
  Group group{rules.shown_name(summarised_stream(shape.stream->name)), "", log.log.track};
  for (std::size_t row = 0; row < rows.size(); ++row) {
    if (shape.has_points() && tag < rows.fields()) {
      const Cell& cell = rows.cell(row, tag);
      group.database = cell.kind == Cell::Kind::text ? rows.text(cell) : "";
    }
    const UtcMicros time = saturating_add(started, rows.time(row));
    visit(group, {timed ? TimeSpan{time, time} : TimeSpan(), 1, bytes_each});
  }
}

Result<bool> survey_head(storage::Connection& db, const series::Catalog& catalog,
                         const RetentionRules& rules, Instant deadline, const VisitPiece& visit) {
  DUNLIN_ASSIGN(auto select, db.prepare("SELECT first, last, readings, body FROM segments"
                                        " WHERE log = ?1 AND compacted = 0 AND readings > 0"));
  for (const series::Catalog::Log& log : catalog.logs()) {
    select.with(log.id);
    DUNLIN_FOR_EACH_ROW(select) {
      if (steady_now() > deadline) return false;
      series::FollowedSegment segment;
      segment.interval = {storage::loaded(select.integer(0)), storage::loaded(select.integer(1))};
      segment.fresh.insert(segment.interval);
      segment.body = select.blob(3);
      const double bytes_each =
          static_cast<double>(segment.body.size()) / static_cast<double>(select.integer(2));
      DUNLIN_ASSIGN(const std::vector<Entry> entries, segment.entries());
      for (const Entry& entry : entries) {
        for (const Op& op : entry.ops) {
          if (const auto* const samples = std::get_if<Samples>(&op))
            survey_samples(log, *samples, bytes_each, rules, visit);
        }
      }
    }
  }
  return true;
}

}  // namespace

double Piece::share_older(Duration age, UtcMicros now) const {
  if (age == Duration() || times.empty()) return 0;
  const auto first = static_cast<double>(times.first);
  return std::clamp((static_cast<double>(now - age.count()) - first) /
                        (static_cast<double>(times.last) - first + 1),
                    0.0, 1.0);
}

// Mirrors gateway/history/expire.cc. The head counts as expiring, but as freeing nothing.
Piece::Expiry Piece::expiry(const Keep& keep, UtcMicros now) const {
  const double erased = share_older(keep.hourly, now);
  const double rolled = rollup ? 0 : share_older(keep.raw, now) - erased;
  if (rolled <= 0 || (mixed && !keep.strict)) return {erased, erased * bytes};
  const double left = mixed ? 0 : rollup_share ? rollup_share() : 1;
  if (rollup_share && !keep.strict && left >= 7.0 / 8) return {erased, erased * bytes};
  return {erased + rolled, (erased + rolled * (1 - left)) * bytes};
}

Result<std::set<std::string>> stream_names(storage::Connection& db, const RetentionRules& rules) {
  DUNLIN_ASSIGN(auto select, db.prepare("SELECT DISTINCT name FROM streams"));
  std::set<std::string> names;
  DUNLIN_FOR_EACH_ROW(select) {
    names.insert(rules.shown_name(summarised_stream(select.text(0))));
  }
  return names;
}

Result<bool> survey(const std::string& log_path, const RetentionRules& rules, Duration head_time,
                    const VisitPiece& visit) {
  DUNLIN_ASSIGN(series::Follower follower, series::Follower::open(log_path));
  DUNLIN_TRY(follower.poll());
  DUNLIN_ASSIGN(const auto catalog, follower.catalog());
  storage::Connection& db = follower.db();
  // One snapshot, so that compaction cannot move readings past the survey.
  DUNLIN_TRY(db.execute("BEGIN"));
  DUNLIN_ASSIGN(std::set<std::string> unseen, stream_names(db, rules));
  const VisitPiece noting = [&](const Group& group, const Piece& piece) {
    unseen.erase(group.stream);
    visit(group, piece);
  };
  DUNLIN_TRY(survey_chunks(db, *catalog, rules, noting));
  DUNLIN_ASSIGN(const bool whole,
                survey_head(db, *catalog, rules, steady_now() + head_time, noting));
  for (const std::string& stream : unseen) visit({stream, std::nullopt, kSamplesTrack}, {});
  return whole;
}

}  // namespace dunlin::gateway::retention
