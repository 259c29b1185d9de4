// Makes, merges and corrects the records of rollups.
#include "common/series/rollups/rolled_points.h"
#include "common/series/rollups/summary_head.h"
#include "gateway/history/job.h"
#include "gateway/retention/rollup_builder.h"

namespace dunlin::gateway::history {

namespace {

using series::RolledHours;
using series::RolledPoints;
using series::RollupBody;

// A revocation or a fork among the entries of a record loses all of it. So only tiny records reach
// across these periods.
using Period = std::pair<std::int64_t, std::int64_t>;
Period period_of(UtcMicros time) {
  return {window_of(time), series::day_of(time) >> 5};
}

// A decoded record.
struct Rollups {
  ChunkRecord record;  // its body does not count
  Tags tags = {};      // as the followed corrections leave them
  RollupBody::Followed followed = {};
  RolledHours hours = {};
  RolledPoints points = {};

  static Result<Rollups> decode(ChunkRecord from) {
    DUNLIN_ASSIGN(RolledPoints rolled, RolledPoints::of_record(from));
    DUNLIN_ASSIGN(RollupBody body, RollupBody::of_record(std::exchange(from.body, {})));
    DUNLIN_ASSIGN(RolledHours all, series::decode_hours(body.series[0].hours));
    return Rollups{std::move(from), body.series[0].tags, std::move(body.followed), std::move(all),
                   std::move(rolled)};
  }

  // Its times also cover deleted and replaced readings, so that readers can warn of an undo.
  ChunkRecord encode() const {
    ChunkRecord out = record;
    out.rollup = true;
    out.times = {};
    out.readings = 0;
    for (const auto& [start, hour] : hours) {
      const UtcMicros any = std::max(start, record.times.first);
      out.times.extend(hour.fields.empty() ? TimeSpan{any, any} : hour.times());
      out.readings += hour.readings;
    }
    RollupBody body{followed, {{tags, series::encode_hours(hours)}}};
    for (auto& [id, changed] : body.followed)
      out.times.extend(changed = changed.intersection(record.times));
    out.times.extend(points.merged.intersection(record.times));
    out.body = body.encode();
    points.append_to(out);
    return out;
  }

