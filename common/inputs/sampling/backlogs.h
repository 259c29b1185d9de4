#pragma once

#include <map>
#include <mutex>
#include <string>

#include "common/base/time/time_span.h"
#include "common/node/log_database.h"
#include "common/node/node.h"

namespace dunlin::inputs {

// Marks the rows of files that a restored or copied card may have read again ("Repeated readings"
// in replication.md). A backlog is what an input finds in a file before it first reaches the end,
// and later rows with times before the start.
// Thread-safe. Does nothing on a gateway. Errors: those of the file `backlogs`, and of appending.
class Backlogs {
 public:
  // Call it before storing rows of a file. `times` ends with kAllTimes if they are provisional.
  // `behind` says whether the input has yet to reach the end.
  Result<void> note(LogDatabase& database, node::Node& node, const std::string& stream,
                    TimeSpan times, bool behind);
  // Writes the marks once the epoch has changed. Call it regularly. `reads_files` says whether an
  // input reads a file, and `behind` whether one has yet to reach the end.
  Result<void> check(LogDatabase& database, node::Node& node, bool reads_files, bool behind);

 private:
  struct State {
    std::uint64_t epoch = 0;    // the read positions are right for this one; 0: no file was read
    std::uint64_t entries = 0;  // how many the epoch had before the latest backlog
    UtcMicros restored = 0;     // the start of the last run that found another epoch, or 0
    std::map<std::string, TimeSpan> streams;  // backlogs that are neither confirmed nor marked
  };
  Result<void> load(const LogDatabase& database);
  Result<void> save(State state);
  UtcMicros started() const;

  const Instant started_ = node::Node::now().mono;
  std::mutex mutex_;
  std::string file_;
  State state_;
  // These tell what has happened since load().
  bool noted_ = false, confirmed_ = false;
  std::map<std::string, TimeSpan> marked_;  // by note()
};

}  // namespace dunlin::inputs
