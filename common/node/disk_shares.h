#pragma once

#include <map>
#include <mutex>
#include <optional>

#include "common/base/problem.h"
#include "common/core/log/writer.h"

namespace dunlin::node {

// The reasons of the errors of DiskShares.
inline constexpr char kWriteStall[] = "write_stall", kDiskShare[] = "disk_share";

// Returns the report of a writer that takes too much of a `thing` of the node `self`.
ProblemList::Excess excess_of_writer(const Writer& writer, const NodeId& self, std::string thing);

// Decides whom a gateway refuses while room is short: the writers that have written the most
// lately (docs/internals/history.md#shares). It does no I/O. Thread-safe.
class DiskShares {
 public:
  struct Room {
    std::uint64_t used = 0, free = 0;  // `free` leaves out min_free_bytes
    std::uint64_t bound = 0;           // 0: none
    std::uint64_t logged = 0;          // the bytes of all segments with readings
  };
  // No retention deletes metadata, such as the definitions of streams.
  enum class Kind { readings, metadata };

  void charge(const Writer& writer, Kind kind, std::uint64_t bytes, Instant now);
  // Returns `backpressure` while the writer must wait for compaction, and `storage_full` if it must
  // leave the rest of the room to others.
  Result<void> admit(const Writer& writer, Kind kind, const Room& room, Instant now);
  // Refuses the readings of a writer until the next call.
  void refuse(std::optional<Writer> writer);

 private:
  // Counts the bytes of each writer, and halves them once in each period.
  struct Meter {
    Duration period;
    Instant halved{};
    std::map<Writer, std::uint64_t> bytes = {};
    std::uint64_t total = 0;

    void decay(Instant now);
    void add(const Writer& writer, std::uint64_t more, Instant now);
    std::uint64_t of(const Writer& writer) const;
    bool is_heavy(const Writer& writer) const { return of(writer) * bytes.size() >= total; }
  };

  std::mutex mutex_;
  std::optional<Writer> refused_;
  Meter burst_{std::chrono::minutes(1)}, daily_{std::chrono::hours(24)};
  Meter metadata_{std::chrono::hours(24)};
};

}  // namespace dunlin::node
