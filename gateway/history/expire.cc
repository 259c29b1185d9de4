// Replaces old readings with rollups, and deletes old rollups.
#include <numeric>

#include "common/core/log/points.h"
#include "common/storage/row_values.h"
#include "gateway/history/job.h"

namespace dunlin::gateway::history {

namespace {

UtcMicros round_down(UtcMicros time, std::int64_t step) {
  return saturating_add(time, -((time % step + step) % step));
}

struct Expiry {
  enum class How { roll_up_if_smaller, roll_up, erase };
  TimeSpan times;
  How how;
  Gap::Reason reason;
  // Returns the entries of a chunk that must stay. May be empty.
  std::function<Result<IntervalSet>(const ChunkInfo&)> held = {};
};

// Takes the readings of some times from a series and its related ones. All writes of one time go in
// one transaction, or a replaced point would show again.
class Expirer {
 public:
  Expirer(Job& job, Expiry expiry) : job_(job), expiry_(std::move(expiry)) {}
  // Returns whether it has changed anything.
  Result<bool> run(const SeriesInfo& series);

 private:
  struct Source {
    const SeriesInfo* series;
    ChunkInfo info;
    ChunkRecord record;
    ChunkRows written;
    std::optional<UtcMicros> started = {};
    ResolvedChunk* resolved = nullptr;  // null if it gets no rollups
    series::Resolver::States states = {};

    UtcMicros time(std::size_t row) const {
      return started ? saturating_add(written.times[row], *started) : info.times.last;
    }
  };

  Result<IntervalSet> held_in(const ChunkInfo& chunk) const {
    return expiry_.held ? expiry_.held(chunk) : IntervalSet();
  }
  Result<bool> is_candidate(const ChunkInfo& chunk) const;
  Result<TimeSpan> next_slice(const SeriesInfo& series, TimeSpan times) const;
  Result<void> load(const SeriesInfo& series, const ChunkInfo& info);
  Result<bool> keep_if_sparse();
  void take(Source& source);
  Result<void> erase_rollups(const SeriesInfo& series, const ChunkInfo& info);
  Result<void> take_slice(std::span<const SeriesInfo> related);

