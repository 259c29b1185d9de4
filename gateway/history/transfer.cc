// Checks the records of a peer, and adds those readings that history lacks.
#include "common/series/rollups/rolled_points.h"
#include "common/storage/row_values.h"
#include "common/storage/unused_definitions.h"
#include "gateway/history/copy.h"

namespace dunlin::gateway::history {

namespace {

using storage::loaded;
using storage::SeriesKey;

// Makes the next catalog load those definitions of a page that are marked as unused.
// Returns whether there are any.
Result<bool> recall_definitions(Job& job, const Catalog::Log& log, const RecordPage& page) {
  if (!log.over_quota && !log.purged) return false;
  DUNLIN_ASSIGN(const auto unused, storage::unused_definitions(job.db, log.log.node));
  std::vector<std::uint64_t> ids;
  for (const RecordPage::Chunk& chunk : page.chunks) {
    if (storage::has_definition(unused, log.log.epoch, chunk.record.definition))
      ids.push_back(chunk.record.definition);
  }
  if (ids.empty()) return false;
  job.write([id = log.log, ids](History& to) { return storage::mark_used(to.db(), id, ids); });
  return true;
}

Error bad_record(const std::string& what) {
  return {Errc::malformed, "it has sent " + what};
}
Error history_changed() {
  return {Errc::backpressure, "the history has changed during the copy"};
}

Result<void> add_sender(storage::Senders& senders, const NodeId& peer) {
  constexpr std::size_t kSendersMax = 256;
  senders.insert(peer);
  if (senders.size() > kSendersMax) return bad_record("a record with too many senders");
  return {};
}

bool is_written_tags(const std::string& json) {
  const Result<Tags> tags = tags_from_json(json);
  return tags.ok() && tags_json(*tags) == json;
}

bool is_same_rollup(const ChunkInfo& own, const ChunkRecord& record) {
  return !own.has_readings() && own.times == record.times && own.entries == record.entries &&
         own.readings == record.readings && own.definition == record.definition;
}

TimeSpan hour_from(UtcMicros start) {
  return {start, saturating_add(start, series::kHourMicros - 1)};
}

// Keeps repeated transfers from multiplying gaps.
void add_unless_known(Job& job, Gap gap) {
  if (gap.at <= 0 || gap.at > job.now.utc) gap.at = job.now.utc;
  job.write([gap](History& to) -> Result<void> {
    DUNLIN_ASSIGN(
        const auto known,
        to.select<Gap>(
            "SELECT record, id FROM history_gaps WHERE author = ?1 AND time_min <= ?2 AND time_max "
            ">= ?3 AND series = ?4",
            storage::tag_key(gap.series.stream, as_text(gap.series.node.bytes), ""),
            gap.times.first, gap.times.last,
            storage::tag_key(gap.series.stream, as_text(gap.series.node.bytes), gap.series.tags)));
    const auto covers = [&gap](const Gap& each) {
      return each.series == gap.series && each.reason == gap.reason &&
             each.rolled_up == gap.rolled_up && each.log == gap.log &&
             each.entries.first <= gap.entries.first && gap.entries.last <= each.entries.last;
    };
    return std::ranges::any_of(known, covers) ? Result<void>() : to.add(gap);
  });
}

}  // namespace

void set_missing(Job& job, const LogId& log, const IntervalSet& entries, TimeSpan times) {
  const Gap like{.series = {log.node, "", ""},
                 .times = times.empty() ? kAllTimes : times,
                 .reason = Gap::Reason::missing,
                 .at = job.now.utc,
                 .log = log};
  job.write([like, entries](History& to) -> Result<void> {
    Gap gap = like;
    DUNLIN_ASSIGN(const auto known, gaps_of(to, gap.series.node, ""));
    for (const Gap& each : known) {
      if (awaits_copy(each) && each.log == gap.log) DUNLIN_TRY(to.remove(each));
    }
    for (const Interval& each : entries.intervals()) {
      gap.entries = each;
      DUNLIN_TRY(to.add(gap));
    }
    return {};
  });
}

Result<void> take_back(Job& job, const LogId& log, const IntervalSet& entries, TimeSpan times) {
  if (entries.empty()) return {};
  DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log));
  for (const Interval& each : entries.intervals())
    job.write([id = local.id, log, each](History& to) { return to.remove_entries(id, log, each); });
  times.extend(local.missing_times);
  set_missing(job, log, local.missing + entries, times);
  return job.commit();
}

