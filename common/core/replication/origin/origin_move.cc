// The part of Origin that moves entries out of a diverged log.
#include <algorithm>
#include <iterator>

#include "common/base/time/time_span.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/codec/table_ops.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/tags.h"
#include "common/core/replication/origin/lost_ranges.h"
#include "common/core/replication/origin/origin.h"
#include "common/core/replication/repair/survey.h"

namespace dunlin::replication {

namespace {

bool is_part_of_snapshot(ByteView change) {
  CborReader r(change);
  return r.array().ok() && r.uint().ok() && r.skip().ok() && r.peek() == CborReader::Type::array;
}

// Readers count all additions between the first and the last moved change of a group. So a group
// has only consecutive changes of one log, and ends at a change that was delivered.
void wrap_change(Op& op, Epoch from, Seq seq, const MovePlan& plan) {
  const std::optional<ChangeBytes> change = change_in(op);
  if (!change) return;
  Epoch group = change->moved_from.value_or(from);
  if (!is_part_of_snapshot(change->cbor)) {
    if (change->moved_from) group.value += from.value;
    for (const Interval& each : plan.delivered.intervals()) {
      if (each.last > plan.last && each.last < seq) group.value += each.last;
    }
  }
  op = moved_op(group, {kChangeCode, Bytes(change->cbor.begin(), change->cbor.end())});
}

// Removes the readings of all other streams, and returns their number.
std::uint64_t keep_streams(Entry& entry, const std::set<std::uint64_t>& streams) {
  std::uint64_t removed = 0;
  std::erase_if(entry.ops, [&](const Op& op) {
    const auto* const samples = std::get_if<Samples>(&op);
    if (samples == nullptr || streams.contains(samples->stream)) return false;
    removed += samples->rows.size();
    return true;
  });
  return removed;
}

// Returns the clocks at which the leading entries were first written, while one Lineage fits them.
std::vector<Hlc> first_clocks(std::span<const Entry> entries, const MovePlan& plan) {
  const Seq first = entries.front().seq;
  std::optional<EntryId> id = plan.id_of(first);
  std::vector<Hlc> clocks;
  for (const Entry& entry : entries) {
    if (entry.ops.empty() || entry.seq != first + clocks.size() || plan.id_of(entry.seq) != id ||
        clocks.size() == kLineageClocksMax)
      break;
    clocks.push_back(entry.hlc);
    if (id) id->position += 1;
  }
  const Seq end = first + clocks.size();
  auto at = plan.moved_before.upper_bound(first);
  if (at != plan.moved_before.begin()) --at;
  for (; at != plan.moved_before.end() && at->first < end; ++at) {
    const std::vector<Hlc> earlier = moved_clocks_in(at->second).value_or(std::vector<Hlc>());
    for (Seq seq = std::max(first, at->first); seq < end && seq - at->first < earlier.size(); ++seq)
      clocks[static_cast<std::size_t>(seq - first)] =
          earlier[static_cast<std::size_t>(seq - at->first)];
  }
  return clocks;
}

// Decodes the newest of `segments` and some that directly precede it into `entries`, oldest first.
// Returns the header of the oldest one used.
Result<SegmentHeader> decode_newest_segments(std::span<const StoredSegment> segments,
                                             std::vector<Entry>& entries) {
  constexpr std::size_t kMovedCanonicalBytes = 64 * 1024;  // bounds the memory
  SegmentHeader oldest;
  std::size_t canonical = 0;
  for (const StoredSegment& segment : segments) {
    if (!entries.empty() &&
        (canonical >= kMovedCanonicalBytes || segment.interval.last + 1 != oldest.first))
      break;
    DUNLIN_ASSIGN(oldest, parse_segment(segment.bytes));
    DUNLIN_ASSIGN(std::vector<Entry> older, decode_entries(oldest));
    for (const Entry& entry : older) canonical += encode_entry(entry).size();
    entries.insert(entries.begin(), std::make_move_iterator(older.begin()),
                   std::make_move_iterator(older.end()));
  }
  return oldest;
}

}  // namespace

std::optional<Lineage> Origin::run_in(const LogId& log) const {
  const auto run = runs_.find(log);
  return run == runs_.end() ? std::nullopt : std::optional(run->second);
}

Seq Origin::inherited(const LogId& log) const {
  const auto first = first_written_.find(log);
  return first == first_written_.end() ? kSeqMax : first->second - 1;
}

bool Origin::defines(const Define& define) const {
  const auto present = std::ranges::find(defines_, define.id, &Define::id);
  return present != defines_.end() && present->schema == define.schema;
}

// Tells the gateways which readings and additions may now count twice. Points replace their copies.
void Origin::mark_repeats(const Moment& now, const std::vector<Entry>& entries,
                          const MovePlan& plan) {
  std::map<std::string, TimeSpan> repeated;
  for (const Entry& entry : entries) {
    if (entry.hlc >= plan.uncompared && !plan.doubtful.contains(entry.seq)) continue;
    for (const Op& op : entry.ops) {
      if (change_in(op)) repeated[kCountersInDoubt].extend(TimeSpan{now.utc, now.utc});
      const auto* const samples = std::get_if<Samples>(&op);
      if (samples == nullptr) continue;
      const auto define = std::ranges::find(defines_, samples->stream, &Define::id);
      if (define == defines_.end() || define->schema.name.starts_with('@')) continue;
      for (std::size_t row = 0; row < samples->rows.size(); ++row) {
        if (!tag_value(tags_of(define->schema.fields, samples->rows, row), kDatabaseTag).empty())
          continue;
        const UtcMicros time = samples->rows.time(row);
        repeated[define->schema.name].extend(samples->boot ? TimeSpan{0, kAllTimes.last}
                                                           : TimeSpan{time, time});
      }
    }
  }
  if (repeated.empty()) return;
  const StreamSchema schema = repeat_marks_schema();
  OwnTrack& track = track_for(schema.name);
  if (const auto defined = buffer(now, {schema, Rows(schema.fields.size())}, track, {});
      !defined.ok())
    return c_.notice(Notice::Kind::fork, c_.self(), defined.error().message());
  for (const auto& [stream, times] : repeated) {
    Samples mark{
        streams_.at({schema.name, ""}).latest.id, {}, times.first, Rows(schema.fields.size())};
    mark.rows.begin_row(times.first);
    mark.rows.add_text(stream);
    mark.rows.add_integer(times.last);
    cut_entry(now, track, {std::move(mark)});
  }
}

Result<void> Origin::move(const Moment& now, std::span<const StoredSegment> segments,
                          const MovePlan& plan) {
  std::vector<Entry> entries;
  DUNLIN_ASSIGN(const SegmentHeader header, decode_newest_segments(segments, entries));
  Chain kept;
  Hash end = header.before;
  for (const Entry& entry : entries) {
    if (entry.seq > plan.last) break;
    DUNLIN_ASSIGN(const ChainLink link, kept.add(entry, end));
    end = link.after;
  }
  // The entries that end a snapshot of the tables refer to sequence numbers of the old log.
  std::erase_if(entries, [&](const Entry& entry) {
    return entry.seq <= plan.last || plan.delivered.contains(entry.seq) ||
           snapshot_ended_by(entry) || replaces_in(entry, header.log.track);
  });
  // The id of a stream whose definition damage has destroyed may mean another stream by now.
  LostRange undefined{0, 0, {}, header.before, 0};
  for (Entry& entry : entries) {
    if (!plan.streams || wrote(header.log, entry.seq)) break;
    if (undefined.readings == 0) undefined.first = undefined.last = entry.seq;
    undefined.readings += keep_streams(entry, *plan.streams);
  }
  OwnTrack& track = header.log.track == kControlTrack ? control_ : owner_of(header.log);
  if (undefined.readings > 0 && !track.cut.empty()) return {};
  if (!kept.empty()) {
    DUNLIN_ASSIGN(kept_, build_segments(header.log, header.before,
                                        std::min(header.needs, plan.needs_max), kept, c_.signer));
  }
  // From here on nothing fails.
  if (undefined.readings > 0) {
    c_.notice(Notice::Kind::lost, c_.self(),
              std::to_string(undefined.readings) + " readings of " + header.log.to_string() +
                  " cannot move, because damage has destroyed their definition");
    skip_lost(now, track, undefined, plan);
    end_losses(now, track);
  }
  if (header.log.track != kManagementTrack) mark_repeats(now, entries, plan);
  std::set<LogId> with_losses;
  std::set<std::uint64_t> boots;
  const bool keeps_clocks = c_.role == Role::agent && !is_kept_whole(header.log.track);
  Seq described = 0;  // the last entry whose clock is in a Lineage
  for (std::size_t i = 0; i < entries.size(); ++i) {
    Entry& entry = entries[i];
    // Withheld readings would get summaries a second time, so only their summaries stay.
    if (header.log.track == kWithheldTrack && entry.seq <= c_.summarised(header.log)) {
      c_.notice(Notice::Kind::reduced, c_.self(),
                "the repair of " + header.log.to_string() + " keeps only summaries");
      continue;
    }
    for (Op& op : entry.ops) {
      wrap_change(op, header.log.epoch, entry.seq, plan);
      if (const auto* samples = std::get_if<Samples>(&op); samples && samples->boot)
        boots.insert(*samples->boot);
      if (const auto* lost = std::get_if<Lost>(&op))
        with_losses.insert({c_.self(), lost->epoch, lost->track});
    }
    // These describe the old logs as they were before the repair.
    std::erase_if(entry.ops, [](const Op& op) {
      return std::holds_alternative<Lost>(op) || std::holds_alternative<Seal>(op) || lineage_in(op);
    });
    if (!entry.ops.empty()) c_.stats.entries_moved += 1;
    if (keeps_clocks && !entry.ops.empty()) {
      if (entry.seq > described) {
        const std::vector<Hlc> clocks = first_clocks(std::span(entries).subspan(i), plan);
        described = entry.seq + clocks.size() - 1;
        const EntryId fresh{xxh64(track.hash, c_.nonce.value), track.next_seq};
        track.next_moved =
            header.log.track == kWithheldTrack ? fresh : plan.id_of(entry.seq).value_or(fresh);
        track.lineage_at = control_.next_seq;
        runs_[track.log] = {track.log.track, track.next_seq, *track.next_moved};
        cut_entry(now, control_, {moved_lineage_op(runs_[track.log], clocks)});
      }
      cut_again(now, track, std::move(entry.ops), track.next_moved);
      continue;
    }
    cut_again(now, track, std::move(entry.ops), plan.id_of(entry.seq));
  }
  for (const std::uint64_t boot : boots) {
    if (plan.anchors.contains(boot)) cut_entry(now, control_, {plan.anchors.at(boot)});
  }
  for (const LogId& log : with_losses) repeat_losses(now, log);
  roll_back(now, header.log, header.first - 1, header.before);
  return {};
}

bool Origin::begin_move(const LogId& log) {
  if (move_pending_ || log.epoch == c_.epoch || !leaving_[log].empty() ||
      !owner_of(log).cut.empty())
    return false;
  moving_log_ = log;
  return true;
}

void Origin::roll_back(const Moment& now, const LogId& log, Seq last, const Hash& hash) {
  move_pending_ = true;
  rollbacks_.push_back({log, last, hash});
  std::erase_if(lost_[log], [&](const LostRange& range) { return range.last > last; });
  start_write(now);
}

// ---- losses ----

void Origin::move_losses(const Moment& now, const LogId& log, Seq last, const Hash& hash,
                         const MovePlan& plan) {
  OwnTrack& track = owner_of(log);
  const Seq head = c_.table.log(log).state.head();
  for (LostRange range : lost_[log]) {
    if (range.last <= last || range.last > head || log.track == kWithheldTrack ||
        plan.accounted.contains({range.first, range.last}))
      continue;
    if (!track.cut.empty()) return;
    std::uint64_t known = 0;  // the gateway has so many of the readings, or counts them as lost
    for (const auto& [end, readings] : plan.counted) {
      if (range.first <= end && end <= range.last) known += readings;
    }
    for (const auto& [part, readings] : plan.declared) {
      if (range.first <= part.first && part.last < range.last && plan.accounted.contains(part))
        known = std::max(known, readings);
    }
    range.readings -= std::min(range.readings, known);
    range.first = std::max(range.first, last + 1);
    skip_lost(now, track, range, plan);
  }
  end_losses(now, track);
  roll_back(now, log, last, hash);
}

// Leaves a gap in a current log for lost entries of a diverged one. No entry may wait for a write.
void Origin::skip_lost(const Moment& now, OwnTrack& track, const LostRange& range,
                       const MovePlan& plan) {
  add_lost(lost_[track.log], {track.next_seq, track.next_seq + (range.last - range.first),
                              track.hash, range.after, range.readings});
  track.after_loss = track.hash = range.after;
  if (plan.ids.empty())
    advance(now, track, range.last - range.first + 1,
            EntryId{xxh64(track.hash, c_.nonce.value), track.next_seq});
  for (const IdRange& each : plan.ids) {
    const Interval part{std::max(range.first, each.entries.first),
                        std::min(range.last, each.entries.last)};
    if (part.first <= part.last) advance(now, track, part.size(), plan.id_of(part.first));
  }
}

// Declares the gap. An empty entry follows it, because only a segment proves the head of a log.
void Origin::end_losses(const Moment& now, OwnTrack& track) {
  if (!track.after_loss || !track.cut.empty()) return;
  bound_lost(lost_[track.log], c_.table.log(track.log).state.held(), kLostRangesMax);
  cut_entry(now, control_, {Lost{track.log.epoch, track.log.track, lost_[track.log]}});
  cut_entry(now, track, {});
}

// Declares the losses of a former log again, except those that have moved.
void Origin::repeat_losses(const Moment& now, const LogId& log) {
  std::vector<LostRange>& lost = lost_[log];
  const Seq head = c_.table.log(log).state.head();
  std::erase_if(lost, [&](const LostRange& range) { return range.last > head; });
  if (!lost.empty()) cut_entry(now, control_, {Lost{log.epoch, log.track, lost}});
}

}  // namespace dunlin::replication
