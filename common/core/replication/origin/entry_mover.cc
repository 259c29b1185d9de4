#include "common/core/replication/origin/entry_mover.h"

#include <algorithm>
#include <iterator>

#include "common/base/time/time_span.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/codec/table_ops.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/tags.h"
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

// Tells the gateways which readings and additions may now count twice. Points replace their copies.
void EntryMover::mark_repeats(const Moment& now, const std::vector<Entry>& entries,
                              const MovePlan& plan) {
  std::map<std::string, TimeSpan> repeated;
  for (const Entry& entry : entries) {
    if (entry.hlc >= plan.uncompared && !plan.doubtful.contains(entry.seq)) continue;
    for (const Op& op : entry.ops) {
      if (change_in(op)) repeated[kCountersInDoubt].extend(TimeSpan{now.utc, now.utc});
      const auto* const samples = std::get_if<Samples>(&op);
      if (samples == nullptr) continue;
      const Define* const define = streams_.find(samples->stream);
      if (define == nullptr || define->schema.name.starts_with('@')) continue;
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
  OwnTrack& track = buffer_.home_of(schema.name);
  if (const auto defined = buffer_.add(now, {schema, Rows(schema.fields.size())}, track, {});
      !defined.ok())
    return c_.notice(Notice::Kind::fork, c_.self(), defined.error().message());
  for (const auto& [stream, times] : repeated) {
    Samples mark{streams_.own_latest(schema.name)->id, {}, times.first, Rows(schema.fields.size())};
    mark.rows.begin_row(times.first);
    mark.rows.add_text(stream);
    mark.rows.add_integer(times.last);
    tracks_.cut(now, track, {std::move(mark)});
  }
}

Result<void> EntryMover::move(const Moment& now, std::span<const StoredSegment> segments,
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
    if (!plan.streams || tracks_.wrote(header.log, entry.seq)) break;
    if (undefined.readings == 0) undefined.first = undefined.last = entry.seq;
    undefined.readings += keep_streams(entry, *plan.streams);
  }
  OwnTrack& track =
      header.log.track == kControlTrack ? tracks_.control() : tracks_.owner_of(header.log.track);
  if (undefined.readings > 0 && !track.cut().empty()) return {};
  std::vector<SegmentRecord> stored_again;
  if (!kept.empty()) {
    DUNLIN_ASSIGN(stored_again,
                  build_segments(header.log, header.before, std::min(header.needs, plan.needs_max),
                                 kept, c_.signer));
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
  cut_moved(now, header.log, track, std::move(entries), plan);
  roll_back(now, {header.log, header.first - 1, header.before}, std::move(stored_again));
  return {};
}

void EntryMover::cut_moved(const Moment& now, const LogId& from, OwnTrack& track,
                           std::vector<Entry> entries, const MovePlan& plan) {
  std::set<LogId> with_losses;
  std::set<std::uint64_t> boots;
  const bool keeps_clocks = c_.role == Role::agent && !is_kept_whole(from.track);
  Seq described = 0;  // the last entry whose clock is in a Lineage
  for (std::size_t i = 0; i < entries.size(); ++i) {
    Entry& entry = entries[i];
    // Withheld readings would get summaries a second time, so only their summaries stay.
    if (from.track == kWithheldTrack && entry.seq <= c_.summarised(from)) {
      c_.notice(Notice::Kind::reduced, c_.self(),
                "the repair of " + from.to_string() + " keeps only summaries");
      continue;
    }
    for (Op& op : entry.ops) {
      wrap_change(op, from.epoch, entry.seq, plan);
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
        const EntryId fresh = tracks_.fresh_id(track);
        const EntryId id =
            from.track == kWithheldTrack ? fresh : plan.id_of(entry.seq).value_or(fresh);
        tracks_.describe_moved(now, track, id, clocks);
      }
      tracks_.cut_described(now, track, std::move(entry.ops));
      continue;
    }
    tracks_.cut_again(now, track, std::move(entry.ops), plan.id_of(entry.seq));
  }
  for (const std::uint64_t boot : boots) {
    if (plan.anchors.contains(boot)) tracks_.cut_control(now, plan.anchors.at(boot));
  }
  for (const LogId& log : with_losses) losses_.repeat(now, log);
}

bool EntryMover::begin(const LogId& log) {
  if (writer_.rearranges() || log.epoch == c_.epoch || writer_.deletes(log) ||
      !tracks_.owner_of(log.track).cut().empty())
    return false;
  room_.protect(log);
  return true;
}

void EntryMover::roll_back(const Moment& now, const Rollback& rollback,
                           std::vector<SegmentRecord> kept) {
  losses_.truncate(rollback.log, rollback.last);
  writer_.roll_back(now, rollback, std::move(kept));
}

// ---- losses ----

void EntryMover::move_losses(const Moment& now, const LogId& log, Seq last, const Hash& hash,
                             const MovePlan& plan) {
  OwnTrack& track = tracks_.owner_of(log.track);
  const Seq head = c_.table.log(log).state.head();
  for (LostRange range : losses_.of(log)) {
    if (range.last <= last || range.last > head || log.track == kWithheldTrack ||
        plan.accounted.contains({range.first, range.last}))
      continue;
    if (!track.cut().empty()) return;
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
  roll_back(now, {log, last, hash}, {});
}

// Leaves a gap in a current log for lost entries of a diverged one. No entry may wait for a write.
void EntryMover::skip_lost(const Moment& now, OwnTrack& track, const LostRange& range,
                           const MovePlan& plan) {
  losses_.add(track.log(), {track.next_seq(), track.next_seq() + (range.last - range.first),
                            track.hash(), range.after, range.readings});
  OwnTracks::skip_lost(track, range.after);
  if (plan.ids.empty())
    tracks_.advance(now, track, range.last - range.first + 1, tracks_.fresh_id(track));
  for (const IdRange& each : plan.ids) {
    const Interval part{std::max(range.first, each.entries.first),
                        std::min(range.last, each.entries.last)};
    if (part.first <= part.last) tracks_.advance(now, track, part.size(), plan.id_of(part.first));
  }
}

// Declares the gap. An empty entry follows it, because only a segment proves the head of a log.
void EntryMover::end_losses(const Moment& now, OwnTrack& track) {
  if (!track.ends_with_gap()) return;
  losses_.bound(track.log(), c_.table.log(track.log()).state.held());
  losses_.declare(now, track.log());
  tracks_.cut(now, track, {});
}

}  // namespace dunlin::replication
