#include "common/core/replication/origin/room.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

constexpr std::uint64_t kRoomWanted = 32 * 1024;  // space to free on a nearly full disk
// When free disk space falls below a quarter of min_free_bytes, the node deletes even entries that
// no gateway has acknowledged.
constexpr std::uint64_t kReserveShare = 4;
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

Result<void> Room::check_readings(const OwnTrack& track) const {
  const bool summaries_refused = c_.budget.memory().withholds && !track.policy().urgent &&
                                 refuses(tracks_.owner_of(kSummariesTrack));
  if (refuses(track) || summaries_refused)
    return {Errc::storage_full, "the log has reached its disk bound and refuses new readings"};
  if (states_[track.index()].trimming)
    return {Errc::backpressure, "old readings are being deleted to make room"};
  return {};
}

Result<void> Room::check_change(const Change& change) const {
  const bool full = excess() > 0 && std::ranges::all_of(tracks_.data(), [&](const OwnTrack& track) {
                      return refuses(track) || is_kept_whole(track.policy().track);
                    });
  // An offline agent cannot free what its snapshot replaces, because no gateway has acknowledged
  // it.
  const bool frees = change.passes_limit ||
                     (change.of_snapshot && (!awaits_acks() || !c_.peers.gateways().empty()));
  // Only a snapshot frees the logs, and it may take two thirds of their size. So that room stays.
  const std::uint64_t reserve = options_.disk_free_min / 2;
  const std::uint64_t snapshot = used_.own_tables.value_or(0) / 3 * 2;
  const bool needs_rest = snapshot > kEntryOpsBytesMax && used_.room(reserve) < snapshot;
  if (writer_.failed() || ((full || needs_rest) && !frees))
    return {Errc::storage_full, "the disk has no room for changes of the tables"};
  if (c_.table_logs.refuses_own() && !frees)
    return {Errc::storage_full,
            std::string("changes of tables take half of the size limit, and the rest is for "
                        "readings; delete a third of the rows, or raise max_bytes") +
                (awaits_acks() ? ", or wait until a gateway has the changes" : "")};
  return {};
}

// Ignores a measurement of disk usage while a deletion is under way. The measurement may still
// count the deleted entries, and we would then delete twice as much.
void Room::on_storage_used(StorageUsed used) {
  if (writer_.deletes()) return;
  used_ = std::move(used);
  stuck_.clear();
  enforce_bounds();
}

// Returns how many bytes of entries to delete so that new entries fit while `left_free` bytes of
// the disk stay free. Deleting does not shrink the database file, but new entries reuse the space.
std::uint64_t Room::room_lacking(std::uint64_t left_free) const {
  if (writer_.needs_relief()) return kRoomWanted;
  const std::uint64_t room = used_.room(left_free);
  return options_.disk_free_min > 0 && room < kRoomWanted ? 2 * kRoomWanted - room : 0;
}

// Returns how many bytes to delete so that the database as a whole stays within its disk limits.
std::uint64_t Room::excess() const {
  return std::max(used_.excess(options_.storage_bytes_max),
                  room_lacking(options_.disk_free_min / kReserveShare));
}

std::uint64_t Room::excess_of(const OwnTrack& track) const {
  return excess_over(held_by(track), track.policy().bytes_max);
}

std::uint64_t Room::held_by(const OwnTrack& track) const {
  std::uint64_t held = 0;
  for (const auto& [log, bytes] : used_.own) held += &owner_of(log) == &track ? bytes : 0;
  return held;
}

