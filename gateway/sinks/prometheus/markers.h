#pragma once

#include <deque>
#include <set>

#include "gateway/remote_server.h"
#include "gateway/sinks/journal.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway::remote_write {

inline constexpr char kMarkerName[] = "dunlin_sink_marker_seconds";

// Finds out what the server still holds. About once a second the output writes a marker, which is a
// sample whose value is its own time. This class reads the markers back, and notes in a journal
// when each entry was written. An entry counts as safely stored if the server has a marker that was
// written at least `settle` later. All times are seconds since 1970, by the gateway's clock.
class Markers {
 public:
  // `blind` counts the checks that expected a marker and saw none at all. Any visible marker resets
  // it. The caller owns it, so that the count survives a reconnect.
  Markers(const RemoteServer& query, const OutputUser& user, Duration settle, int& blind);
  ~Markers() { save(); }
  Markers(const Markers&) = delete;

  // Returns whether the server has lost writes. Call it first, and before each new marker.
  Result<bool> check(std::int64_t now);
  // Returns whether the queries seem to go to another server than the writes.
  bool is_blind() const { return blind_ >= 2; }
  void marker_written(std::int64_t time) { unseen_.push_back(time); }
  void entries_written(std::int64_t time, const Entries& entries) { journal_->add(time, entries); }

  Entries held() const { return journal_->all(); }
  Result<void> erase(const Entries& entries);

 private:
  Result<std::set<std::int64_t>> ask(const std::string& function, std::int64_t seconds,
                                     std::int64_t until);
  Result<void> load();
  Result<void> rewind();
  void thin_out(std::int64_t now);
  void save() const;

  RemoteServer query_;
  const OutputUser user_;
  const std::int64_t settle_;
  int& blind_;
  // The journal's keys are the times of writes. Up to its `mark`, we have read back all markers.
  std::optional<Journal> journal_;
  std::deque<std::int64_t> unseen_;  // the markers after the journal's mark
  std::int64_t saved_ = 0;
};

}  // namespace dunlin::gateway::remote_write