struct Transfer::Decoded {
  ChunkRows rows;
  std::optional<UtcMicros> started = {};
  std::vector<std::string> tags = {};  // the different ones
  std::vector<std::size_t> tags_at = {};

  Seq entry(std::size_t row) const { return loaded(rows.entries[row]); }
  TimeSpan time(std::size_t row) const {
    const UtcMicros utc = saturating_add(rows.times[row], started.value_or(0));
    return started ? TimeSpan{utc, utc} : kAllTimes;
  }
  const std::string& tags_of(std::size_t row) const { return tags[tags_at[row]]; }
  // Returns whether a record of rollups, made of these entries, may count a row.
  bool is_within(std::size_t row, const ChunkRecord& rollups, const IntervalSet& entries) const {
    return entries.contains(entry(row)) && rollups.times.overlaps(time(row)) &&
           tags_of(row) == rollups.tags;
  }
  using Identity = std::tuple<Seq, std::int64_t, std::size_t>;
  Identity identity(std::size_t row) const {
    return {entry(row), rows.ranks[row], std::hash<std::string>()(tags_of(row))};
  }
};

// Also checks all that a record says about its readings.
Result<Transfer::Decoded> Transfer::decode(const ChunkRecord& record) const {
  constexpr std::size_t kTagsBytesMax = 16 << 20;
  if (!log_->definitions->contains(record.definition)) return history_changed();
  Result<ChunkRows> decoded = ChunkRows::decode(record.body);
  if (!decoded.ok() || decoded->times.empty()) return bad_record("a chunk that cannot be decoded");
  Decoded out{*std::move(decoded)};
  const ChunkRows& rows = out.rows;
  out.started = started_of(record, rows);
  const auto [first, last] = std::ranges::minmax(rows.entries);
  bool valid = rows.shape.stream == record.definition && rows.shape.boot == record.boot &&
               rows.times.size() == record.readings && std::ranges::is_sorted(rows.times) &&
               Interval{loaded(first), loaded(last)} == record.entries &&
               std::ranges::min(rows.ranks) >= 0 && (record.boot || out.started == 0) &&
               (!out.started || out.time(rows.times.size() - 1).last == record.times.last);
  if (const auto offset = log_->boots->final_offset(record.boot); offset && out.started)
    valid = valid && out.time(0).first == saturating_add(rows.times[0], *offset);
  const std::vector<Field>& fields = log_->definitions->at(record.definition)->as_written();
  for (std::size_t row = 0, bytes = 0; valid && row < rows.times.size(); ++row) {
    bool same = row > 0;
    for (std::size_t i = 0; same && i < std::min(fields.size(), rows.columns.size()); ++i) {
      const ChunkRows::Column& cells = rows.columns[i];
      same = fields[i].type != FieldType::tag ||
             (cells.tags[row] == cells.tags[row - 1] && cells.values[row] == cells.values[row - 1]);
    }
    if (!same) {
      Rows one(rows.columns.size());
      rows.copy_row(row, one);
      std::string tags = tags_json(dunlin::tags_of(fields, one, 0));
      valid = record.key().is_mixed() || tags == record.tags;
      // Long tags belong to no indexed series, so their hash will do.
      if (tags.size() > 4096) tags = to_hex(sha256(as_bytes(tags)));
      valid = valid && (bytes += tags.size()) <= kTagsBytesMax;
      out.tags.push_back(std::move(tags));
    }
    out.tags_at.push_back(out.tags.size() - 1);
  }
  if (!valid) return bad_record("a chunk whose readings contradict its description");
  return out;
}

