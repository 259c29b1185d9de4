// Reads the file summaries.db, in which version 0.1 kept the totals of each log, field and hour.
#include <algorithm>

#include "common/codec/log_state_codec.h"
#include "common/storage/row_values.h"
#include "gateway/blocks/block_writer.h"

namespace dunlin::gateway::blocks {

namespace {

using query::DayTotals;
using query::Totals;
using storage::Statement;

constexpr std::int64_t kImportedDaysPerBlock = 32;

// The totals of the readings that are still stored, by stream, field and day.
using StoredDays = std::map<std::tuple<std::string, std::string, std::int64_t>, DayTotals>;

Result<StoredDays> stored_days(Job& job, query::Follower& follower,
                               const query::FollowedLog& followed, const IntervalSet& summarised) {
  StoredDays days;
  query::SegmentRows rows;
  for (IntervalSet seen = summarised.complement({1, kSeqMax});;) {
    DUNLIN_ASSIGN(const auto segment, follower.next(followed, seen));
    if (!segment) return days;
    seen.insert(segment->fresh);
    DUNLIN_TRY(
        rows.decode(segment->body, job.log, segment->interval.first, segment->interval.last, {}));
    for (const query::SegmentRows::Part& part : rows.parts()) {
      const query::Catalog::Shape& shape = *part.columns->shape;
      for (std::size_t i = 0; i < std::min(part.columns->fields.size(), shape.fields.size()); ++i) {
        for (std::size_t row = part.begin; row < part.end && segment->fresh.contains(part.seq);
             ++row) {
          const std::optional<UtcMicros> time = part.time(row);
          if (!time) continue;
          const std::int64_t day = query::day_of(*time);
          const auto hour = (*time % query::kDayMicros + query::kDayMicros) % query::kDayMicros /
                            query::kHourMicros;
          days[{shape.stream->name, shape.fields[i].name, day}][static_cast<std::size_t>(hour)].add(
              part.columns->fields[i], shape.fields[i], row, row + 1);
        }
      }
    }
  }
}

// Leaves in `hour` what the stored readings do not explain. The minimum and maximum stay, because
// those of the whole hour remain right that way.
void subtract(Totals& hour, const Totals& stored) {
  if (stored.count >= hour.count) {
    hour = {};
    return;
  }
  hour.count -= stored.count;
  hour.numbers -= std::min(hour.numbers, stored.numbers);
  const std::uint8_t decimals = stored.sum.decimals();
  const std::optional<std::int64_t> exact = stored.sum.mantissa(decimals);
  if (exact && *exact != std::numeric_limits<std::int64_t>::min()) {
    hour.sum.add(-*exact, decimals);
  } else {
    hour.sum.add(-stored.sum.value());
  }
}

// Returns the chunk for a row of the old table, with `series` unset. It has no readings if the
// stored readings explain the whole day.
Result<NewChunk> chunk_of(Job& job, const Statement& row, const StoredDays& stored) {
  const std::int64_t day = row.integer(2);
  Result<DayTotals> totals = query::decode_day(row.blob(3));
  if (!totals.ok()) return storage::as_corrupt(totals.error());
  const auto known = stored.find({std::string(row.text(0)), std::string(row.text(1)), day});
  NewChunk chunk{.time_min = day * query::kDayMicros,
                 .time_max = (day + 1) * query::kDayMicros - 1};
  for (const auto& [id, shape] : *job.log.definitions) {
    const auto field = std::ranges::find(shape->fields, row.text(1), &Field::name);
    if (shape->stream->name != row.text(0) || field == shape->fields.end() ||
        field->type == FieldType::tag)
      continue;
    for (std::size_t hour = 0; hour < totals->size(); ++hour) {
      if (known != stored.end()) subtract((*totals)[hour], known->second[hour]);
      chunk.readings += (*totals)[hour].count;
    }
    chunk.definition = id;
    chunk.hours = query::encode_hours(static_cast<std::size_t>(field - shape->fields.begin()), day,
                                      query::encode_day(*totals));
    break;
  }
  return chunk;
}

// Writes some days as a block that stands for the first deleted entry of the log.
Result<void> write_days(Job& job, std::vector<NewChunk>& days, Seq entry) {
  if (days.empty()) return {};
  DUNLIN_ASSIGN(Statement exists, job.db.prepare("SELECT 1 FROM log_blocks WHERE log = ?1 AND"
                                                 " state < 3 AND arrived = 0 AND time_max >= ?2",
                                                 job.log.id, days.front().time_min));
  DUNLIN_ASSIGN(const bool imported, exists.step());
  exists.reset();
  std::vector<NewChunk> chunks = std::exchange(days, {});
  if (imported) return {};
  DUNLIN_ASSIGN(SeriesFinder finder, SeriesFinder::open(job));
  std::deque<IndexedSeries> all;
  for (NewChunk& chunk : chunks) {
    const std::string& stream = job.log.definitions->at(chunk.definition)->stream->name;
    auto series = std::ranges::find(all, stream, &IndexedSeries::stream);
    if (series == all.end()) {
      DUNLIN_ASSIGN(const std::optional<IndexedSeries> found, finder.find(stream, "{}"));
      series = all.insert(all.end(), found ? *found : finder.make(stream, "{}"));
    }
    series->last = std::max(series->last, entry);
    series->time_max = std::max(series->time_max, chunk.time_max);
    chunk.series = series->id;
    chunk.last = entry;
  }
  DUNLIN_TRY(write_series(job, all));
  std::ranges::stable_sort(chunks, {}, &NewChunk::series);
  BlockWriter writer(job);
  for (NewChunk& chunk : chunks) DUNLIN_TRY(writer.add(std::move(chunk)));
  return writer.publish(storage::BlockState::summary, {.entries = {entry, entry}},
                        [](storage::Connection&) -> Result<std::int64_t> { return 0; });
}

}  // namespace

Result<void> import_summaries(Job& job, storage::Connection& old, query::Follower& follower,
                              const query::FollowedLog& followed) {
  if (followed.released.empty()) return {};
  DUNLIN_ASSIGN(Statement log, old.prepare("SELECT id, taken FROM logs WHERE node = ?1"
                                           " AND epoch = ?2 AND track = ?3 AND rollbacks = ?4",
                                           followed.log, followed.rollbacks.times));
  DUNLIN_ASSIGN(const bool found, log.step());
  if (!found) return {};
  CborReader reader(log.blob(1));
  const Result<IntervalSet> summarised = decode_intervals(reader);
  if (!summarised.ok()) return storage::as_corrupt(summarised.error());
  DUNLIN_ASSIGN(const StoredDays stored, stored_days(job, follower, followed, *summarised));
  DUNLIN_ASSIGN(Statement select,
                old.prepare("SELECT f.stream, f.name, d.day, d.hours FROM days d JOIN fields f"
                            " ON f.id = d.field WHERE d.log = ?1 AND d.last <= ?2"
                            " AND abs(d.day) < 100000000 ORDER BY d.day",
                            log.integer(0), followed.last));
  std::vector<NewChunk> days;
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(NewChunk chunk, chunk_of(job, select, stored));
    if (!days.empty() && query::day_of(chunk.time_min) >=
                             query::day_of(days.front().time_min) + kImportedDaysPerBlock)
      DUNLIN_TRY(write_days(job, days, *followed.released.first()));
    if (chunk.readings > 0) days.push_back(std::move(chunk));
  }
  return write_days(job, days, *followed.released.first());
}

}  // namespace dunlin::gateway::blocks
