#pragma once

#include "gateway/history/copy_messages.h"
#include "gateway/history/job.h"

// The steps of copying history between gateways. Copier decides when they run.
namespace dunlin::gateway::history {

inline IntervalSet to_set(Interval entries) {
  IntervalSet set;
  if (entries.first <= entries.last) set.insert(entries);
  return set;
}
inline IntervalSet operator+(IntervalSet a, const IntervalSet& b) {
  a.insert(b);
  return a;
}
inline IntervalSet operator-(IntervalSet a, const IntervalSet& b) {
  a.erase(b);
  return a;
}
inline IntervalSet operator&(const IntervalSet& a, const IntervalSet& b) {
  return a - (a - b);
}

// Returns whether a gap stands for whole entries that have yet to be copied.
inline bool awaits_copy(const Gap& gap) {
  return gap.reason == Gap::Reason::missing && gap.log && gap.series.stream.empty();
}
// Returns whether a gap stands for damaged segments of the head, which are no part of history.
inline bool is_of_head(const Gap& gap) {
  return gap.reason == Gap::Reason::damaged && gap.series.stream.empty() && gap.readings == 0;
}
// Returns whether two chunks may count the same reading, if they are of one series.
inline bool may_share(const storage::ChunkMeta& a, const storage::ChunkMeta& b) {
  return a.log == b.log && a.times.overlaps(b.times) && a.entries.first <= b.entries.last &&
         b.entries.first <= a.entries.last;
}
// Returns whether a series, or that of a gap, may have readings that a request asks for.
bool may_match(const storage::SeriesKey& key, const FetchRecords& fetch);

// ---- copy_source.cc ----

// What this gateway has of a log.
struct LocalLog {
  static Result<LocalLog> read(Job& job, const LogId& log);
  IntervalSet whole() const { return coverage.entries - partial; }
  IntervalSet present() const { return whole() + state.held(); }

  std::int64_t id = 0;  // 0 if the log is unknown
  LogState state;
  storage::Coverage coverage;
  IntervalSet missing;  // gaps say that these entries await a copy
  TimeSpan missing_times;
  IntervalSet partial;  // those of them whose copy has begun
};

// Returns the gaps of a node that name this stream, or with "" those that name none.
Result<std::vector<Gap>> gaps_of(const History& history, const NodeId& node,
                                 const std::string& stream);
// Moves the head of a log into history, and commits.
Result<void> append_head(Job& job, const Catalog::Log& log);
Result<LogList> list_logs(Job& job, const ListLogs& request);
Result<RecordPage> read_page(Job& job, const FetchRecords& fetch);

// ---- transfer.cc ----

// Replaces the gaps of the entries that await a copy. Does not commit.
void set_missing(Job& job, const LogId& log, const IntervalSet& entries, TimeSpan times);
// Takes entries out of history, and lets them await a copy. Commits.
Result<void> take_back(Job& job, const LogId& log, const IntervalSet& entries, TimeSpan times = {});

// Takes in the pages that answer one request. A gap stands for the readings until the last page, so
// a transfer may end at any time.
class Transfer {
 public:
  // Copies whole entries, or with `gap` only the readings of that gap.
  Transfer(const NodeId& peer, FetchRecords fetch, std::optional<Gap> gap)
      : peer_(peer), fetch_(std::move(fetch)), gap_(std::move(gap)) {}

  const NodeId& peer() const { return peer_; }
  const FetchRecords& request() const { return fetch_; }  // for the next page
  bool is_done() const { return fetch_.cursor.stage >= CopyCursor::kEnd; }
  bool leaves_gaps() const { return !gaps_.empty() || !left_out_.empty(); }
  bool fills_gap() const { return gap_.has_value(); }

  // Stores and commits the answer to request(). Any error ends the transfer. `malformed` blames the
  // peer, and `backpressure` means that either history has changed too much meanwhile. `not_found`
  // means that we lack the definition of some readings.
  Result<void> take(Job& job, RecordPage page);

 private:
  struct Decoded;
  struct HeldHours;
  struct Neighbour;
  using Neighbours = std::vector<Neighbour>;
  // Pages fit together only while these numbers stay the same.
  struct Versions {
    std::uint64_t peer_generation = 0;
    std::uint64_t own_rollbacks = 0;
    bool operator==(const Versions&) const = default;
  };

  Result<void> check_page(const RecordPage& page, const Versions& versions) const;
  Result<void> begin(Job& job);
  Result<void> finish(Job& job);

  Result<void> take_range(Job& job, const RecordPage::Range& given);
  Result<void> check_branch(Job& job, const RecordPage::Range& theirs, Seq shared);

  Result<void> take_chunk(Job& job, RecordPage::Chunk chunk);
  Result<void> check_series(const ChunkRecord& record) const;
  Result<Decoded> decode(const ChunkRecord& record) const;
  Result<Neighbours> neighbours(Job& job, const ChunkRecord& record) const;
  Result<TimeSpan> erased_times(Job& job, const ChunkRecord& record) const;
  Result<void> store(Job& job, ChunkRecord record);

  Result<void> take_readings(Job& job, const ChunkRecord& record, bool is_new);
  bool is_requested(const storage::ChunkMeta& reading, const std::string& tags) const;
  static bool rollup_may_count(const Neighbours& stored, const storage::ChunkMeta& reading,
                               const std::string& tags);

  Result<void> merge_rollup(Job& job, RecordPage::Chunk chunk);
  IntervalSet entries_counted_by(const ChunkRecord& rollups) const;
  Result<HeldHours> held_hours(Job& job, const ChunkRecord& record, const Neighbours& stored) const;
  Result<std::set<UtcMicros>> find_holes(const RecordPage::Chunk& chunk, const HeldHours& held);
  Result<void> clear_holes(Job& job, const ChunkRecord& record, const Neighbours& stored,
                           const HeldHours& held, const std::set<UtcMicros>& holes);
  Result<std::vector<ChunkRecord>> without_hours(const ChunkRecord& own,
                                                 const std::set<UtcMicros>& hours,
                                                 const ChunkRecord& theirs) const;

  void take_gap(Gap gap);
  Gap gap_for(const ChunkRecord& record, TimeSpan times) const;
  void note_incomplete(const ChunkRecord& record, TimeSpan times);
  void leave_out(const ChunkRecord& record, TimeSpan times);

  NodeId peer_;
  FetchRecords fetch_;
  std::optional<Gap> gap_;         // the gap to fill; nothing if we copy whole entries
  std::optional<Versions> began_;  // as of the first page
  IntervalSet fresh_;              // no chunk had readings of these entries before this transfer
  TimeSpan stored_times_;          // of the ranges and chunks that it has stored
  std::vector<Gap> gaps_;          // the peer's, and the hours that stay incomplete
  std::map<storage::SeriesKey, Gap> left_out_;  // what might have counted twice
  // These members hold during take().
  const Catalog::Log* log_ = nullptr;
  LocalLog local_;
  IntervalSet peer_entries_;  // the entries that the peer's history has whole
};

}  // namespace dunlin::gateway::history