// Two branches of a log differ in the hash and in the clock of an entry.
Result<void> Transfer::check_branch(Job& job, const RecordPage::Range& theirs, Seq shared) {
  const Hash* const hash = local_.state.hash_after(theirs.range.entries.first - 1);
  bool forked = hash != nullptr && *hash != Hash() && theirs.range.before != Hash() &&
                *hash != theirs.range.before;
  DUNLIN_ASSIGN(const auto ours, job.history.ranges(log_->id, {shared, shared}));
  if (!ours.empty() && !ours[0].thinned && !theirs.range.thinned) {
    DUNLIN_ASSIGN(const auto clocks, job.history.clocks(log_->id, ours[0]));
    const auto seq = &storage::EntryClocks::value_type::first;
    const auto own = std::ranges::find(clocks, shared, seq),
               other = std::ranges::find(theirs.clocks, shared, seq);
    forked = forked || (own != clocks.end() && other != theirs.clocks.end() && *own != *other);
  }
  if (!forked) return {};
  Gap gap{.series = {fetch_.log.node, "", ""},
          .times = local_.coverage.times,
          .reason = Gap::Reason::missing};
  gap.times.extend(theirs.range.times);
  add_unless_known(job, gap);
  return {};
}

Result<void> Transfer::take_range(Job& job, const RecordPage::Range& given) {
  constexpr Duration kAgeMax = std::chrono::hours(100 * 366 * 24);
  const storage::EntryRange& range = given.range;
  if (range.log != fetch_.log || range.entries.first == 0 || range.readings > kSeqMax)
    return bad_record("an invalid range of entries");
  const IntervalSet absent = (fetch_.entries & to_set(range.entries)) - local_.coverage.entries;
  for (const Interval& each : absent.intervals()) {
    DUNLIN_TRY(check_branch(job, given, each.first - 1));
    storage::EntryRange part = range;
    const Duration age = std::clamp(range.arrived, Duration(), kAgeMax);
    part.entries = each;
    part.readings = static_cast<std::uint64_t>(
        static_cast<double>(range.readings) *
        (static_cast<double>(each.size()) / static_cast<double>(range.entries.size())));
    part.arrived = job.now.running - age;
    part.arrived_utc = std::clamp<UtcMicros>(range.arrived_utc, -kAgeMax.count(),
                                             std::max<UtcMicros>(job.now.utc - age.count(), 0));
    DUNLIN_TRY(add_sender(part.senders, peer_));
    if (each.first != range.entries.first) part.before = {};
    storage::EntryClocks clocks;
    for (const auto& [seq, clock] : given.clocks) {
      if (seq <= each.first) clocks.clear();
      if (seq <= each.last) clocks.emplace_back(std::max(seq, each.first), clock);
    }
    job.write([id = log_->id, part, clocks](History& to) { return to.add(id, part, clocks); });
    times_.extend(range.times);
  }
  local_.coverage.entries.insert(absent);
  // If damage has destroyed a range, some of its chunks may be left.
  fresh_.insert(absent - local_.state.released());
  return {};
}

// Returns the stored chunks that may have readings of a record. Another gateway may have put a
// reading into a mixed series.
Result<Transfer::Neighbours> Transfer::neighbours(Job& job, const ChunkRecord& record) const {
  DUNLIN_TRY(job.commit());
  const bool mixed = record.key().is_mixed();
  DUNLIN_ASSIGN(
      auto all,
      job.history.select<SeriesInfo>(
          mixed ? "SELECT record FROM history_series WHERE node = ?1 AND stream = ?2"
                : "SELECT record FROM history_series WHERE +node = ?1 AND stream = ?2 AND mixed",
          record.log.node.bytes, record.stream));
  DUNLIN_ASSIGN(const auto own, job.history.series(record.key()));
  if (own && !mixed) all.push_back(*own);
  Neighbours found;
  for (const SeriesInfo& series : all) {
    storage::ChunkMeta extent = record;
    if (record.tags == SeriesKey::kUntimed || series.key.tags == SeriesKey::kUntimed)
      extent.times = kAllTimes;
    DUNLIN_ASSIGN(const auto chunks, job.history.chunks(series, extent.times));
    for (const ChunkInfo& chunk : chunks) {
      if (may_share(chunk, extent)) found.emplace_back(series, chunk);
    }
  }
  return found;
}