  Job& job_;
  const Expiry expiry_;
  TimeSpan slice_;
  std::deque<Source> sources_;
  std::deque<ResolvedChunk> resolved_;
  // The first time of each hour that must stay. The rest of that hour waits for it, because a point
  // among the times of a rollup would count as late.
  std::map<UtcMicros, UtcMicros> stays_from_;
  std::vector<Gap> gaps_;  // they come last, because chunks between two gaps keep them apart
  bool changed_ = false;
};

Result<bool> Expirer::is_candidate(const ChunkInfo& chunk) const {
  if (expiry_.how != Expiry::How::erase && !chunk.has_readings()) return false;
  if (expiry_.how == Expiry::How::roll_up_if_smaller && chunk.sparse) return false;
  DUNLIN_ASSIGN(const IntervalSet held, held_in(chunk));
  return chunk.has_readings() ? !held.contains(chunk.entries) : !held.intersects(chunk.entries);
}

// Returns the times of the next few neighbouring chunks that have something to take.
Result<TimeSpan> Expirer::next_slice(const SeriesInfo& series, TimeSpan times) const {
  constexpr int kChunksMax = 12;
  TimeSpan slice;
  History::Page page{series.id, series.span_max, times, false, 64};
  for (int count = 0;;) {
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, job_.history.next(page));
    for (const ChunkInfo& chunk : chunks) {
      DUNLIN_ASSIGN(const bool wanted, is_candidate(chunk));
      if (wanted) slice.extend(chunk.times.intersection(times));
      if (slice.empty() || ++count < kChunksMax) continue;
      // A chunk that ends later may begin earlier.
      DUNLIN_ASSIGN(const auto around, job_.history.chunks(series, {slice.first, slice.first}));
      for (const ChunkInfo& other : around) {
        DUNLIN_ASSIGN(const bool too, is_candidate(other));
        if (too) slice.first = std::clamp(other.times.first, times.first, slice.first);
      }
      return slice;
    }
    if (std::ssize(chunks) < page.limit) return slice;
  }
}

Result<void> Expirer::load(const SeriesInfo& series, const ChunkInfo& info) {
  DUNLIN_ASSIGN(const std::optional<ChunkRecord> record, job_.read(series, info));
  changed_ = changed_ || !record;
  if (!record) return {};
  DUNLIN_ASSIGN(ChunkRows written, ChunkRows::decode(record->body));
  Source& source = sources_.emplace_back(Source{&series, info, *record, std::move(written)});
  source.started = started_of(*record, source.written);
  DUNLIN_ASSIGN(const IntervalSet held, held_in(info));
  for (std::size_t row = 0; !held.empty() && row < source.written.times.size(); ++row) {
    if (!held.contains(storage::loaded(source.written.entries[row]))) continue;
    const UtcMicros time = source.time(row);
    UtcMicros& first =
        stays_from_.try_emplace(round_down(time, series::kHourMicros), time).first->second;
    first = std::min(first, time);
  }
  if (expiry_.how == Expiry::How::erase || series.key.is_mixed()) return {};
  DUNLIN_ASSIGN(const auto stored, job_.open(series));
  const auto chunk = stored ? job_.resolver().chunk(*stored, info) : std::nullopt;
  if (!chunk) return {};
  source.resolved = &resolved_.emplace_back(ResolvedChunk{*chunk, *record});
  DUNLIN_ASSIGN(source.states,
                job_.resolver().resolve(*chunk, *record, series::PointReplay::everything({}),
                                        source.resolved->rows));
  return {};
}

// Judges whole chunks, so that the answer can be remembered.
Result<bool> Expirer::keep_if_sparse() {
  DUNLIN_ASSIGN(const std::vector<ChunkRecord> rollups, roll_up(job_, resolved_));
  std::size_t before = 0, after = 0;
  for (const ResolvedChunk& each : resolved_) before += each.record.body.size();
  for (const ChunkRecord& each : rollups) after += each.body.size();
  if (after < before - before / 8) return false;
  for (Source& source : sources_) {
    if (std::exchange(source.info.sparse, true)) continue;
    job_.write([info = source.info](History& to) { return to.update(info); });
    changed_ = true;
  }
  return true;
}

// Rewrites a chunk with the readings that stay, and leaves the others in its resolved rows.
void Expirer::take(Source& source) {
  using enum ChunkInfo::State;
  std::vector<std::uint32_t> staying;
  std::vector<series::SegmentRows::Change> not_taken;
  Gap gone{.series = source.series->key,
           .reason = expiry_.reason,
           .rolled_up = source.resolved != nullptr};
  Gap refused{.series = source.series->key, .reason = Gap::Reason::late};
  const ChunkInfo::State usual =
      source.resolved != nullptr || source.info.stamp == storage::kUnresolved ? visible
                                                                              : source.info.state;
  for (std::uint32_t row = 0; row < source.written.times.size(); ++row) {
    const UtcMicros time = source.time(row);
    const auto waits = stays_from_.find(round_down(time, series::kHourMicros));
    if (!slice_.contains(time) || (waits != stays_from_.end() && time >= waits->second)) {
      staying.push_back(row);
      not_taken.push_back({0, row, true, {}});
      continue;
    }
    const ChunkInfo::State state = source.states.empty() ? usual : source.states[row];
    // Shadowed readings belong to the gap too, because an undo or `--original` would show them.
    Gap& gap = state == late ? refused : gone;
    gap.times.extend({time, time});
    if (state == shadowed && source.resolved) source.resolved->shadowed.extend({time, time});
    gap.readings += state == visible || state == late ? 1 : 0;
  }
  if (source.resolved != nullptr) source.resolved->rows.change(std::move(not_taken));
  if (staying.size() == source.written.times.size()) return;
  changed_ = true;
  job_.remove(source.info);
  add_chunks(job_, source.record, source.written, staying, source.started);
  for (const Gap& gap : {gone, refused}) {
    if (!gap.times.empty()) gaps_.push_back(gap);
  }
  if (expiry_.how == Expiry::How::roll_up ||
      (expiry_.reason == Gap::Reason::age && expiry_.how == Expiry::How::erase))
    job_.removed[source.series->key.node].extend(gone.times);
}

Result<void> Expirer::erase_rollups(const SeriesInfo& series, const ChunkInfo& info) {
  DUNLIN_ASSIGN(const bool wanted, is_candidate(info));
  if (!wanted || info.times.first < expiry_.times.first) return {};
  Gap gap{.series = series.key,
          .times = info.times,
          .reason = expiry_.reason,
          .readings = info.readings};
  if (info.times.last > expiry_.times.last) {
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> record, job_.read(series, info));
    changed_ = changed_ || !record;
    if (!record) return {};
    DUNLIN_ASSIGN(const auto trimmed, trim_rollups(*record, expiry_.times.last));
    if (trimmed.second.empty()) return {};
    gap.times = trimmed.second;
    gap.readings -= std::min(gap.readings, trimmed.first.readings);
    job_.add(trimmed.first);
  }
  job_.remove(info);
  gaps_.push_back(gap);
  job_.write([id = series.id, gap](History& to) { return to.invalidate(id, gap.times); });
  changed_ = true;
  return {};
}

