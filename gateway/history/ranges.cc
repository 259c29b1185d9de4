// Keeps the index by entry small.
#include "common/core/log/summary_stream.h"
#include "gateway/history/job.h"

namespace dunlin::gateway::history {

namespace {

using storage::EntryClocks;
using storage::EntryRange;

// A correction that takes longer to reach this gateway may cover an hour of later entries.
constexpr Duration kExactClocksFor = std::chrono::hours(90 * 24);
constexpr std::uint64_t kJoinedReadingsMax = 250'000;

// Appends the clocks of a range that begin an hour, or lie just after one of the `limits`.
void append_needed(const EntryRange& range, const EntryClocks& clocks,
                   const std::set<UtcMicros>& limits, EntryClocks& out) {
  for (const auto& [seq, clock] : clocks) {
    if (seq > range.entries.last) break;
    const Seq first = std::max(seq, range.entries.first);
    if (!out.empty() && out.back().first == first) out.pop_back();
    const UtcMicros now = series::micros_of(clock);
    const UtcMicros before = out.empty() ? 0 : series::micros_of(out.back().second);
    if (out.empty() || now - before >= series::kHourMicros ||
        limits.upper_bound(before) != limits.upper_bound(now))
      out.emplace_back(first, clock);
  }
}

// A joined range is as old as its youngest part. So ranges join only within fixed periods of at
// most a sixteenth of their age, and their expiry is never later than by that.
bool arrived_together(const EntryRange& a, const EntryRange& b, Duration now) {
  const auto age = static_cast<std::uint64_t>((now - std::max(a.arrived, b.arrived)).count());
  const auto shift = std::bit_width(age / 32);
  return a.arrived.count() >> shift == b.arrived.count() >> shift;
}

}  // namespace

Result<void> thin_ranges(Job& job, const Catalog::Log& log, bool short_of_room) {
  const auto has_points = [](const auto& definition) { return definition.second->has_points(); };
  const bool shares_points = log.began != 0 && std::ranges::any_of(*log.definitions, has_points);
  // Only the clocks order the points of a device that withholds some of them.
  if (!short_of_room && shares_points &&
      job.catalog.find({log.log.node, log.log.epoch, kWithheldTrack}))
    return {};
  DUNLIN_ASSIGN(
      const auto ranges,
      job.history.select<EntryRange>(
          "SELECT record FROM history_ranges WHERE log = ?1 AND arrived <= ?2 ORDER BY first",
          log.id, (job.now.running - (short_of_room ? Duration() : kExactClocksFor)).count()));
  std::set<UtcMicros> limits;
  for (const series::Correction& each : job.catalog.corrections())
    limits.insert(series::clock_for(each, log));
  // A moved point must keep its place among the points of this log.
  if (shares_points && !ranges.empty()) {
    for (const Catalog::Log& other : job.catalog.logs()) {
      if (other.log.node != log.log.node) continue;
      DUNLIN_ASSIGN(const auto moved,
                    series::Corrector(job.db, job.catalog).moved(other, {1, kSeqMax}));
      for (const auto& [seq, clock] : moved) limits.insert(series::micros_of(clock) + 1);
    }
  }
  for (std::size_t begin = 0, end = 1; begin < ranges.size(); begin = end++) {
    EntryRange joined = ranges[begin];
    for (; end < ranges.size(); ++end) {
      const EntryRange& next = ranges[end];
      if (next.entries.first != joined.entries.last + 1 || next.senders != joined.senders ||
          !arrived_together(joined, next, job.now.running) ||
          (!short_of_room && joined.readings + next.readings > kJoinedReadingsMax))
        break;
      joined.entries.last = next.entries.last;
      joined.times.extend(next.times);
      joined.readings += next.readings;
      if (next.arrived > joined.arrived)
        std::tie(joined.arrived, joined.arrived_utc) = std::tie(next.arrived, next.arrived_utc);
    }
    if (std::exchange(joined.thinned, true) && end - begin == 1) continue;
    EntryClocks needed;
    for (std::size_t i = begin; i < end; ++i) {
      DUNLIN_ASSIGN(const EntryClocks clocks, job.history.clocks(log.id, ranges[i]));
      append_needed(ranges[i], clocks, limits, needed);
    }
    job.write([id = log.id, joined, needed](History& to) { return to.add(id, joined, needed); });
    DUNLIN_TRY(job.commit_if_large());
  }
  return {};
}

}  // namespace dunlin::gateway::history
