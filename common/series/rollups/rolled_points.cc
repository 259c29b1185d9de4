#include "common/series/rollups/rolled_points.h"

#include "common/core/log/points.h"
#include "common/series/corrections/resolver.h"

namespace dunlin::series {

namespace {

struct CorrectedRecord {
  const Chunk* chunk;
  RollupBody body;
  RolledPoints points;
  Corrector::CorrectedRollups corrected;
  std::string written_tags;

  static Result<CorrectedRecord> read(Resolver& resolver, storage::Connection& db,
                                      const Chunk& from) {
    DUNLIN_ASSIGN(const storage::ChunkRecord record, storage::History(db).record(from.info));
    DUNLIN_ASSIGN(RollupBody stored, RollupBody::of_record(record.body));
    DUNLIN_ASSIGN(RolledPoints rolled, RolledPoints::of_record(record));
    if (rolled.stream.empty()) rolled.stream = from.shape->written;
    DUNLIN_ASSIGN(auto found, resolver.corrector().rollups(from, stored));
    return CorrectedRecord{&from, std::move(stored), std::move(rolled), std::move(found),
                           record.tags};
  }

  // Returns the other chunks that may have the same series and times.
  Result<std::vector<Chunk>> neighbours(Resolver& resolver, storage::Connection& db) const {
    DUNLIN_ASSIGN(const std::vector<StoredSeries> related,
                  resolver.related(*chunk->log, *chunk->shape, written_tags));
    std::vector<Chunk> all;
    for (const StoredSeries& series : related) {
      storage::History::Page page{series.id, series.span_max, chunk->times()};
      DUNLIN_ASSIGN(const std::vector<storage::ChunkInfo> found, storage::History(db).next(page));
      for (const storage::ChunkInfo& info : found) {
        if (info.id == chunk->info.id) continue;
        const std::optional<Chunk> neighbour = resolver.chunk(series, info);
        if (neighbour && info.entries.last <= neighbour->log->last) all.push_back(*neighbour);
      }
    }
    return all;
  }

  // Visits the records of rollups among neighbours().
  Result<void> for_each_neighbour(
      Resolver& resolver, storage::Connection& db,
      const std::function<Result<void>(const CorrectedRecord&)>& visit) const {
    DUNLIN_ASSIGN(const std::vector<Chunk> all, neighbours(resolver, db));
    for (const Chunk& neighbour : all) {
      if (neighbour.has_readings()) continue;
      const Result<CorrectedRecord> other = read(resolver, db, neighbour);
      if (!other.ok() && other.error().code == Errc::corrupt) continue;  // its own readers warn
      if (!other.ok()) return other.error();
      DUNLIN_TRY(visit(*other));
    }
    return {};
  }

  // Returns how many of the entries a correction has covered after they were rolled up.
  Result<Reach> reached_by(Corrector& corrector, const Correction& correction) const {
    if (body.followed.contains(correction.id) || !selects_log(correction, *chunk->log))
      return Reach::none;
    return corrector.reach_in_log(correction, *chunk->log, chunk->info.entries);
  }

  // Returns whether a field has values among those of its namesake in another record.
  Result<bool> meets(std::size_t field, const CorrectedRecord& other) const {
    const std::vector<Field>& fields = other.chunk->shape->fields;
    const auto same = std::ranges::find(fields, chunk->shape->fields[field].name, &Field::name);
    for (const auto& [tags, hours] : corrected.series) {
      const auto twin = std::ranges::find(other.corrected.series, tags, &TaggedHours::tags);
      if (same == fields.end() || twin == other.corrected.series.end() ||
          tag_value(tags, kDatabaseTag).empty())
        continue;
      DUNLIN_ASSIGN(const auto ours, read_spans(hours, field));
      DUNLIN_ASSIGN(const auto theirs,
                    read_spans(twin->hours, static_cast<std::size_t>(same - fields.begin())));
      for (const TimeSpan& span : ours) {
        const auto next = std::ranges::lower_bound(theirs, span.first, {}, &TimeSpan::last);
        if (next != theirs.end() && next->overlaps(span)) return true;
      }
    }
    return false;
  }

