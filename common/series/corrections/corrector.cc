#include "common/series/corrections/corrector.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <mutex>
#include <set>

#include "common/base/problems/problem.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/codec/segment_codec.h"
#include "common/series/datum.h"
#include "common/series/rollups/rolled_points.h"
#include "common/series/rollups/rollup_codec.h"
#include "common/series/rollups/summary_head.h"
#include "common/series/warnings/long_integers.h"
#include "common/series/warnings/read_set.h"
#include "common/storage/history/history.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

using Action = Correction::Action;
using ColumnKind = Correction::Column::Kind;

bool overlaps_time(const Correction& correction, UtcMicros time_min, UtcMicros time_max) {
  return correction.time_min <= time_max && time_min <= correction.time_max;
}

void set_tag(Tags& tags, const std::string& key, const std::string& value) {
  std::erase_if(tags, [&key](const auto& tag) { return tag.first == key; });
  if (!value.empty()) tags.emplace_back(key, value);
  std::ranges::sort(tags);
}

// Returns a column that is the same for all readings of a log, or NULL for any other column. A
// later rename of the device must not change what the correction selects.
Value value_of_log(const Correction& correction, const Correction::Column& column,
                   const Catalog::Log& log) {
  if (column.kind == ColumnKind::device) return log.name_at(correction.time);
  if (column.kind == ColumnKind::node) return log.node;
  return column.kind == ColumnKind::epoch ? Value(log.epoch) : Value();
}

const FieldColumn* decoded_field(const SegmentRows::Columns& columns, int field) {
  const auto at = static_cast<std::size_t>(field);
  return at < columns.fields.size() && columns.fields[at].decoded() ? &columns.fields[at] : nullptr;
}

Value field_value(const SegmentRows::Columns& columns, int field, std::size_t row) {
  const FieldColumn* const cells = decoded_field(columns, field);
  if (cells == nullptr) return {};
  const Field& declared = columns.shape->fields[static_cast<std::size_t>(field)];
  if (declared.type == FieldType::tag && cells->tag_value(row).empty()) return {};
  return exact_meaning_of(*cells, row, declared, false).value();
}

// Turns a text into a number, as a numeric column of SQL does.
Value with_affinity(Value value, const std::string& type) {
  const auto* const text = std::get_if<std::string>(&value);
  if (text == nullptr || type == "TEXT") return value;
  const Datum number = meaning_of(*text, {.name = {}, .type = FieldType::text}, true);
  return number.is_null() ? value : number.value();
}

// Returns a value as SQL shows it in a column of this type.
Value as_shown(Value value, const std::string& type) {
  if (type == "TEXT" || type == "NUMERIC") return value;
  value = with_affinity(std::move(value), type);
  return std::holds_alternative<std::string>(value) ? Value() : value;
}

// Converts a value for a field.
SegmentRows::Value cell_of(const Value& value, const Field& field) {
  if (const auto* text = std::get_if<std::string>(&value)) return {CellTag::text, 0, *text};
  const auto* const integer = std::get_if<std::int64_t>(&value);
  const auto* const real = std::get_if<double>(&value);
  if (integer == nullptr && real == nullptr) return {};
  const bool is_real = field.type == FieldType::decimal || field.type == FieldType::float64;
  if (integer != nullptr && !is_real) return {CellTag::integer, *integer};
  const double number = integer != nullptr ? static_cast<double>(*integer) : *real;
  if (!is_real && number == std::trunc(number) && std::fabs(number) < 9e15)
    return {CellTag::integer, static_cast<std::int64_t>(number)};
  return {CellTag::real, std::bit_cast<std::int64_t>(number)};
}

bool may_meet(const CorrectionSql::Ranges& ranges, const Value& value) {
  if (std::holds_alternative<std::string>(value)) return true;
  const auto* const integer = std::get_if<std::int64_t>(&value);
  const auto* const real = std::get_if<double>(&value);
  if (integer == nullptr && real == nullptr) return false;
  const double number = integer != nullptr ? static_cast<double>(*integer) : *real;
  return ranges.overlap(number, number);
}

// Returns whether a step of a schema needs the rules for summaries of withheld readings. A tag is
// renamed as in any other schema.
bool corrects_summaries(const Catalog::Step& step, const Catalog::Shape& shape) {
  return shape.summary && (step.correction->action != Action::rename_field || !step.totals.empty());
}

// Returns the place of an assigned column among Correction::columns.
std::size_t column_index(const Correction& correction, const std::string& name) {
  return static_cast<std::size_t>(correction.column(name) - correction.columns.data());
}

// Returns the fields of a summary that a step deletes or may make wrong. A summary that cannot
// follow the step also loses `_readings`, as a mark of that.
std::vector<int> lost_fields(const Catalog::Step& step, const Catalog::Shape& shape,
                             Reach reached) {
  const Correction& correction = *step.correction;
  const Catalog::SummaryPlaces& places = *shape.summary;
  std::vector<int> fields;
  if (reached == Reach::some) fields.push_back(static_cast<int>(places.readings));
  const auto add = [&](const Catalog::TotalsPlaces& totals) {
    std::ranges::copy_if(totals, std::back_inserter(fields), [](int place) { return place >= 0; });
  };
  if (correction.action == Action::rename_field) {
    add(step.totals[0]);
  } else if (correction.action == Action::update && !correction.sets_tags()) {
    for (const Correction::Assignment& each : correction.set)
      add(step.totals[column_index(correction, each.column)]);
  } else {
    for (std::size_t i = 0; i < shape.fields.size(); ++i) {
      if (shape.fields[i].type != FieldType::tag && i != places.seconds && i != places.readings &&
          i != places.epoch && i != places.first && i != places.last && i != places.bytes)
        fields.push_back(static_cast<int>(i));
    }
  }
  return fields;
}

