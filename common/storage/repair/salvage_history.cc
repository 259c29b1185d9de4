#include <set>

#include "common/base/time/wall_clock.h"
#include "common/core/codec/checksum.h"
#include "common/storage/history/history.h"
#include "common/storage/repair/remains.h"

namespace dunlin::storage {

namespace {

class HistorySalvager {
 public:
  HistorySalvager(Remains& remains, const NodeId& node, LogStore& fresh)
      : remains_(remains), node_(node), fresh_(fresh) {}

  Result<void> run() {
    DUNLIN_TRY(copy_ranges());
    DUNLIN_TRY(copy_gaps());
    DUNLIN_TRY(copy_chunks());
    DUNLIN_TRY(note_unknown_losses());
    for (const auto& [id, state] : remains_.states) DUNLIN_TRY(note_lost_head(id, state));
    DUNLIN_TRY(flush());
    // Without this, a log whose state is lost would seem to lack all truncated entries.
    Changes changes;
    for (auto& [log, coverage] : covered_) {
      coverage.entries.erase(fresh_.state(log)->held());
      coverage.entries.erase(incomplete_[log]);
      for (const Interval& each : coverage.entries.intervals())
        changes.releases.push_back({log, each, {}, {}});
    }
    DUNLIN_TRY(fresh_.commit(changes));
    return fresh_.pass(std::max(arrived_ - fresh_.arrivals().running(), Duration()), {});
  }

 private:
  using Change = std::function<Result<void>(History&)>;

  Result<void> write(Change change) {
    constexpr std::size_t kChangesMax = 256;
    changes_.push_back(std::move(change));
    return changes_.size() < kChangesMax ? Result<void>() : flush();
  }

  Result<void> flush() {
    return fresh_.change_history([this](Connection& db) -> Result<void> {
      History history(db);
      for (const Change& change : std::exchange(changes_, {})) DUNLIN_TRY(change(history));
      return {};
    });
  }

  // A range without clocks fills only the entries that history lacks.
  Result<void> add(const EntryRange& range, const std::optional<EntryClocks>& clocks) {
    if (fresh_.state(range.log) == nullptr) DUNLIN_TRY(fresh_.commit({.acks = {{range.log, {}}}}));
    covered_[range.log].entries.insert(range.entries);
    covered_[range.log].times.extend(range.times);
    arrived_ = std::max(arrived_, range.arrived);
    return write([range, clocks](History& to) -> Result<void> {
      DUNLIN_ASSIGN(
          Statement log,
          to.db().cached("SELECT id FROM logs WHERE node = ?1 AND epoch = ?2 AND track = ?3"));
      DUNLIN_TRY(log.with(range.log).step());
      return clocks ? to.add(log.integer(0), range, *clocks) : to.add_absent(log.integer(0), range);
    });
  }

  Result<void> cover(const LogId& log, Interval entries, TimeSpan times) {
    return add({log, entries, times, 0, arrived_, now_}, std::nullopt);
  }

  Result<void> add_loss(Gap gap) {
    gap.reason = Gap::Reason::damaged;
    gap.at = now_;
    return write([gap](History& to) { return to.add(gap); });
  }

  Result<void> copy_ranges() {
    for (const Remains::Place& place : remains_.ranges) {
      const auto range = decode_record<EntryRange>(remains_.read(place));
      if (!range.ok() || (covered_.contains(range->log) &&
                          covered_[range->log].entries.intersects(range->entries)))
        continue;
      const auto clocks = decode_record<EntryClocks>(remains_.read(place, 1));
      if (clocks.ok()) DUNLIN_TRY(add(*range, *clocks));
    }
    return {};
  }

  Result<void> copy_gaps() {
    std::set<std::uint64_t> seen;
    for (const Remains::Place& place : remains_.gaps) {
      const Bytes bytes = remains_.read(place);
      const Result<Gap> gap = decode_record<Gap>(bytes);
      if (gap.ok() && gap->log && gap->reason == Gap::Reason::missing)
        incomplete_[*gap->log].insert(gap->entries);
      if (gap.ok() && seen.insert(xxh64(bytes)).second)
        DUNLIN_TRY(write([gap](History& to) { return to.add(*gap); }));
    }
    return {};
  }