void Room::enforce_bounds() {
  // A gateway's retention treats its own readings like all others; see on_retire().
  if (c_.role == Role::gateway) return;
  const std::uint64_t needed = excess();
  std::vector<const OwnTrack*> crowded;
  // Chooses which of this node's tracks (parallel logs) loses entries when the database is too
  // large: the largest, preferring tracks that still accept readings.
  const OwnTrack* giver = nullptr;
  std::uint64_t most = 0;
  for (const OwnTrack& track : tracks_.data()) {
    if (is_kept_whole(track.policy().track)) continue;
    const std::uint64_t held = held_by(track);
    const std::uint64_t above = excess_of(track);
    if (above == 0 && needed == 0) state_of(track).refusing = false;
    if (above > 0) make_room(track, above, Listing::Kind::any);
    if (is_near(held, track.policy().bytes_max)) crowded.push_back(&track);
    if (track.policy().track == kWithheldTrack) continue;
    const bool better = giver == nullptr || (refuses(*giver) && !refuses(track)) ||
                        (refuses(*giver) == refuses(track) && held >= most);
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
  const auto gives = [&](const OwnTrack& track) {
    make_room(track, welcome, Listing::Kind::acked);
    return state_of(track).trimming;
  };
  if (welcome > 0 && !gives(*giver) && std::ranges::none_of(tracks_.data(), gives) && needed > 0)
    make_room(has_withheld() ? tracks_.owner_of(kWithheldTrack) : *giver, needed,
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
bool Room::has_withheld() {
  return std::ranges::any_of(used_.own, [&](const auto& each) {
    const auto& [log, bytes] = each;
    if (log.track != kWithheldTrack || bytes == 0 || stuck_.contains(log) || log == moving_log_)
      return false;
    return !writer_.staying(log).empty();
  });
}

// Returns the oldest acknowledged entry that is still stored and not queued for deletion.
std::optional<Seq> Room::first_acked(const LogId& log) {
  const LogState& state = c_.table.log(log).state;
  IntervalSet found = writer_.staying(log);
  IntervalSet others = found;
  others.erase(state.acked());
  found.erase(others);
  return found.first();
}

// Starts freeing space: picks a log and asks storage for its oldest segments, which
// on_oldest_listed() then deletes. Prefers logs with acknowledged entries, then logs that this node
// no longer writes.
void Room::make_room(const OwnTrack& track, std::uint64_t bytes, Listing::Kind kind) {
  if (state_of(track).trimming) return;
  std::optional<Listing> best;
  Seq from = 1;
  for (const auto& [log, held] : used_.own) {
    if (held == 0 || &owner_of(log) != &track || stuck_.contains(log) || log == moving_log_)
      continue;
    // Do not delete from the current logs while a fork is being repaired, unless the disk is full.
    // The repair appends moved entries newest first, so the front of these logs has recent
    // readings.
    if (moving_log_ && log.epoch == c_.epoch && !writer_.disk_full()) continue;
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
    state_of(track).refusing = !best && track.policy().track != kWithheldTrack;
    if (!best) return;
  }
  if (best) list(track, *best, from);
}

void Room::list(const OwnTrack& track, const Listing& listing, Seq from) {
  state_of(track).trimming = true;
  const Token token = c_.next_token();
  listings_[token] = listing;
  c_.outputs.push_back(ListOldest{token, listing.log, listing.bytes, from});
}

void Room::on_retire(const Moment& now, const std::vector<OldSegment>& segments) {
  for (const OldSegment& old : segments) {
    const LogRecord* log = c_.table.find(old.release.log);
    if (log == nullptr) continue;
    // Nobody acknowledges a gateway's readings, because the gateway is their archive.
    const bool replaced = holds_tables(old.release.log.track) && !awaits_acks();
    if (c_.role == Role::gateway || replaced || log->state.acked().contains(old.release.interval))
      (void)let_go(old);
  }
  writer_.write_if_due(now);
}

// Queues a segment for deletion in the next write. Returns false if the segment is already queued,
// or if a repair is moving its log.
bool Room::let_go(const OldSegment& old) {
  const LogId& log = old.release.log;
  if (log == moving_log_ || !writer_.release(old.release)) return false;
  used_.bytes -= std::min(used_.bytes, old.bytes);
  used_.spare += old.bytes;
  const auto held = used_.own.find(log);
  if (held != used_.own.end()) held->second -= std::min(held->second, old.bytes);
  return true;
}

// Thins out a log (overflow policy drop_alternate) by choosing the next range of entries to delete.
// Successive calls pick every other range in the older half of the log. The ranges are long,
// because each one lengthens the list of lost entries that peers must store.
void Room::thin(const OwnTrack& track, const LogId& log, std::uint64_t bytes) {
  const IntervalSet held = writer_.staying(log);
  if (held.empty()) return void(stuck_.insert(log));
  const std::uint64_t entries = held.count();
  const std::uint64_t stretch = std::max<std::uint64_t>(1, entries / kStretches);
  std::uint64_t& thinned = state_of(track).thinned;
  thinned = (thinned + 1) * stretch > entries / 2 ? 1 : thinned + 1;
  std::uint64_t before = std::min(thinned * stretch, entries - 1);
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

bool Room::on_oldest_listed(const Moment& now, const OldestListed& listed) {
  const auto listing = listings_.find(listed.token);
  if (listing == listings_.end()) return false;
  const auto [log, bytes, kind] = listing->second;
  listings_.erase(listing);
  const OwnTrack& track = owner_of(log);
  const Overflow overflow = track.policy().overflow;
  state_of(track).trimming = false;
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
    state_of(track).refusing = false;
  } else if (needs_summaries_) {
    // The next measurement of the disk tries again.
  } else if (needed && withheld_go_first) {
    make_room(tracks_.owner_of(kWithheldTrack), excess(), Listing::Kind::any);
  } else if (needed && kind == Listing::Kind::acked) {
    list(track, {log, std::max(excess(), excess_of(track)), Listing::Kind::any}, 1);
  } else if (needed && overflow == Overflow::drop_alternate && kind != Listing::Kind::stretch) {
    thin(track, log, bytes);
  } else if (needed) {
    stuck_.insert(log);
    enforce_bounds();  // another log may have entries to delete
  }
  if (!dropped.empty()) declare_lost(now, log, dropped);
  writer_.write_if_due(now);
  return true;
}

void Room::declare_lost(const Moment& now, const LogId& log,
                        const std::vector<OldSegment>& dropped) {
  std::uint64_t entries = 0;
  std::uint64_t readings = 0;
  for (const OldSegment& old : dropped) {
    const Interval interval = old.release.interval;
    // A restored log diverges where a run begins. Its repair needs the count up to there.
    if (entries > 0 && tracks_.wrote(log, interval.last) &&
        !tracks_.wrote(log, interval.first - 1) && log.track != kWithheldTrack &&
        losses_.of(log).size() <= kLostRangesMax)
      losses_.declare(now, log);
    entries += interval.size();
    readings += old.readings;
    // Storage merges segments, so this one may span entries that we declared lost earlier.
    // add_lost() avoids counting their readings twice.
    losses_.add(
        log, {interval.first, interval.last, old.release.before, old.release.after, old.readings});
  }
  losses_.bound(log, writer_.staying(log));
  const bool reduced = log.track == kWithheldTrack;
  if (!reduced) c_.stats.lost_entries[to_string(owner_of(log).policy().overflow)] += entries;
  c_.notice(reduced ? Notice::Kind::reduced : Notice::Kind::lost, c_.self(),
            std::to_string(entries) + " entries with " + std::to_string(readings) +
                " readings were deleted from " + log.to_string());
  // Only its author can declare a loss in a log. Gateways show a gap in that of a former key.
  if (log.node == c_.self()) losses_.declare(now, log);
}

}  // namespace dunlin::replication