  // Returns the last correction that may have joined a field with that of another record after
  // they were rolled up, or null.
  const Correction* joined_by(std::size_t field, const CorrectedRecord& other) const {
    using enum Correction::Action;
    const bool retagged = body.series[0].tags != other.body.series[0].tags;
    const bool shares_points = points.merged.overlaps(other.points.merged);
    const Correction* last = nullptr;
    for (const Correction* const each : chunk->shape->stream->corrections) {
      const bool renames = each->action == rename_field && !body.followed.contains(each->id);
      if ((each->action == rename_stream && points.stream != other.points.stream) ||
          (retagged && (renames || each->sets_tags())) ||
          (shares_points && renames && each->new_name == chunk->shape->fields[field].name))
        last = each;
    }
    return last;
  }
};

// Returns the undone corrections that may have taken points of a chunk out of their series.
std::vector<const Correction*> undone_removals(const Corrections& all, const Chunk& chunk) {
  std::vector<const Correction*> found;
  if (!chunk.shape->has_points()) return found;
  std::set<std::string> names{chunk.shape->written};
  for (const Correction& each : all) {
    if (std::ranges::find_first_of(each.streams, names) == each.streams.end()) continue;
    if (each.action == Correction::Action::rename_stream) names.insert(each.new_name);
    if (each.undone && (each.action == Correction::Action::remove || !each.set.empty()) &&
        each.times().overlaps(chunk.times()))
      found.push_back(&each);
  }
  return found;
}

}  // namespace

void RolledPoints::add(TimeSpan times, const LogId& log, Interval entries) {
  merged.extend(times);
  Interval& known = writes.try_emplace(log, entries).first->second;
  known = {std::min(known.first, entries.first), std::max(known.last, entries.last)};
}

Reach RolledPoints::revoked(const Catalog& catalog, const Chunk& chunk) const {
  bool any = chunk.info.entries.last > chunk.log->last;
  bool all = chunk.info.entries.first > chunk.log->last;
  for (const auto& [id, entries] : writes) {
    const Seq last = log_of_writes(catalog, chunk, id).last;
    any = any || entries.last > last;
    all = all && entries.first > last;
  }
  return all ? Reach::all : any ? Reach::some : Reach::none;
}

bool RolledPoints::revives(const Correction& correction, const Corrections& all,
                           const RollupBody::Followed& followed) const {
  bool any = false, every = true;
  for (const auto& [log, entries] : writes) {
    const auto named = correction.entries.find(log);
    any = any || (named != correction.entries.end() && named->second.intersects(entries));
    every = every && named != correction.entries.end() && named->second.contains(entries);
  }
  const TimeSpan times = merged.intersection(correction.times());
  return any && !every && !times.empty() && std::ranges::any_of(all, [&](const Correction& each) {
           const auto changed = followed.find(each.id);
           return each.action == Correction::Action::remove && !each.condition.empty() &&
                  changed != followed.end() && changed->second.overlaps(times);
         });
}

Result<std::vector<const Catalog::Step*>> RolledPoints::steps(
    Corrector& corrector, const Catalog& catalog, const Chunk& chunk,
    const RollupBody::Followed& followed) const {
  DUNLIN_ASSIGN(auto all, corrector.steps_for(chunk, followed));
  for (const auto& [id, entries] : writes) {
    const Catalog::Log log = log_of_writes(catalog, chunk, id);
    Chunk other = chunk;
    other.log = &log;
    other.info.entries = entries;
    other.info.times = merged;
    DUNLIN_ASSIGN(const auto more, corrector.steps_for(other, followed));
    std::ranges::set_union(std::exchange(all, {}), more, std::back_inserter(all));
  }
  return all;
}

Result<RolledPoints> RolledPoints::of_chunk(storage::Connection& db, const Chunk& chunk) {
  if (!chunk.shape->has_points()) return RolledPoints();
  DUNLIN_ASSIGN(const storage::ChunkRecord record, storage::History(db).record(chunk.info));
  return of_record(record);
}

Catalog::Log log_of_writes(const Catalog& catalog, const Chunk& chunk, const LogId& log) {
  if (const Catalog::Log* const known = catalog.find(log)) return *known;
  Catalog::Log absent = *chunk.log;
  absent.id = -1;
  absent.log = log;
  // The catalog leaves out the epochs that are revoked as a whole.
  absent.last = chunk.log->stamp != 0 ? 0 : kSeqMax;
  return absent;
}

Result<std::set<std::string>> doubling_undos(Resolver& resolver, storage::Connection& db,
                                             const Chunk& chunk) {
  std::set<std::string> ids;
  const std::vector<const Correction*> undone =
      undone_removals(resolver.corrector().corrections(), chunk);
  if (undone.empty()) return ids;
  DUNLIN_ASSIGN(const CorrectedRecord own, CorrectedRecord::read(resolver, db, chunk));
  const auto compare = [&](const CorrectedRecord& other) -> Result<void> {
    bool meets = false;
    for (std::size_t field = 0; !meets && field < chunk.shape->fields.size(); ++field) {
      DUNLIN_ASSIGN(meets, own.meets(field, other));
    }
    for (const Correction* const each : undone) {
      if (!meets || !each->times().overlaps(other.chunk->times())) continue;
      DUNLIN_ASSIGN(const Reach ours, own.reached_by(resolver.corrector(), *each));
      DUNLIN_ASSIGN(const Reach theirs, other.reached_by(resolver.corrector(), *each));
      if (ours != theirs || ours == Reach::some) ids.insert(each->id);
    }
    return {};
  };
  DUNLIN_TRY(own.for_each_neighbour(resolver, db, compare));
  return ids;
}

Result<Corrector::CorrectedRollups> correct_rollups(Resolver& resolver, storage::Connection& db,
                                                    const Chunk& chunk) {
  DUNLIN_ASSIGN(CorrectedRecord own, CorrectedRecord::read(resolver, db, chunk));
  DUNLIN_ASSIGN(own.corrected.doubled, doubling_undos(resolver, db, chunk));
  const Catalog::Shape& shape = *chunk.shape;
  if (!shape.has_points() || !chunk.series.corrections) return std::move(own.corrected);
  if (!shape.stream->joins && own.points.writes.empty()) return std::move(own.corrected);
  const auto compare = [&](const CorrectedRecord& other) -> Result<void> {
    for (std::size_t field = 0; field < shape.fields.size(); ++field) {
      const Correction* const join = own.joined_by(field, other);
      if (join == nullptr) continue;
      DUNLIN_ASSIGN(const bool meets, own.meets(field, other));
      if (meets) own.corrected.ignored.insert(join->id);
    }
    return {};
  };
  DUNLIN_TRY(own.for_each_neighbour(resolver, db, compare));
  return std::move(own.corrected);
}

}  // namespace dunlin::series
