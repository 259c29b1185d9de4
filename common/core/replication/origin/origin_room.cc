// The part of Origin that deletes entries to stay within the disk limits.
#include <algorithm>
#include <utility>

#include "common/core/replication/origin/lost_ranges.h"
#include "common/core/replication/origin/origin.h"

namespace dunlin::replication {

namespace {

constexpr std::uint64_t kRoomWanted = 32 * 1024;  // space to free on a nearly full disk
// When free disk space falls below a quarter of min_free_bytes, the node deletes even entries that
// no gateway has acknowledged.
constexpr std::uint64_t kReserveShare = 4;
// The node waits this long before it stores which entries were acknowledged, to reduce flash wear.
constexpr Duration kAckWriteDelay = std::chrono::seconds(10);
// When a size limit is exceeded, the node deletes at least 1/32 of that limit at once.
constexpr std::uint64_t kTrimShare = 32;
// The overflow policy drop_alternate thins out a log by deleting every other range of entries. Each
// range is 1/16 of the log.
constexpr std::uint64_t kStretches = 16;
constexpr std::uint64_t kNearShare = 8;  // storage is nearly full when 1/8 of its limit is left

std::uint64_t excess_over(std::uint64_t used, std::uint64_t bound) {
  return bound > 0 && used > bound ? std::max(used - bound, bound / kTrimShare) : 0;
}

bool is_near(std::uint64_t used, std::uint64_t bound) {
  return bound > 0 && used > bound - bound / kNearShare;
}

}  // namespace

void Origin::on_acks_changed(const Moment& now) {
  stuck_.clear();
  if (!acks_due_) acks_due_ = now.mono + kAckWriteDelay;
}

// Ignores a measurement of disk usage while a deletion is under way. The measurement may still
// count the deleted entries, and we would then delete twice as much.
void Origin::on_storage_used(StorageUsed used) {
  if (std::any_of(leaving_.begin(), leaving_.end(),
                  [](const auto& log) { return !log.second.empty(); }))
    return;
  used_ = std::move(used);
  stuck_.clear();
  enforce_bounds();
}

// Returns how many bytes of entries to delete so that new entries fit while `left_free` bytes of
// the disk stay free. Deleting does not shrink the database file, but new entries reuse the space.
std::uint64_t Origin::room_lacking(std::uint64_t left_free) const {
  if (disk_full_ && !relief_) return kRoomWanted;
  const std::uint64_t room = used_.room(left_free);
  return options_.disk_free_min > 0 && room < kRoomWanted ? 2 * kRoomWanted - room : 0;
}

// Returns how many bytes to delete so that the database as a whole stays within its disk limits.
std::uint64_t Origin::excess() const {
  return std::max(used_.excess(options_.storage_bytes_max),
                  room_lacking(options_.disk_free_min / kReserveShare));
}

std::uint64_t Origin::excess_of(const OwnTrack& track) const {
  return excess_over(held_by(track), track.policy.bytes_max);
}

std::uint64_t Origin::held_by(const OwnTrack& track) const {
  std::uint64_t held = 0;
  for (const auto& [log, bytes] : used_.own) held += &owner_of(log) == &track ? bytes : 0;
  return held;
}

void Origin::enforce_bounds() {
  // A gateway's retention treats its own readings like all others; see on_retire().
  if (c_.role == Role::gateway) return;
  const std::uint64_t needed = excess();
  std::vector<const OwnTrack*> crowded;
  // Chooses which of this node's tracks (parallel logs) loses entries when the database is too
  // large: the largest, preferring tracks that still accept readings.
  OwnTrack* giver = nullptr;
  std::uint64_t most = 0;
  for (OwnTrack& track : tracks_) {
    if (is_kept_whole(track.policy.track)) continue;
    const std::uint64_t held = held_by(track);
    const std::uint64_t above = excess_of(track);
    if (above == 0 && needed == 0) track.refusing = false;
    if (above > 0) make_room(track, above, Listing::Kind::any);
    if (is_near(held, track.policy.bytes_max)) crowded.push_back(&track);
    if (track.policy.track == kWithheldTrack) continue;
    const bool better = giver == nullptr || (giver->refusing && !track.refusing) ||
                        (giver->refusing == track.refusing && held >= most);
    if (better) {
      most = held;
      giver = &track;
    }
  }
  // When free disk space is merely low, or the default limit can stretch, delete only acknowledged
  // entries. Delete others only if that room is needed.
  const std::uint64_t welcome = std::max({needed, room_lacking(options_.disk_free_min),
                                          excess_over(used_.bytes, options_.storage_bytes_max)});
  // Starts deleting a log's acknowledged entries. Returns whether a deletion is under way.
  const auto gives = [&](OwnTrack& track) {
    make_room(track, welcome, Listing::Kind::acked);
    return track.trimming;
  };
  if (welcome > 0 && !gives(*giver) && std::ranges::none_of(tracks_, gives) && needed > 0)
    make_room(has_withheld() ? owner_of({{}, {}, kWithheldTrack}) : *giver, needed,
              Listing::Kind::any);
  const bool little_free =
      options_.disk_free_min > 0 &&
      used_.room(options_.disk_free_min / kReserveShare) < options_.disk_free_min / kNearShare;
  const bool near = is_near(used_.bytes, used_.stretched(options_.storage_bytes_max));
  if ((little_free || near) && !has_withheld()) crowded.push_back(giver);
  c_.running_out.clear();
  for (const auto& [log, held] : used_.own) {
    if (std::count(crowded.begin(), crowded.end(), &owner_of(log)) > 0) c_.running_out.insert(log);
  }
}

// Returns whether there are withheld entries to delete. They go before all unacknowledged others,
// because their summaries remain.
bool Origin::has_withheld() {
  return std::ranges::any_of(used_.own, [&](const auto& each) {
    const auto& [log, bytes] = each;
    if (log.track != kWithheldTrack || bytes == 0 || stuck_.contains(log) || log == moving_log_)
      return false;
    IntervalSet held = c_.table.log(log).state.held();
    held.erase(leaving_[log]);
    return !held.empty();
  });
}

// Returns the oldest acknowledged entry that is still stored and not queued for deletion.
std::optional<Seq> Origin::first_acked(const LogId& log) {
  const LogState& state = c_.table.log(log).state;
  IntervalSet found = state.held();
  found.erase(leaving_[log]);
  IntervalSet others = found;
  others.erase(state.acked());
  found.erase(others);
  return found.first();
}

// Starts freeing space: picks a log and asks storage for its oldest segments, which
// on_oldest_listed() then deletes. Prefers logs with acknowledged entries, then logs that this node
// no longer writes.
void Origin::make_room(OwnTrack& track, std::uint64_t bytes, Listing::Kind kind) {
  if (track.trimming) return;
  std::optional<Listing> best;
  Seq from = 1;
  for (const auto& [log, held] : used_.own) {
    if (held == 0 || &owner_of(log) != &track || stuck_.contains(log) || log == moving_log_)
      continue;
    // Do not delete from the current logs while a fork is being repaired, unless the disk is full.
    // The repair appends moved entries newest first, so the front of these logs has recent
    // readings.
    if (moving_log_ && log.epoch == c_.epoch && !disk_full_) continue;
    const std::optional<Seq> acked = first_acked(log);
    if (!acked && kind == Listing::Kind::acked) continue;
    const bool safer = !best || (acked && best->kind != Listing::Kind::acked);
    const bool equal = best && acked.has_value() == (best->kind == Listing::Kind::acked);
    if (!safer && !(equal && log.epoch != c_.epoch)) continue;
    best = Listing{log, bytes, acked ? Listing::Kind::acked : kind};
    from = acked.value_or(1);
    if (acked || log.track != kWithheldTrack) continue;
    // Somebody waits for released entries, so they go last.
    IntervalSet others = c_.table.log(log).state.held();
    others.erase(c_.released(log));
    from = others.first().value_or(1);
  }
  if (kind == Listing::Kind::any) {
    if (!best && moving_log_) return;
    track.refusing = !best && track.policy.track != kWithheldTrack;
    if (!best) return;
  }
  if (best) list(track, *best, from);
}

void Origin::list(OwnTrack& track, const Listing& listing, Seq from) {
  track.trimming = true;
  const Token token = c_.next_token();
  listings_[token] = listing;
  c_.outputs.push_back(ListOldest{token, listing.log, listing.bytes, from});
}

// Returns the configured track whose size limits apply to `log`. Falls back to the first track if
// the log's track was removed from the configuration.
const Origin::OwnTrack& Origin::owner_of(const LogId& log) const {
  const auto own = std::find_if(tracks_.begin(), tracks_.end(), [&](const OwnTrack& track) {
    return track.policy.track == log.track;
  });
  return own == tracks_.end() ? tracks_.front() : *own;
}
Origin::OwnTrack& Origin::owner_of(const LogId& log) {
  return const_cast<OwnTrack&>(std::as_const(*this).owner_of(log));
}

void Origin::on_retire(const Moment& now, const std::vector<OldSegment>& segments) {
  for (const OldSegment& old : segments) {
    const LogRecord* log = c_.table.find(old.release.log);
    if (log == nullptr) continue;
    // Nobody acknowledges a gateway's readings, because the gateway is their archive.
    const bool replaced = holds_tables(old.release.log.track) && !awaits_acks();
    if (c_.role == Role::gateway || replaced || log->state.acked().contains(old.release.interval))
      (void)let_go(old);
  }
  start_write(now);
}

// Queues a segment for deletion in the next write. Returns false if the segment is already queued,
// or if a repair is moving its log.
bool Origin::let_go(const OldSegment& old) {
  const LogId& log = old.release.log;
  IntervalSet& leaving = leaving_[log];
  if (leaving.contains(old.release.interval) || log == moving_log_) return false;
  leaving.insert(old.release.interval);
  releases_.push_back(old.release);
  used_.bytes -= std::min(used_.bytes, old.bytes);
  used_.spare += old.bytes;
  const auto held = used_.own.find(log);
  if (held != used_.own.end()) held->second -= std::min(held->second, old.bytes);
  return true;
}

// Thins out a log (overflow policy drop_alternate) by choosing the next range of entries to delete.
// Successive calls pick every other range in the older half of the log. The ranges are long,
// because each one lengthens the list of lost entries that peers must store.
void Origin::thin(OwnTrack& track, const LogId& log, std::uint64_t bytes) {
  IntervalSet held = c_.table.log(log).state.held();
  held.erase(leaving_[log]);
  if (held.empty()) return void(stuck_.insert(log));
  const std::uint64_t entries = held.count();
  const std::uint64_t stretch = std::max<std::uint64_t>(1, entries / kStretches);
  track.thinned = (track.thinned + 1) * stretch > entries / 2 ? 1 : track.thinned + 1;
  std::uint64_t before = std::min(track.thinned * stretch, entries - 1);
  Seq from = 0;
  for (const Interval& interval : held.intervals()) {
    from = interval.first + before;
    if (from <= interval.last) break;
    before -= interval.size();
  }
  // Aim at three quarters of a range's size, because storage rounds up to whole segments.
  bytes = std::max(bytes, used_.own[log] / kStretches * 3 / 4);
  list(track, {log, bytes, Listing::Kind::stretch}, from);
}

bool Origin::on_oldest_listed(const Moment& now, const OldestListed& listed) {
  const auto listing = listings_.find(listed.token);
  if (listing == listings_.end()) return false;
  const auto [log, bytes, kind] = listing->second;
  listings_.erase(listing);
  OwnTrack& track = owner_of(log);
  const Overflow overflow = track.policy.overflow;
  track.trimming = false;
  if (!listed.segments.ok()) {
    c_.notice(Notice::Kind::storage_failed, c_.self(), listed.segments.error().message());
    return true;
  }
  // Space may have become free while storage was listing segments. So check again that we need room
  // before deleting unacknowledged entries.
  const bool withheld = log.track == kWithheldTrack;
  const bool needed = excess() > 0 || excess_of(track) > 0;
  const bool withheld_go_first = !withheld && excess_of(track) == 0 && has_withheld();
  const bool may_lose = !withheld_go_first && needed &&
                        (kind == Listing::Kind::stretch ||
                         (kind == Listing::Kind::any && overflow == Overflow::drop_oldest));
  const IntervalSet& acked = c_.table.log(log).state.acked();
  std::vector<OldSegment> dropped;
  bool freed = false;
  const IntervalSet released = withheld ? c_.released(log) : IntervalSet();
  const auto is_awaited = [&](const OldSegment& old) {
    return released.intersects(old.release.interval);
  };
  const bool spares_awaited = !std::ranges::all_of(*listed.segments, is_awaited);
  for (const OldSegment& old : *listed.segments) {
    const bool safe = acked.contains(old.release.interval);
    if (!safe && spares_awaited && is_awaited(old)) continue;
    // Skip a segment of which gateways have acknowledged only a part.
    if (!safe && !may_lose && kind == Listing::Kind::acked) continue;
    if (!safe && !may_lose) break;
    if (!safe && withheld && log.node == c_.self() &&
        old.release.interval.last > c_.summarised(log)) {
      needs_summaries_ = true;
      break;
    }
    freed = true;
    if (let_go(old) && !safe) dropped.push_back(old);
  }
  if (freed) {
    track.refusing = false;
  } else if (needs_summaries_) {
    // The next measurement of the disk tries again.
  } else if (needed && withheld_go_first) {
    make_room(owner_of({{}, {}, kWithheldTrack}), excess(), Listing::Kind::any);
  } else if (needed && kind == Listing::Kind::acked) {
    list(track, {log, std::max(excess(), excess_of(track)), Listing::Kind::any}, 1);
  } else if (needed && overflow == Overflow::drop_alternate && kind != Listing::Kind::stretch) {
    thin(track, log, bytes);
  } else if (needed) {
    stuck_.insert(log);
    enforce_bounds();  // another log may have entries to delete
  }
  if (!dropped.empty()) declare_lost(now, log, dropped);
  start_write(now);
  return true;
}

void Origin::declare_lost(const Moment& now, const LogId& log,
                          const std::vector<OldSegment>& dropped) {
  std::vector<LostRange>& lost = lost_[log];
  std::uint64_t entries = 0;
  std::uint64_t readings = 0;
  for (const OldSegment& old : dropped) {
    const Interval interval = old.release.interval;
    // A restored log diverges where a run begins. Its repair needs the count up to there.
    if (entries > 0 && wrote(log, interval.last) && !wrote(log, interval.first - 1) &&
        log.track != kWithheldTrack && lost.size() <= kLostRangesMax)
      cut_entry(now, control_, {Lost{log.epoch, log.track, lost}});
    entries += interval.size();
    readings += old.readings;
    // Storage merges segments, so this one may span entries that we declared lost earlier.
    // add_lost() avoids counting their readings twice.
    add_lost(lost,
             {interval.first, interval.last, old.release.before, old.release.after, old.readings});
  }
  IntervalSet held = c_.table.log(log).state.held();
  held.erase(leaving_[log]);
  bound_lost(lost, held, kLostRangesMax);
  const bool reduced = log.track == kWithheldTrack;
  if (!reduced) c_.stats.lost_entries[to_string(owner_of(log).policy.overflow)] += entries;
  c_.notice(reduced ? Notice::Kind::reduced : Notice::Kind::lost, c_.self(),
            std::to_string(entries) + " entries with " + std::to_string(readings) +
                " readings were deleted from " + log.to_string());
  // Only its author can declare a loss in a log. Gateways show a gap in that of a former key.
  if (log.node == c_.self()) cut_entry(now, control_, {Lost{log.epoch, log.track, lost}});
}

}  // namespace dunlin::replication