  // Takes out the hours before the one that begins at `start`.
  Rollups take_before(UtcMicros start) {
    Rollups early{record, tags, followed, {}, points};
    early.record.times.last = start - 1;
    record.times.first = std::max(record.times.first, start);
    while (!hours.empty() && hours.begin()->first < start)
      early.hours.insert(hours.extract(hours.begin()));
    return early;
  }
};

// Appends as many records as the limits demand. An hour is never split.
void append_records(Rollups all, std::vector<ChunkRecord>& out) {
  constexpr std::size_t kRollupsMax = 8192;  // bounds the memory of readers
  std::size_t count = 0;
  for (const auto& [start, hour] : all.hours) {
    for (const auto& [field, rollups] : hour.fields) count += rollups.size();
  }
  if (all.hours.size() < 2 || count <= kRollupsMax) {
    ChunkRecord record = all.encode();
    if (record.times.empty()) return;
    if (all.hours.size() < 2 || storage::encode_record(record).size() <= kChunkBytesMax)
      return out.push_back(std::move(record));
  }
  append_records(all.take_before(std::next(all.hours.begin(), std::ssize(all.hours) / 2)->first),
                 out);
  append_records(std::move(all), out);
}

// Returns nothing for a damaged record, which then becomes a gap.
Result<std::optional<Rollups>> read_rollups(Job& job, const SeriesInfo& series,
                                            const ChunkInfo& chunk) {
  DUNLIN_ASSIGN(std::optional<ChunkRecord> record, job.read(series, chunk));
  if (!record) return {std::nullopt};
  if (Result<Rollups> decoded = Rollups::decode(*std::move(record)); decoded.ok())
    return std::optional(*std::move(decoded));
  job.remove(chunk);
  job.add(Gap{.series = series.key,
              .times = chunk.times,
              .reason = Gap::Reason::damaged,
              .readings = chunk.readings});
  return {std::nullopt};
}

// Returns the steps that may select some rollups and are not a part of them. `like` is any chunk of
// their series, log and schema.
Result<std::vector<const Catalog::Step*>> open_steps(Job& job, series::Chunk like,
                                                     const Rollups& rollups) {
  like.info = {rollups.record};
  return rollups.points.steps(job.resolver().corrector(), job.catalog, like, rollups.followed);
}

// ---- from readings ----

struct PointWrite {
  std::pair<UtcMicros, std::int64_t> time;  // with the nanoseconds
  const series::Chunk* chunk;
  Seq seq;
};

// Returns the corrections without which the points of two chunks may be of different series.
std::vector<const series::Correction*> joins_of(const series::Chunk& a, const series::Chunk& b) {
  std::vector<const series::Correction*> joins;
  if (!a.series.corrections || !b.series.corrections) return joins;
  std::array names{a.shape->written, b.shape->written};
  for (const series::Correction* const each : a.shape->stream->corrections) {
    if (each->action != series::Correction::Action::rename_stream || names[0] == names[1]) continue;
    for (std::string& name : names) {
      if (!std::ranges::binary_search(each->streams, name)) continue;
      name = each->new_name;
      joins.push_back(each);
    }
  }
  if (a.series.corrections->tags == b.series.corrections->tags) return joins;
  for (const series::Chunk* const chunk : {&a, &b}) {
    for (const std::size_t i : chunk->series.corrections->steps) {
      const series::Correction* const each = chunk->shape->steps[i].correction;
      if (each->sets_tags() || !tag_value(chunk->series.corrections->tags, each->old_name).empty())
        joins.push_back(each);
    }
  }
  return joins;
}

// Returns the writes of points in some chunks, also the hidden ones, in the order of their times.
std::vector<PointWrite> point_writes(const std::deque<ResolvedChunk>& chunks) {
  std::vector<PointWrite> writes;
  for (const ResolvedChunk& each : chunks) {
    const Catalog::Log& log = *each.chunk.log;
    if (!each.chunk.shape->has_points() || each.record.entries.first > log.last) continue;
    const series::SegmentRows::Columns& columns = each.rows.chunk();
    const UtcMicros started = each.record.times.first - columns.times[0];
    for (std::size_t row = 0; row < columns.rows; ++row) {
      const auto seq = static_cast<Seq>(columns.entries[row]);
      if (columns.is_point(row) && seq <= log.last)
        writes.push_back({{started + columns.times[row], columns.nanos(row)}, &each.chunk, seq});
    }
  }
  std::ranges::sort(writes, {}, &PointWrite::time);
  return writes;
}

// Rolls up the readings of one period.
class PeriodRoller {
 public:
  void add(const ResolvedChunk& source, const series::SegmentRows::Part& part, std::size_t row,
           std::uint64_t series, std::span<const PointWrite> writes) {
    const UtcMicros time = *part.time(row);
    const auto nanos = static_cast<std::uint16_t>(part.columns->nanos(row));
    const series::Provenance from{source.chunk.log, part.seq_at(row), 0, nanos};
    const std::size_t owner = owner_of(source, series, row, {time, time}, {from.seq, from.seq});
    owners_[owner].rollups.hours[series::start_of_hour(time)].readings += 1;
    readings_[series].push_back({time, from, part.columns, row, owner});
    const std::pair<UtcMicros, std::int64_t> at(time, nanos);
    const std::span same(std::ranges::lower_bound(writes, at, {}, &PointWrite::time),
                         std::ranges::upper_bound(writes, at, {}, &PointWrite::time));
    if (same.size() > 1) owners_[owner].remember(same);
  }
  // Remembers the writes of a point, although `source` may add nothing to the rollups.
  void add_hidden(const ResolvedChunk& source, std::uint64_t series, const PointWrite& own,
                  std::span<const PointWrite> same) {
    const UtcMicros time = own.time.first;
    const std::size_t owner = owner_of(source, series, 0, {time, time}, {own.seq, own.seq});
    owners_[owner].remember(same);
  }
  void add_shadowed(const ResolvedChunk& source, std::uint64_t series) {
    const std::size_t owner = owner_of(source, series, 0, source.shadowed, source.record.entries);
    owners_[owner].shadowed.extend(source.shadowed);
  }

