#include "common/series/follow/tail.h"

#include <algorithm>

#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/summary_stream.h"
#include "common/series/corrections/corrector.h"
#include "common/series/warnings/long_integers.h"
#include "common/storage/history/history.h"

namespace dunlin::series {

namespace {

// Bounds the times of a segment's undated readings by the later entries of their log.
class UndatedBounds {
 public:
  explicit UndatedBounds(const Catalog::Log& log) : log_(log) {}

  Result<void> read(Follower& follower, const SegmentRows& rows,
                    const std::vector<Entry>& entries) {
    for (const SegmentRows::Part& part : rows.parts()) {
      if (part.started == 0 && !part.provisional && part.begin < part.end)
        add(part.seq, part.time(part.begin).value_or(0),
            std::ranges::lower_bound(entries, part.seq, {}, &Entry::seq)->hlc);
    }
    DUNLIN_ASSIGN(head_, follower.db().query_integer(
                             "SELECT ifnull((SELECT last FROM segments WHERE log = " +
                             std::to_string(log_.id) + " ORDER BY first DESC LIMIT 1), 0)"));
    DUNLIN_ASSIGN(storage::Statement later, follower.db().cached(R"sql(
SELECT last, time_min FROM (SELECT last, time_min, time_max FROM segments
  WHERE log = ?1 AND first > ?2 ORDER BY first LIMIT 1000)
WHERE time_min BETWEEN 0 AND time_max LIMIT 1)sql"));
    DUNLIN_ASSIGN(const bool found, later.with(log_.id, entries.back().seq).step());
    if (!found) return {};
    const Seq last = static_cast<Seq>(later.integer(0));
    const UtcMicros time = later.integer(1);
    later.reset();
    DUNLIN_ASSIGN(const std::optional<Hlc> clock, follower.clock_of({log_.id, log_.log}, last));
    if (clock) add(last, time, *clock);
    return {};
  }

  // Returns a time just before the next boot or reading whose time is known.
  std::optional<UtcMicros> of(const Entry& entry) const {
    std::optional<UtcMicros> bound;
    const auto dated = dated_.upper_bound(entry.seq);
    if (dated != dated_.end() && dated->second / 1000 >= millis_of(entry.hlc))
      bound = dated->second;
    for (const Op& op : entry.ops) {
      const auto* const samples = std::get_if<Samples>(&op);
      if (samples == nullptr || !samples->boot) continue;
      const auto next = log_.boots->by_number.upper_bound(*samples->boot);
      if (next != log_.boots->by_number.end() && next->second.offset >= kEarliestPlausibleUtc)
        bound = std::min(bound.value_or(next->second.offset), next->second.offset);
    }
    // A microsecond for each entry keeps those with the same bound in order.
    if (bound)
      *bound -=
          1 + std::clamp<std::int64_t>(head_ - static_cast<std::int64_t>(entry.seq), 0, 1'000'000);
    return bound;
  }

 private:
  static std::int64_t millis_of(Hlc clock) { return static_cast<std::int64_t>(clock.millis()); }
  // An import or a forecast is no bound, so a time must lie between the clocks of both entries.
  void add(Seq seq, UtcMicros time, Hlc clock) {
    if (time >= kEarliestPlausibleUtc && time / 1000 <= millis_of(clock)) dated_.emplace(seq, time);
  }

  const Catalog::Log& log_;
  std::map<Seq, UtcMicros> dated_;
  std::int64_t head_ = 0;
};

}  // namespace

Result<std::shared_ptr<Tail>> Tail::open(const std::string& path, std::string stream) {
  DUNLIN_ASSIGN(Follower follower, Follower::open(path));
  DUNLIN_ASSIGN(const std::vector<FollowedLog> logs, follower.poll());
  std::shared_ptr<Tail> tail(new Tail(std::move(follower), path));
  tail->stream_ = std::move(stream);
  for (const FollowedLog& log : logs) tail->taken_[log.log] = log.held;
  if (auto replaced = Replacements::beside(path); replaced.ok()) tail->replaced_ = *replaced;
  return tail;
}

Result<std::shared_ptr<Tail>> Tail::open_by_author(const std::string& path) {
  DUNLIN_ASSIGN(std::shared_ptr<Tail> tail, open(path, ""));
  tail->replaced_ = {};
  tail->summaries_ = true;
  return tail;
}

Result<std::shared_ptr<Tail>> Tail::open_track(const std::string& path, Track track) {
  DUNLIN_ASSIGN(Follower follower, Follower::open(path));
  std::shared_ptr<Tail> tail(new Tail(std::move(follower), path));
  tail->track_ = track;
  return tail;
}

void Tail::select(std::set<NodeId> nodes) {
  selected_ = std::move(nodes);
  std::erase_if(unselected_, [&](const auto& each) {
    if (!selected_->contains(each.first.node)) return false;
    waited_.erase(each.first);
    changed_.push_back(each.second);
    return true;
  });
}

void Tail::skip_waiting() {
  for (const LogId& log : std::exchange(waited_, {})) {
    taken_[log].insert(unselected_.at(log).held);
    unselected_.erase(log);
  }
  for (const auto& [id, log] : unselected_) waited_.insert(id);
}

// Finds the logs that have new entries, or whose stream definitions may have arrived.
Result<void> Tail::find_changes() {
  DUNLIN_ASSIGN(const std::vector<FollowedLog> logs, follower_.poll());
  for (const FollowedLog& log : logs) {
    if (log.log.track != track_.value_or(log.log.track)) continue;
    undefined_.erase(log.log);
    if (selected_ && !selected_->contains(log.log.node)) {
      unselected_[log.log] = log;
    } else {
      changed_.push_back(log);
    }
  }
  if (std::exchange(catalog_version_, follower_.catalog_version()) == follower_.catalog_version())
    return {};
  for (const auto& [id, log] : std::exchange(undefined_, {})) changed_.push_back(log);
  return {};
}

Result<std::vector<Reading>> Tail::next() {
  for (bool looked = false; !looked || !changed_.empty();) {
    if (changed_.empty()) {
      DUNLIN_TRY(find_changes());
      looked = true;
      continue;
    }
    const FollowedLog log = changed_.front();
    changed_.pop_front();
    const auto found = follower_.next(log, taken_[log.log]);
    if (!found.ok()) follower_.rescan();
    DUNLIN_ASSIGN(const auto segment, found);
    if (!segment) continue;
    DUNLIN_ASSIGN(const std::vector<Entry> entries, segment->entries());
    // No correction touches a track of reports.
    if (!track_) {
      const auto present = watch_.get();
      if (!present.ok()) changed_.push_front(log);
      DUNLIN_ASSIGN(corrections_, present);
    }
    DUNLIN_ASSIGN(const auto catalog, follower_.catalog(replaced_, corrections_));
    const Catalog::Log* const known = catalog->find(log.log);
    bool defined = is_defined(known, entries);
    // The log may still have compacted segments whose readings and definitions were purged.
    if (!defined && known != nullptr && known->purged) {
      const auto covered = storage::History(follower_.db()).coverage(known->id);
      defined = covered.ok() && covered->entries.contains(segment->interval);
    }
    if (!defined) {
      undefined_[log.log] = log;
      continue;
    }
    taken_[log.log].insert(segment->fresh);
    changed_.insert(segment->continues ? changed_.begin() : changed_.end(), log);
    if (known == nullptr) return std::vector<Reading>();
    if (!segment->lack.streams.empty()) note_missed(*known, *segment);
    return readings_of(*catalog, *known, *segment, entries);
  }
  return std::vector<Reading>();
}

bool Tail::is_defined(const Catalog::Log* log, const std::vector<Entry>& entries) {
  return std::ranges::all_of(entries, [log](const Entry& entry) {
    return std::ranges::all_of(entry.ops, [&](const Op& op) {
      const auto* const samples = std::get_if<Samples>(&op);
      return samples == nullptr ||
             (log != nullptr && (entry.seq > log->last || log->over_quota ||
                                 log->definitions->contains(samples->stream)));
    });
  });
}

bool Tail::wants(const Catalog::Shape& shape) const {
  if (summaries_ && shape.summary) return true;
  return stream_.empty() ? track_ || !is_internal_stream(shape.stream->name)
                         : shape.stream->name == stream_;
}

void Tail::note_missed(const Catalog::Log& log, const FollowedSegment& segment) {
  const std::set<std::string>& lacking = segment.lack.streams;
  const UtcMicros now = utc_now();
  for (const auto& [id, shape] : *log.definitions) {
    if (!wants(*shape) || !(lacking.contains("") || lacking.contains(shape->written))) continue;
    UtcMicros& latest = missed_[shape->stream->name];
    latest = std::max(latest, segment.times.empty() ? now : std::min(segment.times.last, now));
  }
}

Result<std::vector<Reading>> Tail::readings_of(const Catalog& catalog, const Catalog::Log& log,
                                               const FollowedSegment& segment,
                                               const std::vector<Entry>& entries) {
  SegmentRows rows;
  DUNLIN_TRY(rows.decode(segment, log, {}));
  Corrector corrector(follower_.db(), catalog);
  DUNLIN_ASSIGN(const bool corrected, corrector.touches(log, segment.interval));
  if (corrected) DUNLIN_TRY(corrector.apply(log, rows));
  std::set<Seq> imported;
  for (const SegmentRows::Part& part : rows.parts()) {
    if (part.columns->shape->stream->name == kImportMarks) imported.insert(part.seq);
  }
  // Rules order readings by time, so an undated one must get a place before the later entries.
  const auto needs_place = [&](const SegmentRows::Part& part) {
    return summaries_ && (!part.started || part.provisional);
  };
  UndatedBounds bounds(log);
  if (std::ranges::any_of(rows.parts(), needs_place))
    DUNLIN_TRY(bounds.read(follower_, rows, entries));
  const Seq newest = taken_[log.log].last().value_or(0);
  std::vector<Reading> readings;
  for (const SegmentRows::Part& part : rows.parts()) {
    const SegmentRows::Columns& columns = *part.columns;
    const std::vector<Field>& fields = columns.shape->fields;
    const auto entry = std::ranges::lower_bound(entries, part.seq, {}, &Entry::seq);
    if (columns.shape->summary && !summaries_ && catalog.has_history()) {
      const std::string_view stream = summarised_stream(columns.shape->stream->name);
      if (stream_.empty() || stream_ == stream) withheld_.emplace(stream);
    }
    if (!segment.fresh.contains(part.seq) || part.seq > log.last || !wants(*columns.shape))
      continue;
    // A stale clock must not make a live reading look late, so rules take the time of its arrival.
    const bool dated = !(summaries_ && part.provisional);
    const std::optional<UtcMicros> bound = needs_place(part) ? bounds.of(*entry) : std::nullopt;
    TimeSpan times;
    for (std::size_t row = part.begin; row < part.end; ++row) {
      if (const auto time = part.time(row)) times.extend({*time, *time});
    }
    for (std::size_t row = part.begin; row < part.end; ++row) {
      readings.push_back({dated && part.time(row) ? Value(*part.time(row)) : Value(),
                          columns.shape->stream->name,
                          log.node,
                          log.name,
                          {},
                          entry->hlc.value,
                          columns.tags(row),
                          log.log.track == kWithheldTrack});
      readings.back().may_be_forecast = may_be_forecast(times);
      readings.back().imported = imported.contains(part.seq);
      // A device that does not know the time stamps its entries with an old clock, so rules would
      // take the reading for a forecast. Readers of a track need the stamps for their order.
      if (!track_ && part.started.value_or(0) != 0 && part.time(row) > 0)
        readings.back().logged = static_cast<std::uint64_t>(*part.time(row) / 1000) << 16;
      if (bound) {
        readings.back().time = *bound;
        readings.back().logged = static_cast<std::uint64_t>(*bound / 1000) << 16;
      } else if (needs_place(part)) {
        readings.back().overtaken_by = newest > segment.interval.last ? newest - part.seq : 0;
      }
      for (std::size_t i = 0; i < std::min(fields.size(), columns.fields.size()); ++i) {
        if (fields[i].type == FieldType::tag) continue;
        const Datum value = exact_meaning_of(columns.fields[i], row, fields[i], false);
        if (!value.is_null()) readings.back().fields.emplace_back(fields[i].name, value.value());
        if (value.kind == Datum::Kind::text && columns.shape->traits[i].numeric &&
            !value.as_number())
          readings.back().words.push_back(fields[i].name);
        if (!fields[i].unit.empty() && value.is_number() &&
            (value.number() == 0 || value.number() == 1))
          readings.back().amounts.push_back(fields[i].name);
      }
    }
  }
  return readings;
}

}  // namespace dunlin::series