  // The chunks give a new index, and the old index says which chunks are lost.
  Result<void> copy_chunks() {
    const bool lacks_ranges = may_lack_both("history_ranges", "history_copies");
    std::vector<std::int64_t> copied;
    for (const Remains::Place& place : remains_.chunks) {
      const auto chunk = decode_record<ChunkRecord>(remains_.read(place));
      if (!chunk.ok() || (!copied.empty() && copied.back() == place.id)) continue;
      copied.push_back(place.id);
      // Else a segment with the same readings would count, too.
      if (lacks_ranges) DUNLIN_TRY(cover(chunk->log, chunk->entries, chunk->times));
      const auto copy = [chunk](History& to) -> Result<void> {
        DUNLIN_TRY(to.add(*chunk));
        return {};
      };
      DUNLIN_TRY(write(copy));
    }
    for (const Remains::Place& place : remains_.index) {
      if (std::ranges::binary_search(copied, place.id)) continue;
      const auto lost = decode_record<ChunkInfo>(remains_.read(place));
      if (!lost.ok() || std::ranges::binary_search(copied, lost->id)) continue;
      SeriesKey key{lost->log.node, "", ""};
      const auto owner =
          std::ranges::lower_bound(remains_.series, lost->series, {}, &Remains::Place::id);
      if (owner != remains_.series.end()) {
        const auto series = decode_record<SeriesInfo>(remains_.read(*owner));
        if (series.ok() && series->id == lost->series) key = series->key;
      }
      DUNLIN_TRY(add_loss({.series = key,
                           .times = lost->times,
                           .readings = lost->readings,
                           .log = lost->log,
                           .entries = lost->entries}));
    }
    return {};
  }

  bool may_lack_both(const std::string& table, const std::string& other) {
    return remains_.damaged_pages > 1 && remains_.may_lack(table) && remains_.may_lack(other);
  }

  // If damage has hit both records of something, any reading may be missing.
  Result<void> note_unknown_losses() {
    if (remains_.file && !may_lack_both("history_index", "history_chunks") &&
        !may_lack_both("history_gaps", "history_copies") &&
        !may_lack_both("history_ranges", "history_copies") && !may_lack_both("logs", "segments") &&
        !may_lack_both("history_copies", "segments"))
      return {};
    std::set<NodeId> authors{node_};
    for (const auto& [log, coverage] : covered_) authors.insert(log.node);
    for (const auto& [id, state] : remains_.states) {
      if (!state.released().empty()) authors.insert(state.id().node);
    }
    for (const NodeId& author : authors)
      DUNLIN_TRY(add_loss({.series = {author, "", ""}, .times = {kAllTimes.first, now_}}));
    return {};
  }

  // Replication fetches the segments of other nodes again. Their gaps count no readings, and the
  // scrub removes them then.
  Result<void> note_lost_head(std::int64_t id, const LogState& state) {
    const LogId& log = state.id();
    if (is_kept_whole(log.track)) return {};
    IntervalSet lost = state.held();
    if (const LogState* const salvaged = fresh_.state(log)) lost.erase(salvaged->held());
    if (covered_.contains(log)) lost.erase(covered_[log].entries);
    for (const Interval& entries : lost.intervals()) {
      Gap gap{.series = {log.node, "", ""}, .log = log, .entries = entries};
      IntervalSet timed;
      for (auto [at, end] = remains_.heads.equal_range(id); at != end; ++at) {
        const Remains::HeadSegment& head = at->second;
        if (head.entries.last < entries.first || head.entries.first > entries.last) continue;
        if (!head.times.empty()) timed.insert(head.entries);
        gap.times.extend(head.times);
        gap.readings += head.readings;
      }
      if (!timed.contains(entries)) gap.times.extend({kAllTimes.first, now_});
      gap.readings = log.node == node_ ? std::max(gap.readings, entries.size()) : 0;
      if (log.node == node_) DUNLIN_TRY(cover(log, entries, {}));
      DUNLIN_TRY(add_loss(gap));
    }
    return {};
  }

  Remains& remains_;
  const NodeId node_;
  LogStore& fresh_;
  const UtcMicros now_ = utc_now();
  Duration arrived_{};
  std::map<LogId, Coverage> covered_;
  std::map<LogId, IntervalSet> incomplete_;  // another gateway has not sent all their chunks
  std::vector<Change> changes_;
};

}  // namespace

Result<void> salvage_history(Remains& remains, const NodeId& node, LogStore& fresh) {
  return HistorySalvager(remains, node, fresh).run();
}

}  // namespace dunlin::storage