  Result<void> finish(Job& job, std::vector<ChunkRecord>& out) {
    for (auto& [series, readings] : readings_) roll_up_series(readings);
    for (Owner& owner : std::exchange(owners_, {})) {
      DUNLIN_ASSIGN(const auto steps, open_steps(job, *owner.like, owner.rollups));
      for (const Catalog::Step* const step : steps) {
        owner.rollups.followed[step->correction->id] = changed_by(*step, owner);
      }
      for (const auto& [other, times] : owner.joined) {
        for (const series::Correction* const each : joins_of(*owner.like, *other)) {
          if (each->times().overlaps(times))
            owner.rollups.followed[each->id].extend(each->times().intersection(times));
        }
      }
      append_records(std::move(owner.rollups), out);
    }
    return {};
  }

 private:
  // The readings that may share a record.
  struct Owner {
    const series::Chunk* like;
    Rollups rollups;
    TimeSpan shadowed = {};
    bool patched = false;  // some cells may differ from the written ones
    std::map<const series::Chunk*, TimeSpan> joined = {};  // other series with the same points

    void remember(std::span<const PointWrite> same) {
      for (const PointWrite& each : same) {
        const TimeSpan time{each.time.first, each.time.first};
        rollups.points.add(time, each.chunk->log->log, {each.seq, each.seq});
        if (each.chunk->series.id != like->series.id) joined[each.chunk].extend(time);
      }
    }
  };
  struct Reading {
    UtcMicros time;
    series::Provenance from;
    const series::SegmentRows::Columns* columns;
    std::size_t row, owner;
  };

  std::size_t owner_of(const ResolvedChunk& source, std::uint64_t series, std::size_t row,
                       TimeSpan times, Interval entries) {
    const ChunkInfo& info = source.chunk.info;
    const auto [place, fresh] = places_.try_emplace(
        {series, info.series, source.chunk.log, info.definition, info.senders}, owners_.size());
    if (fresh) {
      const storage::ChunkMeta meta{info.log, info.definition, {}, times, entries, 0, info.senders};
      const ChunkRecord like{meta, source.record.stream, source.record.tags};
      owners_.push_back({&source.chunk, {like, source.rows.chunk().tags(row)}});
      const Catalog::Shape& shape = *source.chunk.shape;
      if (shape.has_points() && shape.stream->name != shape.written)
        owners_.back().rollups.points.stream = shape.stream->name;
    }
    Owner& owner = owners_[place->second];
    owner.patched = owner.patched || !source.chunk.resolved || info.has_patch;
    ChunkRecord& record = owner.rollups.record;
    record.times.extend(times);
    record.entries = {std::min(record.entries.first, entries.first),
                      std::max(record.entries.last, entries.last)};
    return place->second;
  }

  // Returns the times of the readings that would differ without a step.
  static TimeSpan changed_by(const Catalog::Step& step, const Owner& owner) {
    using enum series::Correction::Action;
    const series::Correction& correction = *step.correction;
    const ChunkRecord& record = owner.rollups.record;
    if (correction.purged) return {};
    if (correction.action == rename_field && step.fields.empty() && step.totals.empty()) {
      const bool of_tag = !tag_value(owner.rollups.tags, correction.new_name).empty();
      return of_tag ? record.times : TimeSpan();
    }
    TimeSpan times = correction.times();
    const bool summaries = owner.like->shape->summary.has_value();
    if (summaries) times.first = saturating_add(times.first, -series::kSummaryMicrosMax);
    const bool sets = owner.patched && (correction.action != remove || summaries);
    return times.intersection(sets ? record.times : owner.shadowed);
  }