Result<void> Expirer::take_slice(std::span<const SeriesInfo> related) {
  sources_.clear();
  resolved_.clear();
  for (const SeriesInfo& series : related) {
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, job_.history.chunks(series, slice_));
    for (const ChunkInfo& info : chunks) {
      if (info.has_readings()) DUNLIN_TRY(load(series, info));
    }
  }
  if (expiry_.how == Expiry::How::roll_up_if_smaller) {
    DUNLIN_ASSIGN(const bool kept, keep_if_sparse());
    if (kept) return {};
  }
  for (Source& source : sources_) take(source);
  DUNLIN_ASSIGN(std::vector<ChunkRecord> rollups, roll_up(job_, resolved_));
  for (ChunkRecord& each : rollups) job_.add(std::move(each));
  for (const SeriesInfo& series : related) {
    if (expiry_.how != Expiry::How::erase) break;
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, job_.history.chunks(series, slice_));
    for (const ChunkInfo& info : chunks) {
      if (!info.has_readings()) DUNLIN_TRY(erase_rollups(series, info));
    }
  }
  return {};
}

Result<bool> Expirer::run(const SeriesInfo& series) {
  DUNLIN_ASSIGN(slice_, next_slice(series, expiry_.times));
  while (!slice_.empty()) {
    DUNLIN_ASSIGN(const std::vector<SeriesInfo> related, job_.related(series.key));
    DUNLIN_TRY(take_slice(related));
    for (const Gap& gap : std::exchange(gaps_, {})) job_.add(gap);
    const UtcMicros reached = std::exchange(slice_, {}).last;
    if (reached < expiry_.times.last) {
      DUNLIN_ASSIGN(slice_, next_slice(series, {reached + 1, expiry_.times.last}));
    }
    // Whatever reads these chunks next must see the changes.
    DUNLIN_TRY(related.size() > 1 || !slice_.empty() ? job_.commit() : job_.commit_if_large());
  }
  return changed_;
}

// ---- by age ----

// Knows which readings are older than some ages.
class Ages {
 public:
  explicit Ages(Job& job) : job_(job) {}