// Returns the times of which our retention has left nothing. Filling a gap must not undo that,
// so it records that part of the record as expired.
Result<TimeSpan> Transfer::erased_times(Job& job, const ChunkRecord& record) const {
  TimeSpan times;
  if (!gap_) return times;
  DUNLIN_ASSIGN(const auto gaps, gaps_of(job.history, record.log.node, record.stream));
  for (const Gap& gap : gaps) {
    // Expiry has passed over the damaged times without noticing them.
    if (gap.is_retention() && !gap.rolled_up && gap.times.last <= job.now.utc &&
        gap.series.tags == record.tags)
      times.extend({kAllTimes.first, gap.times.last});
  }
  const TimeSpan left = times.intersection(record.times).intersection(fetch_.times);
  if (!left.empty()) add_unless_known(job, {.series = record.key(), .times = left});
  return times;
}

Gap Transfer::gap_for(const ChunkRecord& record, TimeSpan times) const {
  return {.series = record.key(),
          .times = times,
          .reason = gap_ ? gap_->reason : Gap::Reason::missing,
          .at = gap_ ? gap_->at : 0,
          .log = record.log,
          .entries = {*fetch_.entries.first(), *fetch_.entries.last()}};
}

void Transfer::leave_out(const ChunkRecord& record, TimeSpan times) {
  left_out_.try_emplace(record.key(), gap_for(record, {}))
      .first->second.times.extend(times.intersection(fetch_.times));
}

Result<void> Transfer::store(Job& job, ChunkRecord record) {
  const TimeSpan times = record.times;
  if (log_->definitions->at(record.definition)->has_points()) {
    // A correction that cannot be applied also keeps readers from using the related chunks.
    const Result<std::vector<SeriesInfo>> related = job.related(record.key());
    if (!related.ok() && related.error().code != Errc::invalid_argument) return related.error();
    for (std::size_t i = 0; related.ok() && i < related->size(); ++i)
      job.write([id = (*related)[i].id, times](History& to) { return to.invalidate(id, times); });
  }
  if (record.tags != SeriesKey::kUntimed &&
      !(gap_ ? local_.coverage.times : times_).contains(times)) {
    job.write([id = log_->id, entries = record.entries, times](History& to) {
      return to.extend_times(id, entries, times);
    });
    times_.extend(times);
  }
  job.add(std::move(record));
  return {};
}

Result<void> Transfer::take_readings(Job& job, const ChunkRecord& record, bool is_new) {
  DUNLIN_ASSIGN(const Decoded given, decode(record));
  DUNLIN_ASSIGN(const Neighbours stored, is_new ? Neighbours() : neighbours(job, record));
  DUNLIN_ASSIGN(const TimeSpan erased, erased_times(job, record));
  std::set<Decoded::Identity> known;
  for (const auto& [series, chunk] : stored) {
    if (!chunk.has_readings()) continue;
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> own, job.read(series, chunk));
    if (!own) continue;
    DUNLIN_ASSIGN(const Decoded rows, decode(*own));
    for (std::size_t row = 0; row < rows.tags_at.size(); ++row) known.insert(rows.identity(row));
  }
  std::vector<std::uint32_t> order;
  for (std::uint32_t row = 0; row < given.tags_at.size(); ++row) {
    const storage::ChunkMeta one{.log = record.log,
                                 .times = given.time(row),
                                 .entries = {given.entry(row), given.entry(row)}};
    if (!fetch_.entries.contains(one.entries) || !fetch_.times.overlaps(one.times) ||
        erased.contains(one.times) || (!fetch_.tags.empty() && given.tags_of(row) != fetch_.tags) ||
        !known.insert(given.identity(row)).second)
      continue;
    const auto may_count = [&](const auto& each) {
      return !each.second.has_readings() && may_share(each.second, one) &&
             each.first.key.tags == given.tags_of(row);
    };
    if (std::ranges::any_of(stored, may_count)) {
      leave_out(record, one.times);
    } else {
      order.push_back(row);
    }
  }
  if (order.empty()) return {};
  ChunkRecord taken = order.size() == record.readings
                          ? record
                          : storage::record_of(record, given.rows, order, given.started);
  return store(job, std::move(taken));
}

// What we have of the readings that a peer's rollups may count. Hours are given by their starts.
struct Transfer::HeldHours {
  std::map<UtcMicros, std::uint64_t> readings;
  std::set<UtcMicros> unsure;                            // their numbers may include other readings
  std::map<std::int64_t, std::set<UtcMicros>> of_chunk;  // by the id of a chunk
  bool untimed = false;                                  // some readings may belong to any hour
};