// Moves the values of a field into the readings that lack another one. Returns `some`, and changes
// nothing, unless that is exact.
Reach join_fields(RolledHour& hour, std::size_t from, std::size_t to) {
  if (!hour.fields.contains(from)) return Reach::none;
  if (hour.totals(to).count < hour.readings) {
    std::vector<Rollup>& both = hour.fields[to];
    for (const Rollup& each : hour.fields[from]) {
      if (std::ranges::any_of(both, std::bind_front(&TimeSpan::overlaps, each.times),
                              &Rollup::times))
        return Reach::some;
    }
    std::ranges::copy(hour.fields[from], std::back_inserter(both));
    std::ranges::stable_sort(both, {}, &Rollup::order);
  }
  hour.fields.erase(from);
  return Reach::all;
}

// Queries, compaction, sinks and rules all apply corrections, and the status speaks for them all.
struct FailedCorrections {
  static FailedCorrections& all() {
    static FailedCorrections instance;
    return instance;
  }
  void add(const std::string& id, const std::string& why) {
    const std::lock_guard lock(mutex);
    if (reasons.try_emplace(id, why).second)
      telemetry::warn("correction_failed", {{"id", id}, {"reason", why}});
  }

  std::mutex mutex;
  std::map<std::string, std::string> reasons;  // by id
};

Error failure_of(const Correction& correction, const Error& error) {
  if (correction.id.empty() || error.code != Errc::invalid_argument) return error;
  FailedCorrections::all().add(correction.id, foreign_text(error.context, 100));
  return {Errc::invalid_argument, "the correction of " + utc_second_text(correction.time) +
                                      " cannot be applied (" + error.context +
                                      "); undo it, or ask for the original values"};
}

bool has_column(const Correction& correction, ColumnKind kind) {
  return std::ranges::count(correction.columns, kind, &Correction::Column::kind) > 0;
}

bool selects_author(const Correction& correction, const Catalog::Log& log) {
  const auto is_own = [&log](const auto& each) { return each.first.node == log.log.node; };
  // The points of a replaced device merge with those of its successor.
  return (correction.entries.empty() || log.stamp != 0 ||
          std::ranges::any_of(correction.entries, is_own)) &&
         (correction.nodes.empty() || std::ranges::count(correction.nodes, log.node) > 0 ||
          std::ranges::count(correction.nodes, log.log.node.to_string()) > 0);
}

void add_to_stamp(storage::Stamp& stamp, const Correction& correction, const Catalog::Log& log) {
  stamp = xxh64(as_bytes(correction.id), stamp + (correction.purged ? 1 : 0));
  if (has_column(correction, ColumnKind::device))
    stamp = xxh64(as_bytes(log.name_at(correction.time)), stamp);
}

// Returns how many of the writes behind an hour a step covers. `in_log` is like reach_in_log().
template <typename InLog>
Result<Reach> reach_in_writes(const Catalog& catalog, const Catalog::Step& step, const Chunk& chunk,
                              const RolledPoints& points, const RolledHour& hour, InLog in_log) {
  DUNLIN_ASSIGN(const Reach own, in_log(*step.correction, *chunk.log, chunk.info.entries));
  if (points.writes.empty() || !points.merged.overlaps(hour.times())) return own;
  // Of two joined fields, that of the later write counts.
  const auto has = [&hour](int field) {
    return hour.fields.contains(static_cast<std::size_t>(field));
  };
  if (step.correction->action == Action::rename_field &&
      std::ranges::count_if(step.fields, has) == 2)
    return Reach::some;
  for (const auto& [log, entries] : points.writes) {
    DUNLIN_ASSIGN(const Reach other,
                  in_log(*step.correction, log_of_writes(catalog, chunk, log), entries));
    if (other != own) return Reach::some;
  }
  return own;
}

}  // namespace

std::string correction_failure(const std::string& id) {
  FailedCorrections& failed = FailedCorrections::all();
  const std::lock_guard lock(failed.mutex);
  return failed.reasons.contains(id) ? failed.reasons.at(id) : "";
}

Result<void> Corrector::pass_over(const Correction& correction, const Catalog::Log& log,
                                  const Error& error) {
  if (correction.id.empty() || error.code != Errc::invalid_argument) return error;
  ++failures_;
  const std::string why =
      foreign_text(error.context, 100) + ", in a reading of " + foreign_text(log.name);
  FailedCorrections::all().add(correction.id, why);
  if (read_set_ != nullptr)
    read_set_->warn(Warning::Code::uncorrected,
                    "Some readings stay unchanged by a correction that fails for them:",
                    "that of " + utc_second_text(correction.time) + " (" + why + ")");
  return {};
}

Tags tags_after(const Correction& correction, Tags tags) {
  if (correction.action == Action::rename_field) {
    const std::string value(tag_value(tags, correction.old_name));
    set_tag(tags, correction.old_name, "");
    if (tag_value(tags, correction.new_name).empty()) set_tag(tags, correction.new_name, value);
  } else if (correction.sets_tags()) {
    for (const auto& [name, value] : correction.set)
      set_tag(tags, correction.column(name)->declared, value);
  }
  return tags;
}

bool deletes_values(const Correction& correction) {
  const auto clears = [](const Correction::Assignment& each) {
    return lower(each.value) == "null";
  };
  return correction.action == Action::remove || std::ranges::any_of(correction.set, clears);
}

UtcMicros clock_for(const Correction& correction, const Catalog::Log& log) {
  if (correction.lags.empty()) return correction.written_before;
  const auto lag = correction.lags.find(log.log.node.to_string());
  return correction.written_before -
         (lag == correction.lags.end() ? 0 : std::clamp<UtcMicros>(lag->second, 0, kLatestUtc));
}