  void roll_up_series(std::vector<Reading>& readings) {
    std::ranges::stable_sort(readings, {},
                             [](const Reading& each) { return each.from.order(each.time); });
    std::set<std::size_t> owners;
    for (const Reading& each : readings) owners.insert(each.owner);
    std::map<std::string_view, std::map<std::size_t, std::size_t>> fields;  // by name and owner
    for (const std::size_t owner : owners) {
      const Catalog::Shape& shape = *owners_[owner].like->shape;
      for (std::size_t i = 0; i < shape.fields.size(); ++i) {
        if (shape.fields[i].type != FieldType::tag && static_cast<int>(i) != shape.nanos_field)
          fields[shape.fields[i].name][owner] = i;
      }
    }
    for (const auto& [name, places] : fields) {
      std::vector<TimedValue> values;
      for (const auto& [time, from, columns, row, owner] : readings) {
        const auto place = places.find(owner);
        if (place == places.end() || place->second >= columns->fields.size()) continue;
        const series::Datum value = series::meaning_of(
            columns->fields[place->second], row, columns->shape->fields[place->second], false);
        if (!value.is_null()) values.push_back({time, value, owner});
      }
      for (const series::Rollup& each : roll_up_values(std::move(values))) {
        RolledHours& hours = owners_[each.field].rollups.hours;
        hours[series::start_of_hour(each.times.first)].fields[places.at(each.field)].push_back(
            each);
      }
    }
  }

  std::vector<Owner> owners_;
  std::map<
      std::tuple<std::uint64_t, std::int64_t, const Catalog::Log*, std::uint64_t, storage::Senders>,
      std::size_t>
      places_;
  std::map<std::uint64_t, std::vector<Reading>> readings_;  // by the hash of their shown tags
};

// ---- merging ----

// Records that are about to become one.
struct MergedRollups {
  Rollups all;
  std::vector<ChunkInfo> sources = {};
  std::map<std::size_t, std::vector<series::Rollup>> fields = {};

  void add(const ChunkInfo& source, const Rollups& next) {
    sources.push_back(source);
    all.record.times.extend(source.times);
    all.record.entries = {std::min(all.record.entries.first, source.entries.first),
                          std::max(all.record.entries.last, source.entries.last)};
    for (const auto& [id, changed] : next.followed) all.followed[id].extend(changed);
    all.points.stream = next.points.stream;
    for (const auto& [log, entries] : next.points.writes)
      all.points.add(next.points.merged, log, entries);
    for (const auto& [start, hour] : next.hours) {
      all.hours[start].readings += hour.readings;
      for (const auto& [field, rollups] : hour.fields)
        std::ranges::copy(rollups, std::back_inserter(fields[field]));
    }
  }