Result<Transfer::HeldHours> Transfer::held_hours(Job& job, const ChunkRecord& record,
                                                 const Neighbours& stored) const {
  const IntervalSet counted = theirs_ & to_set(record.entries);
  HeldHours held;
  for (const auto& each : stored) {
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> own, job.read(each.first, each.second));
    if (!own) continue;
    const auto add = [&](UtcMicros start, std::uint64_t readings) {
      held.readings[start] += readings;
      held.of_chunk[each.second.id].insert(start);
    };
    if (own->rollup) {
      const bool within = ((local_.coverage.entries & to_set(own->entries)) - counted).empty();
      DUNLIN_ASSIGN(const auto body, series::RollupBody::of_record(own->body));
      DUNLIN_ASSIGN(const auto hours, series::decode_hours(body.series[0].hours));
      for (const auto& [start, hour] : hours) {
        const TimeSpan times = hour.fields.empty() ? hour_from(start) : hour.times();
        if (!record.times.overlaps(times)) continue;
        add(start, hour.readings);
        if (!within || !record.times.contains(times)) held.unsure.insert(start);
      }
      continue;
    }
    DUNLIN_ASSIGN(const Decoded rows, decode(*own));
    for (std::size_t row = 0; row < own->readings; ++row) {
      if (!rows.is_within(row, record, counted)) continue;
      if (!rows.started) {
        held.untimed = true;
      } else if (!series::is_open_end(rows.time(row).first)) {
        add(series::start_of_hour(rows.time(row).first), 1);
      }
    }
  }
  return held;
}

// Returns the hours that we hold in part, and the peer's rollups whole. Leaves a gap in each hour
// of which either side may have readings that the other lacks.
Result<std::set<UtcMicros>> Transfer::find_holes(const RecordPage::Chunk& chunk,
                                                 const HeldHours& held) {
  constexpr std::size_t kSeparateGapsMax = 10'000;
  const ChunkRecord& record = chunk.record;
  DUNLIN_ASSIGN(const auto body, series::RollupBody::of_record(record.body));
  DUNLIN_ASSIGN(const auto hours, series::decode_hours(body.series[0].hours));
  DUNLIN_ASSIGN(const auto points, series::RolledPoints::of_record(record));
  // Equal numbers prove nothing where readings were replaced or deleted.
  TimeSpan changed = points.merged;
  for (const auto& [id, times] : body.followed) changed.extend(times);
  std::vector<TimeSpan> spans;
  std::set<UtcMicros> holes;
  for (const auto& [start, ours] : held.readings) {
    const TimeSpan times = hour_from(start).intersection(gap_ ? fetch_.times : times_);
    const std::uint64_t theirs = hours.contains(start) ? hours.at(start).readings : 0;
    const bool covers_ours = chunk.exhaustive && !held.unsure.contains(start);
    const bool is_changed = changed.overlaps(hour_from(start));
    const bool adds_nothing = !is_changed && (theirs == 0 || (covers_ours && theirs == ours));
    if (times.empty() || adds_nothing) continue;
    if (covers_ours && (is_changed || theirs > ours)) {
      holes.insert(start);
      continue;
    }
    if (spans.empty() || spans.back().last + 1 != times.first) spans.emplace_back();
    spans.back().extend(times);
  }
  for (const TimeSpan& times : spans)
    gaps_.size() < kSeparateGapsMax ? gaps_.push_back(gap_for(record, times))
                                    : leave_out(record, times);
  return holes;
}