storage::Stamp stamp_of(const Chunk& chunk) {
  storage::Stamp stamp = chunk.log->stamp;
  if (!chunk.series.corrections) return stamp;
  const Catalog::Shape& shape = *chunk.shape;
  TimeSpan times = chunk.times();
  if (shape.summary) times.last = saturating_add(times.last, kSummaryMicrosMax);
  for (const std::size_t i : chunk.series.corrections->steps) {
    const Catalog::Step& step = shape.steps[i];
    if (!step.correction->times().overlaps(times)) continue;
    add_to_stamp(stamp, *step.correction, *chunk.log);
    for (const int place : step.fields) stamp = stamp * 31 + static_cast<std::uint64_t>(place);
  }
  if (!shape.stream->joins || !shape.has_points()) return stamp;
  // A correction of another series may decide which point replaces which.
  for (const Correction* const each : shape.stream->corrections) {
    if (each->times().overlaps(times)) add_to_stamp(stamp, *each, *chunk.log);
  }
  return stamp;
}

bool selects_log(const Correction& correction, const Catalog::Log& log) {
  const auto is_summarised = [&log](const auto& each) {
    return log.log.track == kSummariesTrack && each.first.track == kWithheldTrack &&
           each.first.node == log.log.node;
  };
  if (!correction.entries.empty() && !correction.entries.contains(log.log) &&
      std::ranges::none_of(correction.entries, is_summarised))
    return false;
  return selects_author(correction, log);
}

Result<CorrectionSql::Compiled*> Corrector::compiled(const Correction& correction) {
  if (correction.action == Action::unknown)
    return failure_of(correction, {Errc::invalid_argument, "this version cannot read it"});
  Result<CorrectionSql::Compiled*> sql =
      (sql_ != nullptr ? *sql_ : catalog_.correction_cache().sql).compile(correction);
  return sql.ok() ? sql : failure_of(correction, sql.error());
}

// ---- moved entries ----

Result<void> MovedEntries::read(storage::Connection& db, const LogId& log, Seq seq) {
  if (seq <= known_) return {};
  // Entries move only between epochs. A stored entry has its Lineage stored, too.
  DUNLIN_ASSIGN(
      storage::Statement select,
      db.cached("SELECT (SELECT last FROM segments WHERE log = l.id ORDER BY first DESC LIMIT 1),"
                " EXISTS(SELECT 1 FROM logs WHERE node = ?1 AND epoch != ?2)"
                " FROM logs l WHERE node = ?1 AND epoch = ?2 AND track = ?3"));
  DUNLIN_ASSIGN(const bool found, select.with(log).step());
  if (!found) return {};
  if (select.integer(1) != 0) {
    const int length_max = sqlite3_limit(db.raw(), SQLITE_LIMIT_LENGTH, INT32_MAX);
    const Result<void> done = read_lineages(db, log);
    sqlite3_limit(db.raw(), SQLITE_LIMIT_LENGTH, length_max);
    if (!done.ok()) return done.error();
  }
  known_ = storage::loaded(select.integer(0));
  return {};
}

Result<void> MovedEntries::read_lineages(storage::Connection& db, const LogId& log) {
  constexpr std::size_t kMovedClocksMax = 4'000'000;  // bounds the memory for a hostile log
  DUNLIN_ASSIGN(storage::Statement rows,
                db.cached("SELECT body FROM segments WHERE log ="
                          " (SELECT id FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3)"
                          " AND last > ?4 ORDER BY first"));
  const LogId control = log.control();
  rows.with(control, control_read_);
  DUNLIN_FOR_EACH_ROW(rows) {
    const Result<std::vector<Entry>> entries = storage::entries_of(rows.blob(0));
    if (!entries.ok()) continue;  // damage to track 0 must not hide the readings
    for (const Entry& entry : *entries) {
      if (entry.seq <= control_read_) continue;
      if (entry.seq == control_read_ + 1) control_read_ = entry.seq;
      if (entry.ops.size() != 1) continue;
      const std::optional<Lineage> lineage = lineage_in(entry.ops[0]);
      if (!lineage || lineage->track != log.track) continue;
      Seq seq = lineage->first;
      while (!clocks_.empty() && clocks_.back().first >= seq) clocks_.pop_back();
      const auto clocks = moved_clocks_in(entry.ops[0]);
      if (!clocks) continue;
      last_ = clocks->empty() ? seq : seq + clocks->size() - 1;
      moved_at_ = entry.hlc;
      if (clocks_.size() >= kMovedClocksMax) continue;
      for (const Hlc clock : *clocks) clocks_.emplace_back(seq++, clock);
    }
  }
  return {};
}

std::span<const MovedEntries::Clock> MovedEntries::among(Interval entries) const {
  const auto begin = std::ranges::lower_bound(clocks_, entries.first, {}, &Clock::first);
  return {begin, std::ranges::upper_bound(begin, clocks_.end(), entries.last, {}, &Clock::first)};
}

Result<std::span<const MovedEntries::Clock>> Corrector::moved(const Catalog::Log& log,
                                                              Interval entries) {
  MovedEntries& all = catalog_.correction_cache().moved[log.id];
  DUNLIN_TRY(all.read(db_, log.log, entries.last));
  return all.among(entries);
}

// ---- where in a log a correction ends ----