  Result<void> store(Job& job, const SeriesInfo& series) {
    std::vector<TimeSpan> others;
    DUNLIN_ASSIGN(const std::vector<SeriesInfo> related, job.related(series.key));
    for (const SeriesInfo& each : related) {
      DUNLIN_ASSIGN(const auto chunks, job.history.chunks(each, all.record.times));
      for (const ChunkInfo& chunk : chunks) {
        if (std::ranges::count(sources, chunk.id, &ChunkInfo::id) == 0)
          others.push_back(chunk.times);
      }
    }
    for (auto& [field, rollups] : fields) {
      for (const series::Rollup& each : join_rollups(std::move(rollups), others))
        all.hours[series::start_of_hour(each.times.first)].fields[field].push_back(each);
    }
    std::vector<ChunkRecord> records;
    append_records(std::move(all), records);
    if (records.size() >= sources.size()) return {};
    for (const ChunkInfo& each : sources) job.remove(each);
    for (ChunkRecord& each : records) job.add(std::move(each));
    return job.commit_if_large();
  }
};

// Merges those of some records of one log, schema and sender that later corrections treat alike.
Result<void> merge_records(Job& job, const SeriesInfo& series, std::span<const ChunkInfo> chunks) {
  DUNLIN_ASSIGN(const auto stored, job.open(series));
  auto like = stored ? job.resolver().chunk(*stored, chunks[0]) : std::nullopt;
  if (!like) return {};
  using Names = std::pair<std::string, Tags>;
  std::map<std::pair<Names, std::vector<const Catalog::Step*>>, MergedRollups> alike;
  for (const ChunkInfo& chunk : chunks) {
    like->info = chunk;
    DUNLIN_ASSIGN(const std::optional<Rollups> next, read_rollups(job, series, chunk));
    if (!next || next->points.revoked(job.catalog, *like) != series::Reach::none) continue;
    // Within one record, readers could not see that points count twice.
    DUNLIN_ASSIGN(const auto doubled, series::doubling_undos(job.resolver(), job.db, *like));
    if (!doubled.empty()) continue;
    DUNLIN_ASSIGN(const auto steps, open_steps(job, *like, *next));
    alike
        .try_emplace({Names(next->points.stream, next->tags), steps},
                     MergedRollups{{next->record, next->tags}})
        .first->second.add(chunk, *next);
  }
  for (auto& [key, merged] : alike) {
    if (merged.sources.size() < 2) continue;
    // The wider times and entries may meet corrections that concern none of the parts.
    DUNLIN_ASSIGN(const auto steps, open_steps(job, *like, merged.all));
    for (const Catalog::Step* const step : steps) {
      if (std::ranges::count(key.second, step) == 0) merged.all.followed[step->correction->id] = {};
    }
    DUNLIN_TRY(merged.store(job, series));
  }
  return {};
}

// Merges records of similar sizes, so that a rollup is rewritten only a few times.
Result<void> merge_tier(Job& job, const SeriesInfo& series, std::span<const ChunkInfo> run) {
  if (run.size() < 8) return {};
  const auto largest = std::ranges::max_element(run, {}, &ChunkInfo::bytes);
  std::uint64_t total = 0;
  for (const ChunkInfo& each : run) total += each.bytes;
  if (largest->bytes <= total / 4) return merge_records(job, series, run);
  DUNLIN_TRY(merge_tier(job, series, {run.begin(), largest}));
  return merge_tier(job, series, {largest + 1, run.end()});
}

}  // namespace

Result<std::vector<ChunkRecord>> roll_up(Job& job, const std::deque<ResolvedChunk>& chunks) {
  std::map<Period, PeriodRoller> periods;
  const std::vector<PointWrite> writes = point_writes(chunks);
  for (const ResolvedChunk& each : chunks) {
    const bool deleted =
        !each.shadowed.empty() && series::stamp_of(each.chunk) != each.chunk.log->stamp;
    if (each.rows.parts().empty() && each.shadowed.empty()) continue;
    const std::vector<std::uint64_t> hashes = each.rows.chunk().series_hashes({}, false);
    for (const series::SegmentRows::Part& part : each.rows.parts()) {
      for (std::size_t row = part.begin; row < part.end; ++row) {
        if (const auto time = part.time(row); time && !series::is_open_end(*time))
          periods[period_of(*time)].add(each, part, row, hashes[row], writes);
      }
    }
    if (deleted) periods[period_of(each.shadowed.first)].add_shadowed(each, hashes[0]);
    // A hidden write would show again without the log or the correction that hides it.
    auto own = std::ranges::partition_point(
        writes, [&](const PointWrite& write) { return write.time.first < each.shadowed.first; });
    for (; own != writes.end() && own->time.first <= each.shadowed.last; ++own) {
      if (own->chunk != &each.chunk) continue;
      const std::span same(std::ranges::lower_bound(writes, own->time, {}, &PointWrite::time),
                           std::ranges::upper_bound(writes, own->time, {}, &PointWrite::time));
      const auto is_foreign = [&](const PointWrite& other) {
        return other.chunk->log != each.chunk.log;
      };
      if (same.size() > 1 && (deleted || std::ranges::any_of(same, is_foreign)))
        periods[period_of(own->time.first)].add_hidden(each, hashes[0], *own, same);
    }
  }
  std::vector<ChunkRecord> all;
  for (auto& [period, roller] : periods) DUNLIN_TRY(roller.finish(job, all));
  return all;
}

Result<void> merge_rollups(Job& job, const SeriesInfo& series, std::span<const ChunkInfo> chunks) {
  constexpr std::uint64_t kTinyBytes = 1024, kTinyReadings = 1000;
  std::vector<ChunkInfo> all;
  std::ranges::remove_copy_if(chunks, std::back_inserter(all), &ChunkInfo::has_readings);
  const auto kind = [](const ChunkInfo& each) {
    return std::tuple(each.log, each.definition, each.senders, window_of(each.times.first));
  };
  std::ranges::sort(all, {}, [&](const ChunkInfo& each) {
    return std::tuple(kind(each), each.times.first, each.entries.first, each.id);
  });
  UtcMicros newest = kAllTimes.first;
  for (const ChunkInfo& each : all) newest = std::max(newest, each.times.first);
  for (auto begin = all.begin(), end = begin; begin != all.end(); begin = end) {
    const Period period = period_of(begin->times.first);
    std::uint64_t bytes = begin->bytes, readings = begin->readings;
    for (++end; end != all.end() && kind(*end) == kind(*begin); ++end) {
      bytes += end->bytes;
      readings += end->readings;
      const bool tiny = bytes <= kTinyBytes && readings <= kTinyReadings;
      if (bytes > kChunkBytesMax || (period_of(end->times.first) != period && !tiny)) break;
    }
    if (end - begin < 2) continue;
    // Retention adds to the newest period, until a record is full.
    const bool complete = period < period_of(newest) || bytes > kChunkBytesMax;
    DUNLIN_TRY((complete ? merge_records : merge_tier)(job, series, {begin, end}));
  }
  return {};
}

Result<void> resolve_rollups(Job& job, const SeriesInfo& series, const series::Chunk& chunk) {
  DUNLIN_ASSIGN(std::optional<Rollups> stored, read_rollups(job, series, chunk.info));
  if (!stored) return {};
  DUNLIN_ASSIGN(const auto found, series::correct_rollups(job.resolver(), job.db, chunk));
  bool purges = !found.purged.empty();
  for (const UtcMicros hour : found.purged)
    job.removed[series.key.node].extend(stored->hours.extract(hour).mapped().times());
  for (const series::Correction* const each : chunk.shape->stream->corrections) {
    if (each->purged && stored->followed.contains(each->id))
      purges = !std::exchange(stored->followed[each->id], {}).empty() || purges;
  }
  series::Chunk left = chunk;
  std::optional<ChunkRecord> rest;
  if (purges) {
    if (stored->hours.empty()) stored->points = {};
    job.remove(chunk.info);
    left.info = {rest.emplace(stored->encode())};
    if (rest->times.empty()) return {};
  }
  const bool only_purged = purges && found.series.size() == 1 &&
                           found.series[0].tags == stored->tags &&
                           found.series[0].hours == series::encode_hours(stored->hours);
  std::uint64_t fields = 0;
  for (const series::TaggedHours& each : found.series) {
    if (found.changed) {
      DUNLIN_ASSIGN(stored->hours, series::decode_hours(each.hours));
    }
    for (const auto& [start, hour] : stored->hours) {
      for (const auto& [field, rollups] : hour.fields) fields |= std::uint64_t{1} << field % 64;
    }
  }
  // Readers resolve what is not exact themselves, and so get the warnings.
  const bool exact = found.ignored.empty() && found.irreversible.empty() && found.doubled.empty();
  const storage::Stamp stamp = exact ? series::stamp_of(left) : storage::kUnresolved;
  const Bytes cached =
      exact && found.changed && !only_purged ? RollupBody{{}, found.series}.encode() : Bytes();
  const auto store = [=, known = chunk.info](History& to) -> Result<void> {
    DUNLIN_ASSIGN(ChunkInfo info, rest ? to.add(*rest) : known);
    info.stamp = stamp;
    info.fields = fields;
    return to.update(info, {}, cached);
  };
  job.write(store, cached.size() + (rest ? rest->body.size() : 0));
  return {};
}

Result<std::pair<ChunkRecord, TimeSpan>> trim_rollups(ChunkRecord record, UtcMicros time) {
  DUNLIN_ASSIGN(Rollups rest, Rollups::decode(std::move(record)));
  const TimeSpan gone = rest.take_before(series::start_of_hour(time + 1)).encode().times;
  ChunkRecord left = rest.encode();
  if (left.times.empty()) left.times = rest.record.times;
  return std::pair(std::move(left), gone);
}

Result<std::vector<ChunkRecord>> split_rollups(ChunkRecord record,
                                               const std::set<UtcMicros>& without) {
  DUNLIN_ASSIGN(Rollups rest, Rollups::decode(std::move(record)));
  std::vector<ChunkRecord> parts;
  for (const UtcMicros start : without) {
    append_records(rest.take_before(start), parts);
    rest.take_before(saturating_add(start, series::kHourMicros));
  }
  append_records(std::move(rest), parts);
  return parts;
}

}  // namespace dunlin::gateway::history