// Removes our part of the hours that the peer's `record` is about to fill. Does not commit.
Result<void> Transfer::clear_holes(Job& job, const ChunkRecord& record, const Neighbours& stored,
                                   const HeldHours& held, const std::set<UtcMicros>& holes) {
  const IntervalSet counted = theirs_ & to_set(record.entries);
  for (const auto& [series, chunk] : stored) {
    if (!held.of_chunk.contains(chunk.id)) continue;
    std::set<UtcMicros> hours = held.of_chunk.at(chunk.id);
    std::erase_if(hours, [&holes](UtcMicros start) { return !holes.contains(start); });
    if (hours.empty()) continue;
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> own, job.read(series, chunk));
    if (!own) continue;
    std::vector<ChunkRecord> rest;
    if (own->rollup) {
      DUNLIN_ASSIGN(rest, split_rollups(*own, hours));
    } else {
      DUNLIN_ASSIGN(const Decoded rows, decode(*own));
      std::vector<std::uint32_t> staying;
      for (std::uint32_t row = 0; row < own->readings; ++row) {
        const UtcMicros time = rows.time(row).first;
        if (!rows.is_within(row, record, counted) || series::is_open_end(time) ||
            !hours.contains(series::start_of_hour(time)))
          staying.push_back(row);
      }
      if (!staying.empty())
        rest.push_back(storage::record_of(*own, rows.rows, staying, rows.started));
    }
    job.remove(chunk);
    for (ChunkRecord& each : rest) job.add(std::move(each));
  }
  return {};
}

// Rollups can be split by hour, but not by entry. So they fill the hours that we lack, and replace
// those that we hold in part.
Result<void> Transfer::merge_rollup(Job& job, RecordPage::Chunk chunk) {
  ChunkRecord& record = chunk.record;
  DUNLIN_ASSIGN(const TimeSpan erased, erased_times(job, record));
  if (erased.contains(record.times)) return {};
  if (erased.contains(record.times.first)) {
    DUNLIN_ASSIGN(const auto trimmed, trim_rollups(record, erased.last));
    record = trimmed.first;
  }
  DUNLIN_ASSIGN(const Neighbours stored, neighbours(job, record));
  for (const auto& [series, own] : stored) {
    if (is_same_rollup(own, record)) return {};
  }
  DUNLIN_ASSIGN(const HeldHours held, held_hours(job, record, stored));
  if (held.untimed) {
    leave_out(record, record.times);
    return {};
  }
  DUNLIN_ASSIGN(const std::set<UtcMicros> holes, find_holes(chunk, held));
  std::set<UtcMicros> kept;
  TimeSpan wanted = fetch_.times;
  for (const auto& [start, readings] : held.readings) {
    if (!holes.contains(start)) kept.insert(start);
  }
  for (const UtcMicros start : holes) wanted.extend(hour_from(start));
  DUNLIN_ASSIGN(std::vector<ChunkRecord> parts, split_rollups(record, kept));
  DUNLIN_TRY(clear_holes(job, record, stored, held, holes));
  for (ChunkRecord& part : parts) {
    if (!part.times.overlaps(wanted)) continue;
    if (gap_ || !holes.empty())
      add_unless_known(job, {.series = part.key(), .times = part.times, .rolled_up = true});
    DUNLIN_TRY(store(job, std::move(part)));
  }
  return {};
}

Result<void> Transfer::take_chunk(Job& job, RecordPage::Chunk chunk) {
  ChunkRecord& record = chunk.record;
  DUNLIN_TRY(add_sender(record.senders, peer_));
  const auto shape = log_->definitions->find(record.definition);
  if (shape == log_->definitions->end())
    return {Errc::not_found, "it has sent readings whose definition this gateway lacks"};
  const bool mixed = record.tags == SeriesKey::kOverflow || record.tags == SeriesKey::kUntimed;
  if (record.log != fetch_.log || record.stream != shape->second->written ||
      record.entries.first == 0 || !may_match(record.key(), fetch_) ||
      (mixed ? record.rollup : !is_written_tags(record.tags)))
    return bad_record("a chunk of another series");
  if (!fetch_.entries.intersects(record.entries)) return {};
  const IntervalSet counted =
      (record.rollup ? theirs_ : fetch_.entries) &
      to_set({record.entries.first, std::min(record.entries.last, log_->last)});
  // Entries outside of the coverage could still arrive signed, and would count twice.
  if (!(counted - local_.coverage.entries).empty()) return history_changed();
  const bool is_new = !chunk.rewritten && (counted - fresh_).empty();
  if (!record.rollup) return take_readings(job, record, is_new);
  const auto trimmed = trim_rollups(record, saturating_add(record.times.first, -1));
  if (!trimmed.ok() || !trimmed->second.empty() || !record.times.contains(trimmed->first.times) ||
      trimmed->first.readings != record.readings)
    return bad_record("rollups that contradict their description");
  if (!record.times.overlaps(fetch_.times)) return {};
  return is_new ? store(job, std::move(record)) : merge_rollup(job, std::move(chunk));
}