// Returns the clocks of one range of history or one segment near the middle of some entries, or
// near their open end. Entries between two equal clocks may be left out.
Result<CorrectionCache::Clocks> Corrector::read_clocks(const Catalog::Log& log, Interval entries) {
  const Seq middle = entries.last >= kSeqMax ? kSeqMax : entries.first + entries.size() / 2;
  CorrectionCache::Clocks found;
  const auto add = [&](Seq first, Seq last, Hlc clock) {
    first = std::max(first, entries.first);
    last = std::min(last, entries.last);
    if (first <= last) found.emplace_back(first, micros_of(clock));
    if (first < last) found.emplace_back(last, micros_of(clock));
  };
  const auto near = [](const std::string& column, const std::string& table, bool before) {
    return "SELECT " + column + " FROM " + table +
           " WHERE rowid = (SELECT r FROM (SELECT rowid AS r," + " first, last FROM " + table +
           " WHERE log = ?1 AND first " +
           (before ? "<= ?2 ORDER BY first DESC" : "> ?2 ORDER BY first") +
           " LIMIT 8) WHERE last >= ?3 AND first <= ?4)";
  };
  for (const bool before : {true, false}) {
    if (const storage::History history(db_); catalog_.has_history()) {
      DUNLIN_ASSIGN(const auto ranges, history.select<storage::EntryRange>(
                                           near("record", "history_ranges", before), log.id, middle,
                                           entries.first, entries.last));
      for (const storage::EntryRange& range : ranges) {
        DUNLIN_ASSIGN(const storage::EntryClocks clocks, history.clocks(log.id, range));
        for (std::size_t i = 0; i < clocks.size(); ++i) {
          add(std::max(clocks[i].first, range.entries.first),
              std::min(i + 1 < clocks.size() ? clocks[i + 1].first - 1 : kSeqMax,
                       range.entries.last),
              clocks[i].second);
        }
      }
    }
    if (!found.empty()) break;
    DUNLIN_ASSIGN(storage::Statement select, db_.cached(near("body", "segments", before)));
    const int length_max = sqlite3_limit(db_.raw(), SQLITE_LIMIT_LENGTH, INT32_MAX);
    const Result<bool> stored = select.with(log.id, middle, entries.first, entries.last).step();
    sqlite3_limit(db_.raw(), SQLITE_LIMIT_LENGTH, length_max);
    if (!stored.ok()) return stored.error();
    if (!*stored) continue;
    DUNLIN_ASSIGN(const std::vector<Entry> all, storage::entries_of(select.blob(0)));
    for (const Entry& entry : all) add(entry.seq, entry.seq, entry.hlc);
    break;
  }
  return found;
}

// Learns the clocks of some entries between `low` and `high`, without these two. Returns false if
// the database has none of them. It keeps the first and the last, and those around `clock`.
Result<bool> Corrector::probe(const Catalog::Log& log, Seq low, Seq high, UtcMicros clock) {
  DUNLIN_ASSIGN(const CorrectionCache::Clocks found, read_clocks(log, {low + 1, high - 1}));
  CorrectionCache::Clocks& clocks = catalog_.correction_cache().clocks[log.id];
  for (std::size_t i = 0; i < found.size(); ++i) {
    if (i == 0 || i + 1 == found.size() ||
        (found[i - 1].second < clock) != (found[i + 1].second < clock))
      clocks.insert(std::ranges::upper_bound(clocks, found[i]), found[i]);
  }
  return !found.empty();
}

Result<UtcMicros> Corrector::clock_of(const Catalog::Log& log, Seq seq) {
  const CorrectionCache::Clocks& clocks = catalog_.correction_cache().clocks[log.id];
  while (true) {
    const auto known = std::ranges::lower_bound(clocks, std::pair(seq, kAllTimes.first));
    if (known != clocks.end() && known->first == seq) return known->second;
    DUNLIN_ASSIGN(const bool found, probe(log, seq - 1, seq + 1, 0));
    if (!found) return 0;
  }
}

// Returns the last entry that was written before a correction. The answer is right for `entries`.
// The clock of a log never goes back, so a binary search finds that entry.
Result<Seq> Corrector::last_covered(const Correction& correction, const Catalog::Log& log,
                                    Interval entries) {
  if (correction.is_standing() || !correction.entries.empty()) return kSeqMax;
  if (const auto head = correction.heads.find(log.log); head != correction.heads.end())
    return head->second;
  const UtcMicros clock = clock_for(correction, log);
  const CorrectionCache::Clocks* const clocks = &catalog_.correction_cache().clocks[log.id];
  while (true) {
    const auto later = std::partition_point(
        clocks->begin(), clocks->end(), [clock](const auto& each) { return each.second < clock; });
    const Seq low = later == clocks->begin() ? 0 : std::prev(later)->first;
    const Seq high = later == clocks->end() ? kSeqMax + 1 : later->first;
    if (low >= entries.last || high <= entries.first || high <= low + 1) return low;
    DUNLIN_ASSIGN(const bool found, probe(log, low, high, clock));
    // Retention deleted the entries in between before this node knew the correction.
    if (!found) return high - 1;
  }
}

// Returns those of some entries that were first written before a correction.
Result<IntervalSet> Corrector::covered_among(const Correction& correction, const Catalog::Log& log,
                                             Interval entries) {
  DUNLIN_ASSIGN(const Seq last, last_covered(correction, log, entries));
  IntervalSet covered;
  if (const Seq end = std::min(last, entries.last); entries.first <= end)
    covered.insert({entries.first, end});
  if (last >= entries.last) return covered;
  DUNLIN_ASSIGN(const auto clocks, moved(log, entries));
  const UtcMicros limit = clock_for(correction, log);
  for (const auto& [seq, clock] : clocks) {
    if (micros_of(clock) < limit) covered.insert({seq, seq});
  }
  return covered;
}

Result<std::pair<Seq, UtcMicros>> Corrector::newest_entry(const Catalog::Log& log) {
  const CorrectionCache::Clocks* const clocks = &catalog_.correction_cache().clocks[log.id];
  for (bool found = true; found;) {
    DUNLIN_ASSIGN(found, probe(log, clocks->empty() ? 0 : clocks->back().first, kSeqMax + 1, 0));
  }
  return clocks->empty() ? std::pair<Seq, UtcMicros>() : clocks->back();
}

Result<Reach> Corrector::reach_in_log(const Correction& correction, const Catalog::Log& log,
                                      Interval entries) {
  if (!selects_log(correction, log)) return Reach::none;
  // A summary may be written after a correction that covers its readings.
  if (log.log.track == kSummariesTrack) return Reach::some;
  if (!correction.entries.empty()) {
    const IntervalSet others = correction.entries.at(log.log).complement(entries);
    return others.empty() ? Reach::all : others.contains(entries) ? Reach::none : Reach::some;
  }
  DUNLIN_ASSIGN(const IntervalSet covered, covered_among(correction, log, entries));
  return covered.empty() ? Reach::none : covered.contains(entries) ? Reach::all : Reach::some;
}

