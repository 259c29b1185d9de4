#include "tests/simulation/archive.h"

#include "common/core/codec/segment_codec.h"

namespace dunlin::simulation {

std::map<LogId, LogState> Archive::states() {
  const Result<SimStore::Contents> contents = node().contents();
  std::map<LogId, LogState> all;
  if (!contents.ok()) {
    cluster_.on_problem(contents.error().message());
    return all;
  }
  for (const LogState& state : contents->logs) {
    if (!holds_tables(state.id().track)) all[state.id()] = state;
  }
  return all;
}

void Archive::decode(const LogId& log, Interval wanted, std::map<Seq, Entry>& entries) {
  const Result<void> done = [&]() -> Result<void> {
    DUNLIN_ASSIGN(const auto segments, node().store()->read(log, wanted, UINT64_MAX));
    for (const StoredSegment& segment : segments) {
      DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(segment.bytes));
      DUNLIN_ASSIGN(std::vector<Entry> decoded, decode_entries(header));
      for (Entry& entry : decoded) entries[entry.seq] = std::move(entry);
    }
    return {};
  }();
  if (!done.ok()) cluster_.on_problem(log.to_string() + ": " + done.error().message());
}

void Archive::truncate(Archive* peer) {
  std::map<LogId, LogState> theirs = peer != nullptr ? peer->states() : states();
  replication::Retire retire{{}, replication::Retire::Reason::compacted};
  for (const auto& [log, state] : states()) {
    if (is_kept_whole(log.track)) continue;
    const auto segments = node().store()->oldest(log, UINT64_MAX);
    if (!segments.ok()) return cluster_.on_problem(segments.error().message());
    IntervalSet shared = theirs[log].held();
    shared.insert(theirs[log].released());
    const Seq tail = cluster_.random().below(2) == 0 ? 0 : cluster_.random().below(20);
    for (const OldSegment& old : *segments) {
      const Interval entries = old.release.interval;
      if (entries.last + tail >= state.head() || !shared.contains(entries)) break;
      cluster_.trace(node().client_id() + " truncates " + log.to_string() + " up to " +
                     std::to_string(entries.last));
      decode(log, entries, archived_[log]);
      retire.segments.push_back(old);
    }
  }
  node().step(std::move(retire));
}

void Archive::copy_from(Archive& peer) {
  std::map<LogId, LogState> theirs = peer.states();
  replication::Retire retire{{}, replication::Retire::Reason::compacted};
  for (const auto& [log, state] : states()) {
    const IntervalSet held = state.held();
    IntervalSet copied;
    for (const auto& [seq, entry] : peer.archived_[log]) {
      if (seq > state.head() || held.contains(seq) || state.released().contains(seq) ||
          !theirs[log].released().contains(seq))
        continue;
      archived_[log][seq] = entry;
      copied.insert({seq, seq});
    }
    for (const Interval& entries : copied.intervals()) retire.segments.push_back({{log, entries}});
  }
  node().step(std::move(retire));
}

std::map<LogId, Archive::Log> Archive::read() {
  std::map<LogId, Log> logs;
  for (const auto& [id, state] : states()) {
    Log& log = logs[id];
    log.state = state;
    for (const auto& [seq, entry] : archived_[id]) {
      if (state.released().contains(seq)) log.entries[seq] = entry;
    }
    if (state.head() > 0) decode(id, {1, state.head()}, log.entries);
  }
  return logs;
}

}  // namespace dunlin::simulation