  // Returns the last time that is old. The clock must have said so for as long as the age, so a
  // jump does not count.
  Result<UtcMicros> last_old(Duration age) {
    if (const auto known = last_old_.find(age); known != last_old_.end()) return known->second;
    DUNLIN_ASSIGN(const auto then, job_.history.select<storage::EntryRange>(
                                       "SELECT record FROM history_ranges WHERE arrived <= ?1"
                                       " ORDER BY arrived DESC LIMIT 1",
                                       (job_.now.running - age).count()));
    if (then.empty()) return kAllTimes.first;
    const UtcMicros now =
        std::min(job_.now.utc,
                 saturating_add(then[0].arrived_utc, (job_.now.running - then[0].arrived).count()));
    return last_old_[age] = round_down(now - age.count(), expiry_step(age).count()) - 1;
  }

  // Returns the entries of a chunk that came less than `age` ago, or that a sink still needs.
  Result<IntervalSet> young(const ChunkInfo& chunk, Duration age) {
    if (const auto known = young_.find({chunk.log, age}); known != young_.end())
      return known->second;
    IntervalSet found;
    const auto take = [&](const storage::EntryRange& range) {
      const auto& may_expire = job_.options.may_expire;
      if (range.arrived + age > job_.now.running ||
          (may_expire && !may_expire(range.log, range.entries)))
        found.insert(range.entries);
      return Result<void>();
    };
    DUNLIN_TRY(job_.history.for_each<storage::EntryRange>(
        take,
        "SELECT record FROM logs CROSS JOIN history_ranges ON log = id"
        " WHERE node = ?1 AND epoch = ?2 AND track = ?3",
        chunk.log));
    return young_[{chunk.log, age}] = found;
  }

 private:
  Job& job_;
  std::map<Duration, UtcMicros> last_old_;
  std::map<std::pair<LogId, Duration>, IntervalSet> young_;
};

IntervalSet all_of(Interval entries) {
  IntervalSet all;
  all.insert(entries);
  return all;
}

// Returns how long a series stays, for each track of its node.
Result<std::map<Track, Keep>> keeps_of(Job& job, const Retention& retention,
                                       const SeriesInfo& series) {
  DUNLIN_ASSIGN(const auto stored, job.open(series));
  // A correction that moves points to another database does not shorten their life.
  std::set<std::optional<std::string>> databases{std::nullopt};
  if (!series.key.is_mixed()) {
    DUNLIN_ASSIGN(const Tags written, tags_from_json(series.key.tags));
    databases = {std::string(tag_value(written, kDatabaseTag))};
    if (stored && stored->corrections) {
      for (const Tags& each : stored->corrections->outcomes)
        databases.emplace(tag_value(each, kDatabaseTag));
    }
  }
  const std::string& stream = stored ? stored->shape->stream->name : series.key.stream;
  std::map<Track, Keep> keeps;
  for (const Catalog::Log& log : job.catalog.logs_of(series.key.node)) {
    if (holds_tables(log.log.track) || keeps.contains(log.log.track)) continue;
    for (const std::optional<std::string>& database : databases) {
      const Keep one = retention.keep(stream, database, log.log.track);
      Keep& all = keeps.try_emplace(log.log.track, one).first->second;
      all = all.at_least(one);
    }
  }
  return keeps;
}

// `limit` is Keep::raw or Keep::hourly.
Result<void> expire_series(Job& job, const Retention& retention, Duration Keep::* limit, Ages& ages,
                           const SeriesInfo& series) {
  DUNLIN_ASSIGN(auto keeps, keeps_of(job, retention, series));
  std::set<std::pair<Duration, bool>> limits;
  for (const auto& [track, keep] : keeps) {
    if (keep.*limit > Duration()) limits.emplace(keep.*limit, keep.strict);
  }
  for (const auto& each : limits) {
    const Duration age = each.first;
    const auto held = [&](const ChunkInfo& chunk) -> Result<IntervalSet> {
      const Duration own = keeps[chunk.log.track].*limit;
      return own == Duration() || own > age ? all_of(chunk.entries) : ages.young(chunk, age);
    };
    using enum Expiry::How;
    const Expiry::How how = limit == &Keep::hourly ? erase
                            : each.second          ? roll_up
                                                   : roll_up_if_smaller;
    DUNLIN_ASSIGN(const UtcMicros last, ages.last_old(age));
    DUNLIN_TRY(Expirer(job, {{kAllTimes.first, last}, how, Gap::Reason::age, held}).run(series));
    if (limits.size() > 1) DUNLIN_TRY(job.commit());
  }
  return {};
}