// ---- decoded readings ----

Result<bool> Corrector::touches(const Catalog::Log& log, Interval entries,
                                const WantedFields& wanted) {
  if (!log.corrected) return false;
  for (const auto& [id, shape] : *log.definitions) {
    if (shape->steps.empty() || !wanted.includes(*shape)) continue;
    // The newest correction covers the most entries, so it usually ends the loop.
    for (auto step = shape->steps.rbegin(); step != shape->steps.rend(); ++step) {
      if (step->correction->action == Action::rename_field && step->fields.empty() &&
          step->totals.empty())
        continue;
      DUNLIN_ASSIGN(const Reach reached, reach_in_log(*step->correction, log, entries));
      if (reached != Reach::none) return true;
    }
  }
  return false;
}

Result<bool> Corrector::covers(const Correction& correction, const Catalog::Log& log,
                               const Catalog::Shape& shape, Seq seq) {
  if (!std::ranges::binary_search(shape.steps, &correction, {}, &Step::correction)) return false;
  DUNLIN_ASSIGN(const Reach reached, reach_in_log(correction, log, {seq, seq}));
  return reached == Reach::all;
}

// Calls `take` for each reading of a part that a step selects among the `covered` entries, or all.
Result<void> Corrector::select(const Step& step, const Catalog::Log& log,
                               const SegmentRows::Part& part, const IntervalSet* covered,
                               const TakeRow& take) {
  const Correction& correction = *step.correction;
  if (!correction.entries.empty() && !correction.entries.contains(log.log)) return {};
  const SegmentRows::Columns& columns = *part.columns;
  CorrectionSql::Compiled* sql = nullptr;
  if (!correction.condition.empty() || correction.action == Action::unknown ||
      (!correction.set.empty() && !correction.sets_tags())) {
    DUNLIN_ASSIGN(sql, compiled(correction));
  }
  const IntervalSet* const entries =
      correction.entries.empty() ? nullptr : &correction.entries.at(log.log);
  // A device that does not know the time stamps its entries with an old clock.
  const bool by_time = part.started.value_or(0) != 0 && !correction.is_standing() && !entries &&
                       !correction.heads.contains(log.log);
  std::size_t row = 0;
  const CorrectionSql::Row value_at = [&](std::size_t i) -> Value {
    const Correction::Column& column = correction.columns[i];
    if (column.kind == ColumnKind::seq) return static_cast<std::int64_t>(part.seq_at(row));
    if (column.kind == ColumnKind::time) return part.time(row) ? Value(*part.time(row)) : Value();
    if (column.kind != ColumnKind::field && column.kind != ColumnKind::tag)
      return value_of_log(correction, column, log);
    return as_shown(field_value(columns, step.fields[i], row), column.type);
  };
  const auto has_tags = [&] {
    for (std::size_t i = 0; i < step.tags.size(); ++i) {
      const FieldColumn* const tag = decoded_field(columns, step.tags[i]);
      if (std::ranges::count(correction.tags[i].values, tag ? tag->tag_value(row) : "") == 0)
        return false;
    }
    return true;
  };
  const auto in_ranges = [&](const CorrectionSql::Ranges& ranges) {
    return may_meet(ranges, value_at(ranges.column));
  };
  std::vector<Value> values;
  for (row = part.begin; row < part.end; ++row) {
    const std::optional<UtcMicros> time = part.time(row);
    if (time ? !overlaps_time(correction, *time, *time) : correction.has_time_range()) continue;
    if ((covered && !covered->contains(part.seq_at(row))) ||
        (entries && !entries->contains(part.seq_at(row))))
      continue;
    if ((by_time && time > correction.written_before) || !has_tags()) continue;
    if (sql != nullptr) {
      if (!std::ranges::all_of(sql->ranges, in_ranges)) continue;
      const Result<bool> met = sql->run(value_at, values);
      if (!met.ok()) DUNLIN_TRY(pass_over(correction, log, met.error()));
      if (!met.ok() || !*met) continue;
    }
    take(row, values);
  }
  return {};
}

Result<void> Corrector::apply(const Step& step, const Catalog::Log& log,
                              const SegmentRows::Columns& columns, Interval entries,
                              SegmentRows& rows) {
  const Correction& correction = *step.correction;
  if (corrects_summaries(step, *columns.shape))
    return apply_to_summaries(step, log, columns, entries, rows);
  const bool joins = correction.action == Action::rename_field;
  if (joins && step.fields.empty()) return {};
  DUNLIN_ASSIGN(const IntervalSet covered, covered_among(correction, log, entries));
  if (covered.empty()) return {};
  const IntervalSet* const only = covered.contains(entries) ? nullptr : &covered;
  std::vector<SegmentRows::Change> changes;
  const auto set = [&](int field, const Value& value) {
    const auto at = static_cast<std::size_t>(field);
    if (decoded_field(columns, field) != nullptr)
      changes.back().values.emplace_back(at, cell_of(value, columns.shape->fields[at]));
  };
  const TakeRow take = [&](std::size_t row, const std::vector<Value>& values) {
    const Value old = joins ? field_value(columns, step.fields[0], row) : Value();
    if (joins && old == Value()) return;
    changes.push_back({rows.index_of(columns), row, correction.action == Action::remove, {}});
    if (joins) {
      if (field_value(columns, step.fields[1], row) == Value()) set(step.fields[1], old);
      set(step.fields[0], {});
    }
    for (std::size_t i = 0; i < correction.set.size(); ++i) {
      const Correction::Column* const column = correction.column(correction.set[i].column);
      set(step.fields[static_cast<std::size_t>(column - correction.columns.data())],
          correction.sets_tags() ? correction.set[i].value
                                 : with_affinity(values[i], column->type));
    }
  };
  // The logical clock of a reading without a time does not say when it was written.
  const bool by_clock = !correction.is_standing() && correction.entries.empty() &&
                        correction.written_before < kLatestUtc &&
                        !correction.heads.contains(log.log);
  for (const SegmentRows::Part& part : rows.parts()) {
    if (part.columns == &columns && (part.started || !by_clock))
      DUNLIN_TRY(select(step, log, part, only, take));
  }
  if (!changes.empty()) rows.change(std::move(changes));
  return {};
}