// Keeps the part of a peer's gap that concerns the request.
void Transfer::take_gap(Gap gap) {
  if (awaits_copy(gap) || !may_match(gap.series, fetch_) ||
      gap.log.value_or(fetch_.log) != fetch_.log)
    return;
  // Where we have taken rollups, merge_rollup() has said so.
  if (gap_ && gap.rolled_up) return;
  gap.series.node = fetch_.log.node;
  const bool untimed = gap.series.tags == SeriesKey::kUntimed;
  if (!untimed && !is_written_tags(gap.series.tags)) gap.series.tags = fetch_.tags;
  if (gap.series.stream.empty()) gap.series.stream = fetch_.stream;
  if (!untimed)
    gap.times = gap.times.intersection(gap_ || gap.log || times_.empty() ? fetch_.times : times_);
  const IntervalSet entries = gap.log ? fetch_.entries & to_set(gap.entries) : fetch_.entries;
  if (gap.times.empty() || entries.empty()) return;
  // A third gateway may still have what this peer has let expire.
  if (gap_) std::tie(gap.reason, gap.at) = std::tie(gap_->reason, gap_->at);
  if (gap_ || gap.log || gap.reason == Gap::Reason::damaged) {
    gap.log = fetch_.log;
    gap.entries = {*entries.first(), *entries.last()};
  }
  if (!gap.log) gap.entries = {};
  gaps_.push_back(std::move(gap));
}

Result<void> Transfer::finish(Job& job) {
  if (!(fetch_.entries - local_.coverage.entries).empty()) return bad_record("too few ranges");
  if (gap_) {
    job.write([gap = *gap_](History& to) {
      return to.db().run("DELETE FROM history_gaps WHERE id = ?1 AND record = ?2", gap.id,
                         storage::encode_record(gap));
    });
  } else {
    set_missing(job, fetch_.log, local_.missing - fetch_.entries, local_.missing_times);
  }
  for (const Gap& gap : gaps_) add_unless_known(job, gap);
  for (const auto& [key, gap] : left_out_) add_unless_known(job, gap);
  return {};
}

// Nobody knows how far an interrupted copy has come, so it starts over.
Result<void> Transfer::begin(Job& job) {
  DUNLIN_ASSIGN(local_, LocalLog::read(job, fetch_.log));
  if (!gap_) DUNLIN_TRY(take_back(job, fetch_.log, local_.partial & fetch_.entries));
  DUNLIN_TRY(append_head(job, *log_));
  return gap_ ? settle(job) : Result<void>();
}

Result<void> Transfer::take(Job& job, RecordPage page) {
  constexpr std::size_t kGapsMax = 100'000;
  log_ = job.catalog.find(fetch_.log);
  theirs_ = std::move(page.covered);
  DUNLIN_ASSIGN(const std::uint64_t rollbacks, Job::count_rollbacks(job.db));
  const std::pair present(page.generation, rollbacks);
  if (log_ == nullptr || began_.value_or(present) != present || !(fetch_.entries - theirs_).empty())
    return history_changed();
  if (page.next <= fetch_.cursor || gaps_.size() > kGapsMax)
    return bad_record("pages without an end");
  if (!std::exchange(began_, present)) DUNLIN_TRY(begin(job));
  DUNLIN_ASSIGN(local_, LocalLog::read(job, fetch_.log));
  if (!gap_) fetch_.entries = (fetch_.entries & local_.missing) - local_.whole();
  if (fetch_.entries.empty()) return history_changed();
  DUNLIN_ASSIGN(const bool recalled, recall_definitions(job, *log_, page));
  if (recalled) return job.commit();  // the next request asks for the same page
  for (const RecordPage::Range& range : page.ranges) DUNLIN_TRY(take_range(job, range));
  for (RecordPage::Chunk& chunk : page.chunks) DUNLIN_TRY(take_chunk(job, std::move(chunk)));
  for (Gap& gap : page.gaps) take_gap(std::move(gap));
  fetch_.cursor = page.next;
  if (is_done()) DUNLIN_TRY(finish(job));
  return job.commit();
}

}  // namespace dunlin::gateway::history
