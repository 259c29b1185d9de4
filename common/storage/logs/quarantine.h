#pragma once

#include <string>
#include <vector>

#include "common/core/log/stored.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Stores rejected segments in the table `quarantine` for an operator to inspect. The limits are
// 1000 segments and 16 MiB, including 2 KiB of overhead each. When full, evicts the oldest segment
// of the peer that uses the most space, so one peer cannot displace the evidence against others.
//
// Uses the caller's connection and transaction. Another process may list, release and discard items
// while the program runs.
class Quarantine {
 public:
  struct Item {
    // The id is 0 if the item is not a rejected segment, but the losing version of a conflicting
    // log.
    std::int64_t id = 0;
    NodeId peer;         // the peer that sent the segment, or the owner of the log
    std::string reason;  // to_string(Errc), or "fork"
    std::string detail;
    UtcMicros at = 0;  // when the item last arrived; 0 = unknown
    std::uint64_t times = 1;
    std::uint64_t bytes = 0;
    bool released = false;  // an operator asked for a retry, which has not run yet
  };

  explicit Quarantine(Connection& db) : db_(db) {}

  Result<void> keep(const Quarantined& refused);
  Result<std::vector<Item>> list();  // sorted by id; losing versions of logs come last
  Result<std::uint64_t> count();     // counts only rejected segments
  // Marks a segment for revalidation; if that fails, it is quarantined again. Returns false for an
  // unknown id.
  Result<bool> release(std::int64_t id);
  Result<bool> discard(std::int64_t id);
  // Returns the segments that an operator marked for another try with release(). Each stays in the
  // table until the node has checked it again and committed the outcome.
  Result<std::vector<Quarantined>> released();

 private:
  Connection& db_;
};

}  // namespace dunlin::storage