Result<void> Corrector::apply(const Catalog::Log& log, SegmentRows& rows, const Correction* only) {
  struct Extent {
    Interval entries{kSeqMax, 0};
    UtcMicros time_min = kAllTimes.last, time_max = kAllTimes.first;
  };
  std::map<const SegmentRows::Columns*, Extent> extents;
  for (const SegmentRows::Part& part : rows.parts()) {
    if (part.columns->shape->steps.empty()) continue;
    Extent& extent = extents[part.columns];
    for (std::size_t row = part.begin; row < part.end; ++row) {
      extent.entries.first = std::min(extent.entries.first, part.seq_at(row));
      extent.entries.last = std::max(extent.entries.last, part.seq_at(row));
      const UtcMicros time = part.time(row).value_or(0);
      extent.time_min = std::min(extent.time_min, time);
      const bool has_period = part.columns->shape->summary && !is_open_end(time);
      extent.time_max = std::max(extent.time_max, time + (has_period ? kSummaryMicrosMax : 0));
    }
  }
  for (const auto& [columns, extent] : extents) {
    for (const Step& step : columns->shape->steps) {
      if ((only == nullptr || only == step.correction) &&
          overlaps_time(*step.correction, extent.time_min, extent.time_max) &&
          selects_log(*step.correction, log))
        DUNLIN_TRY(apply(step, log, *columns, extent.entries, rows));
    }
  }
  return {};
}

Result<std::size_t> Corrector::count(const Step& step, const Catalog::Log& log,
                                     const SegmentRows::Part& part) {
  const Correction& correction = *step.correction;
  std::size_t count = 0;
  const auto take = [&](std::size_t row, const std::vector<Value>&) {
    const bool lacks_field = correction.action == Action::rename_field &&
                             field_value(*part.columns, step.fields.at(0), row) == Value();
    count += lacks_field ? 0 : 1;
  };
  if (selects_log(correction, log)) DUNLIN_TRY(select(step, log, part, nullptr, take));
  return count;
}

// ---- summaries of withheld readings ----

Result<Reach> Corrector::reach_in_period(const Correction& correction, const Catalog::Log& log,
                                         const Tags& tags, const SummaryHead& head, bool covered) {
  if (!selects_log(correction, log) || !overlaps_time(correction, head.first, head.last) ||
      (!covered && head.first > correction.written_before))
    return Reach::none;
  DUNLIN_ASSIGN(const bool selected, selects_tags(correction, log, tags));
  if (!selected) return Reach::none;
  bool whole = covered && correction.time_min <= head.first && head.last <= correction.time_max;
  if (!correction.entries.empty()) {
    const auto named = correction.entries.find({log.log.node, head.epoch, kWithheldTrack});
    if (named == correction.entries.end() || !named->second.intersects(head.entries))
      return Reach::none;
    whole = whole && named->second.contains(head.entries);
  }
  DUNLIN_ASSIGN(const bool raw_only, needs_readings(correction));
  return whole && !raw_only ? Reach::all : Reach::some;
}

Result<Reach> Corrector::reach_in_summary(const Step& step, const Catalog::Log& log,
                                          const Tags& tags, const SummaryHead& head, bool covered,
                                          const std::function<Totals(int place)>& cell) {
  const Correction& correction = *step.correction;
  if (correction.action == Action::rename_field)
    return cell(step.totals[0][0]).count > 0 ? Reach::some : Reach::none;
  DUNLIN_ASSIGN(const Reach reached, reach_in_period(correction, log, tags, head, covered));
  if (reached != Reach::some) return reached;
  // A summary may arrive after the preview has accepted a condition. Such a summary stays valid
  // if its extremes rule the condition out.
  DUNLIN_ASSIGN(const CorrectionSql::Compiled* const sql, compiled(correction));
  for (const CorrectionSql::Ranges& ranges : sql->ranges) {
    const auto& [count, min, max, sum] = step.totals[ranges.column];
    if (head.corrected || min < 0 || max < 0) continue;  // the summary cannot tell
    if (cell(min).numbers == 0 || !ranges.overlap(cell(min).min, cell(max).max)) return Reach::none;
  }
  return Reach::some;
}

Result<void> Corrector::apply_to_summaries(const Step& step, const Catalog::Log& log,
                                           const SegmentRows::Columns& columns, Interval entries,
                                           SegmentRows& rows) {
  const Correction& correction = *step.correction;
  DUNLIN_ASSIGN(const IntervalSet covered, covered_among(correction, log, entries));
  std::vector<SegmentRows::Change> changes;
  const auto set = [&](int field, const Value& value) {
    const auto at = static_cast<std::size_t>(field);
    if (decoded_field(columns, field) != nullptr)
      changes.back().values.emplace_back(at, cell_of(value, columns.shape->fields[at]));
  };
  for (const SegmentRows::Part& part : rows.parts()) {
    for (std::size_t row = part.begin; part.columns == &columns && row < part.end; ++row) {
      const std::optional<SummaryHead> head = summary_head(part, row);
      if (!head) continue;
      const auto cell = [&](int place) {
        Totals one;
        if (const FieldColumn* const cells = decoded_field(columns, place))
          one.add(*cells, columns.shape->fields[static_cast<std::size_t>(place)], row, row + 1);
        return one;
      };
      DUNLIN_ASSIGN(const Reach reached,
                    reach_in_summary(step, log, columns.tags(row), *head,
                                     covered.contains(part.seq_at(row)), cell));
      if (reached == Reach::none) continue;
      const bool drops = reached == Reach::all && correction.action == Action::remove;
      changes.push_back({rows.index_of(columns), row, drops, {}});
      if (reached == Reach::all && correction.sets_tags()) {
        for (const auto& [name, value] : correction.set)
          set(step.fields[column_index(correction, name)], value);
      } else if (!drops) {
        for (const int field : lost_fields(step, *columns.shape, reached)) set(field, {});
      }
    }
  }
  if (!changes.empty()) rows.change(std::move(changes));
  return {};
}