// ---- by size ----

// The oldest of some chunks.
class Oldest {
 public:
  static Result<Oldest> find(Job& job, const std::function<bool(const ChunkInfo&)>& counts) {
    Oldest out;
    const auto take = [&](const ChunkInfo& chunk) -> Result<void> {
      return counts(chunk) ? out.add(job, chunk) : Result<void>();
    };
    DUNLIN_TRY(job.history.for_each<ChunkInfo>(take, "SELECT record FROM history_index"));
    return out;
  }
  std::uint64_t bytes() const { return bytes_; }  // of all that count

  // Takes about `bytes` of them, and more if that changes nothing. Returns whether it took any.
  Result<bool> take(Job& job, std::uint64_t bytes, const Expiry& like) const {
    for (bytes = std::max<std::uint64_t>(bytes, 1);; bytes *= 2) {
      const UtcMicros cut = time_with(bytes);
      std::map<std::int64_t, TimeSpan> past, future;
      for (const Item& item : items_) {
        if (item.age.first > cut) continue;
        if (item.age == item.times) past[item.series] = {kAllTimes.first, cut};
        if (item.age != item.times) future[item.series].extend(item.times);
      }
      bool changed = false;
      for (const auto* const some : {&past, &future}) {
        for (const auto& [id, times] : *some) {
          DUNLIN_ASSIGN(const std::optional<SeriesInfo> series, job.history.series(id));
          if (!series) continue;
          const Result<bool> took =
              Expirer(job, {times, like.how, like.reason, like.held}).run(*series);
          if (!took.ok() && took.error().code != Errc::invalid_argument) return took;
          changed = changed || (took.ok() && *took);
        }
        DUNLIN_TRY(job.commit());
      }
      if (changed || bytes >= bytes_) return changed;
    }
  }

 private:
  struct Item {
    TimeSpan age, times;  // readings from the future are as old as their arrival
    std::int64_t series;
    std::uint64_t bytes;
  };

  Result<void> add(Job& job, const ChunkInfo& chunk) {
    constexpr std::size_t kItemsMax = 100'000;
    Item item{chunk.times, chunk.times, chunk.series, room_of(chunk)};
    const Catalog::Log* const log = job.catalog.find(chunk.log);
    if (log != nullptr && chunk.times.first > job.now.utc + 366 * series::kDayMicros) {
      DUNLIN_ASSIGN(const auto ranges,
                    job.history.ranges(log->id, {chunk.entries.last, chunk.entries.last}));
      // A clock that has not been set says nothing about the future.
      if (!ranges.empty() && std::min(ranges[0].arrived_utc, job.now.utc) > kEarliestPlausibleUtc)
        item.age = {ranges[0].arrived_utc, ranges[0].arrived_utc};
    }
    bytes_ += item.bytes;
    items_.push_back(item);
    if (items_.size() < kItemsMax) return {};
    const auto middle = items_.begin() + kItemsMax / 2;
    std::ranges::nth_element(items_, middle, {}, [](const Item& each) { return each.age.first; });
    listed_until_ = std::min(listed_until_, middle->age.first);
    items_.erase(middle, items_.end());
    return {};
  }