Result<Reach> Corrector::correct_hour_of_summaries(const Step& step, const Chunk& chunk, Tags& tags,
                                                   RolledHours::value_type& hour) {
  const Correction& correction = *step.correction;
  const SummaryHead head = summary_head(catalog_, chunk, hour);
  if (head.entries.first == 0) return Reach::none;
  DUNLIN_ASSIGN(const IntervalSet covered,
                covered_among(correction, *chunk.log, chunk.info.entries));
  const auto cell = [&hour](int place) {
    return hour.second.totals(static_cast<std::size_t>(place));
  };
  DUNLIN_ASSIGN(const Reach reached, reach_in_summary(step, *chunk.log, tags, head,
                                                      covered.contains(chunk.info.entries), cell));
  if (reached == Reach::all && correction.action == Action::remove) {
    hour.second = {};
  } else if (reached == Reach::all && correction.sets_tags()) {
    tags = tags_after(correction, std::move(tags));
  } else if (reached != Reach::none) {
    for (const int field : lost_fields(step, *chunk.shape, reached))
      hour.second.fields.erase(static_cast<std::size_t>(field));
  }
  return reached == Reach::none ? Reach::none : Reach::all;  // a spoilt summary warns by itself
}

// ---- series ----

Result<bool> Corrector::selects_tags(const Correction& correction, const Catalog::Log& log,
                                     const Tags& tags, bool if_failed) {
  if (!matches(tags, correction.tags)) return false;
  if (correction.condition.empty() && correction.action != Action::unknown) return true;
  DUNLIN_ASSIGN(CorrectionSql::Compiled* const sql, compiled(correction));
  const Result<bool> allowed = sql->allows_series([&](std::size_t i) {
    const Correction::Column& column = correction.columns[i];
    const std::string_view value = tag_value(tags, column.declared);
    return column.kind == ColumnKind::tag && !value.empty() ? Value(std::string(value))
                                                            : value_of_log(correction, column, log);
  });
  if (allowed.ok()) return allowed;
  // With `if_failed`, the caller goes on to the readings, which report the failure.
  if (!if_failed) DUNLIN_TRY(pass_over(correction, log, allowed.error()));
  return if_failed;
}

Result<std::shared_ptr<const SeriesCorrections>> Corrector::series(const Catalog::Log& log,
                                                                   const Catalog::Shape& shape,
                                                                   std::string_view tags) {
  constexpr std::size_t kOutcomesMax = 4096;
  std::string key = std::string(as_text(log.log.node.bytes)) + shape.written + '\xff';
  key += tags;
  auto& remembered = catalog_.correction_cache().series;
  if (const auto known = remembered.find(key); known != remembered.end()) return known->second;
  const Result<Tags> written = tags_from_json(tags);
  if (!written.ok()) return storage::as_corrupt(written.error());
  SeriesCorrections series{*written, {}, {*written}, log.stamp};
  for (std::size_t i = 0; i < shape.steps.size(); ++i) {
    const Correction& correction = *shape.steps[i].correction;
    if (!selects_author(correction, log)) continue;
    const bool takes_all =
        correction.is_standing() && !correction.has_time_range() && correction.condition.empty();
    const bool retags = correction.sets_tags() || correction.action == Action::rename_field;
    std::vector<Tags> moved;
    bool selected = false;
    for (Tags& outcome : series.outcomes) {
      DUNLIN_ASSIGN(const bool selects, has_column(correction, ColumnKind::epoch)
                                            ? true
                                            : selects_tags(correction, log, outcome, true));
      selected = selected || selects;
      if (selects && retags)
        (takes_all ? outcome : moved.emplace_back()) = tags_after(correction, outcome);
    }
    if (selected) series.steps.push_back(i);
    if (!selected || !retags) continue;
    series.outcomes.insert(series.outcomes.end(), moved.begin(), moved.end());
    std::ranges::sort(series.outcomes);
    series.outcomes.erase(std::unique(series.outcomes.begin(), series.outcomes.end()),
                          series.outcomes.end());
    if (series.outcomes.size() > kOutcomesMax)
      return failure_of(correction, {Errc::invalid_argument, "a series is split too often"});
  }
  for (const std::size_t i : series.steps)
    add_to_stamp(series.stamp, *shape.steps[i].correction, log);
  // An update of any series may add a field, and so move those that later updates add.
  for (const Correction* const each : shape.stream->corrections) {
    if (shape.stream->joins || (!each->set.empty() && !series.steps.empty()))
      add_to_stamp(series.stamp, *each, log);
  }
  auto shared = std::make_shared<const SeriesCorrections>(std::move(series));
  if (shape.stream->corrections.empty()) return shared;
  if (remembered.size() >= (catalog_.has_history() ? 5000U : 500U)) remembered.clear();
  return remembered[std::move(key)] = shared;
}

// ---- chunks of which only rollups remain ----

Result<bool> Corrector::needs_readings(const Correction& correction) {
  DUNLIN_ASSIGN(const CorrectionSql::Compiled* const sql, compiled(correction));
  return sql->needs_readings;
}

// Applies a step to an hour, and leaves no readings in a deleted one. Returns `some`, and changes
// nothing, if the result would not be exact.
Result<Reach> Corrector::correct_hour(const Step& step, const Chunk& chunk, Reach in_log,
                                      Tags& tags, RolledHours::value_type& hour) {
  const Correction& correction = *step.correction;
  if (corrects_summaries(step, *chunk.shape))
    return correct_hour_of_summaries(step, chunk, tags, hour);
  if (correction.action == Action::rename_field && tag_value(tags, correction.old_name).empty()) {
    if (step.fields.empty()) return Reach::none;
    if (in_log == Reach::some && !chunk.shape->summary) return Reach::some;
    return join_fields(hour.second, static_cast<std::size_t>(step.fields[0]),
                       static_cast<std::size_t>(step.fields[1]));
  }
  TimeSpan times = hour.second.times();
  if (times.empty()) times = {hour.first, hour.first};  // its readings have no values
  if (in_log == Reach::none || !correction.times().overlaps(times)) return Reach::none;
  DUNLIN_ASSIGN(const bool selected, selects_tags(correction, *chunk.log, tags));
  if (!selected) return Reach::none;
  DUNLIN_ASSIGN(const bool raw_only, needs_readings(correction));
  if (raw_only || in_log != Reach::all || !correction.times().contains(times)) return Reach::some;
  if (correction.action == Action::remove) hour.second = {};
  for (const Correction::Assignment& each : correction.set) {
    const int field = step.fields[column_index(correction, each.column)];
    if (!correction.sets_tags()) hour.second.fields.erase(static_cast<std::size_t>(field));
  }
  tags = tags_after(correction, std::move(tags));
  return Reach::all;
}

Result<void> Corrector::try_on_hours(const Step& step, const Chunk& chunk,
                                     const TaggedHours& rollups, const TakeHour& take) {
  DUNLIN_ASSIGN(RolledHours hours, decode_hours(rollups.hours));
  DUNLIN_ASSIGN(const RolledPoints points, RolledPoints::of_chunk(db_, chunk));
  const auto covered = [this](const Correction& correction, const Catalog::Log& log,
                              Interval entries) -> Result<Reach> {
    if (!correction.entries.empty()) return reach_in_log(correction, log, entries);
    return selects_log(correction, log) ? Reach::all : Reach::none;
  };
  for (RolledHours::value_type& hour : hours) {
    Tags tags = rollups.tags;
    DUNLIN_ASSIGN(const Reach in_log,
                  reach_in_writes(catalog_, step, chunk, points, hour.second, covered));
    DUNLIN_ASSIGN(const Reach reached, correct_hour(step, chunk, in_log, tags, hour));
    take(reached, tags, hour);
  }
  return {};
}

Result<std::vector<const Catalog::Step*>> Corrector::steps_for(
    const Chunk& chunk, const RollupBody::Followed& followed) {
  std::vector<const Step*> steps;
  if (!chunk.series.corrections) return steps;
  TimeSpan times = chunk.times();
  if (chunk.shape->summary) times.last = saturating_add(times.last, kSummaryMicrosMax);
  for (const std::size_t i : chunk.series.corrections->steps) {
    const Correction& correction = *chunk.shape->steps[i].correction;
    if (!correction.times().overlaps(times) || followed.contains(correction.id)) continue;
    DUNLIN_ASSIGN(const Reach reached, reach_in_log(correction, *chunk.log, chunk.info.entries));
    DUNLIN_ASSIGN(const IntervalSet covered,
                  covered_among(correction, *chunk.log, chunk.info.entries));
    if (reached != Reach::none && (!covered.empty() || times.first <= correction.written_before))
      steps.push_back(&chunk.shape->steps[i]);
  }
  return steps;
}

Result<Corrector::CorrectedRollups> Corrector::rollups(const Chunk& chunk, RollupBody record) {
  CorrectedRollups out{std::move(record.series)};
  const Corrections& all = catalog_.corrections();
  const Correction* newest = all.data();  // of those that have changed the readings
  for (const auto& [id, changed] : record.followed) {
    if (changed.empty()) continue;
    const auto known = std::ranges::find(all, id, &Correction::id);
    if (known == all.end() || known->undone) out.irreversible.insert(id);
    if (known != all.end()) newest = std::max(newest, &*known);
  }
  DUNLIN_ASSIGN(const RolledPoints points, RolledPoints::of_chunk(db_, chunk));
  DUNLIN_ASSIGN(const auto steps, points.steps(*this, catalog_, chunk, record.followed));
  if (steps.empty()) return out;
  for (const Step* const step : steps) {
    if (points.revives(*step->correction, all, record.followed))
      out.ignored.insert(step->correction->id);
  }
  DUNLIN_ASSIGN(RolledHours hours, decode_hours(out.series[0].hours));
  std::map<Tags, RolledHours> outcomes;
  for (RolledHours::value_type& hour : hours) {
    Tags tags = out.series[0].tags;
    for (std::size_t i = 0; i < steps.size() && hour.second.readings > 0; ++i) {
      const Correction& correction = *steps[i]->correction;
      DUNLIN_ASSIGN(const Reach in_log,
                    reach_in_writes(catalog_, *steps[i], chunk, points, hour.second,
                                    std::bind_front(&Corrector::reach_in_log, this)));
      const std::uint64_t failed = failures_;
      DUNLIN_ASSIGN(const Reach reached, correct_hour(*steps[i], chunk, in_log, tags, hour));
      // A correction that comes before one that the readings have followed sees the wrong values.
      if (reached == Reach::some || &correction < newest || failures_ > failed)
        out.ignored.insert(correction.id);
      out.changed = out.changed || reached == Reach::all;
      if (correction.purged && hour.second.readings == 0) out.purged.insert(hour.first);
    }
    if (hour.second.readings > 0) outcomes[tags].insert(std::move(hour));
  }
  if (!out.changed) return out;
  out.series.clear();
  for (const auto& [tags, some] : outcomes) out.series.push_back({tags, encode_hours(some)});
  return out;
}

}  // namespace dunlin::series