  // Returns the time up to which the chunks have about this many bytes.
  UtcMicros time_with(std::uint64_t bytes) const {
    TimeSpan range;
    for (const Item& item : items_) range.extend(item.age);
    range.last = std::min(range.last, listed_until_);
    while (range.first < range.last) {
      const UtcMicros middle = std::midpoint(range.first, range.last);
      double sum = 0;
      for (const Item& item : items_) {
        if (item.age.first > middle) continue;
        const auto first = static_cast<double>(item.age.first);
        sum += static_cast<double>(item.bytes) *
               std::min((static_cast<double>(middle) - first + 1) /
                            (static_cast<double>(item.age.last) - first + 1),
                        1.0);
      }
      range = sum >= static_cast<double>(bytes) ? TimeSpan{range.first, middle}
                                                : TimeSpan{middle + 1, range.last};
    }
    return range.last;
  }

  std::vector<Item> items_;
  UtcMicros listed_until_ = kAllTimes.last;
  std::uint64_t bytes_ = 0;
};

}  // namespace

Duration expiry_step(Duration age) {
  constexpr int kSteps = 16;
  for (const Duration step : {std::chrono::hours(24), std::chrono::hours(1)}) {
    if (age / kSteps >= step) return step;
  }
  return std::max<Duration>(age / kSteps, std::chrono::milliseconds(1));
}

Result<void> expire_by_age(Job& job, const Retention& retention) {
  Ages ages(job);
  for (const auto limit : {&Keep::hourly, &Keep::raw}) {
    for (std::int64_t after = 0;;) {
      DUNLIN_TRY(job.commit());
      DUNLIN_ASSIGN(const auto some,
                    job.history.select<SeriesInfo>(
                        "SELECT record FROM history_series WHERE id > ?1 LIMIT 1000", after));
      if (some.empty()) break;
      after = some.back().id;
      for (const SeriesInfo& series : some) {
        // Readings stay while their corrections cannot be applied.
        const Result<void> done = expire_series(job, retention, limit, ages, series);
        if (!done.ok() && done.error().code != Errc::invalid_argument) return done;
      }
    }
  }
  return {};
}

// The newest raw readings keep an eighth of the room. Beyond that the oldest rollups go.
Result<bool> expire_by_size(Job& job, std::uint64_t bytes) {
  const auto may_shrink = [](const ChunkInfo& chunk) {
    return chunk.has_readings() && !chunk.sparse;
  };
  Expiry expiry{{}, Expiry::How::roll_up_if_smaller, Gap::Reason::size};
  DUNLIN_ASSIGN(const Oldest raw, Oldest::find(job, may_shrink));
  if (const std::uint64_t reserve = job.options.bytes_max / 8;
      raw.bytes() > reserve + reserve / 8) {
    DUNLIN_ASSIGN(const bool took, raw.take(job, std::min(bytes, raw.bytes() - reserve), expiry));
    if (took) return true;
  }
  DUNLIN_ASSIGN(const Oldest all, Oldest::find(job, [](const ChunkInfo&) { return true; }));
  expiry.how = Expiry::How::erase;
  return all.take(job, std::min(bytes, all.bytes() / 2), expiry);
}

Result<void> limit_raw_bytes(Job& job, Track track, std::uint64_t bytes_max) {
  const auto counts = [track](const ChunkInfo& each) {
    return each.has_readings() && each.log.track == track;
  };
  const auto held = [track](const ChunkInfo& chunk) -> Result<IntervalSet> {
    return chunk.log.track == track ? IntervalSet() : all_of(chunk.entries);
  };
  for (bool took = true; took;) {
    DUNLIN_ASSIGN(const Oldest raw, Oldest::find(job, counts));
    if (raw.bytes() <= bytes_max) break;
    DUNLIN_ASSIGN(took, raw.take(job, raw.bytes() - bytes_max + bytes_max / 32 + 1,
                                 {{}, Expiry::How::roll_up, Gap::Reason::size, held}));
  }
  return {};
}

}  // namespace dunlin::gateway::history
