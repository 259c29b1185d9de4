#pragma once

#include <optional>

#include "common/core/replication/link/link_memory.h"
#include "common/core/replication/link/link_status.h"
#include "dunlin/link.h"

namespace dunlin::replication {

// Counts the bytes of an agent's link by billing month, and says what the budget can still pay for
// (docs/internals/links.md). Without a budget, and on an unmetered link, it affords everything.
class Budget {
 public:
  // About the cost of one connection with TLS, until the first readings have arrived.
  static constexpr std::uint64_t kConnectBytes = 14'000;
  // Each use leaves room for those after it.
  enum class Use { backlog, routine, urgent };

  explicit Budget(const LinkOptions& options = {}) : options_(options) {}

  void start(const Moment& now, LinkMemory stored);
  // Begins a new month if that is due. Call it before each step.
  void advance(Instant now, std::optional<UtcMicros> utc);
  // Takes the transport's total since the start, and the bytes that still wait to be sent.
  void count(std::uint64_t total_bytes, std::uint64_t unsent_bytes);
  // Notes a message with segments, which the transport has not counted yet.
  void spend(Use use, std::uint64_t bytes);
  void set_free(Duration length);

  bool exists() const { return options_.budget_bytes > 0; }
  bool limited() const { return exists() && !free(); }
  bool free() const { return now_ < free_until_; }
  Instant free_until() const { return free_until_; }
  std::uint64_t left(Use use) const;
  bool affords(Use use, std::uint64_t bytes) const { return !limited() || bytes < left(use); }
  std::uint64_t reserve() const;
  // Returns the rate at which an agent spends while it is on plan, in bytes an hour.
  std::uint64_t nominal_rate() const;
  // Returns the rate that the agent can keep up until the month ends. It is at most nominal_rate().
  std::uint64_t rate() const;
  Duration month_left() const { return month_left_; }
  // Returns whether the budget will probably not last at the usual rate.
  bool runs_low() const;

  std::uint64_t total_bytes() const { return total_; }       // since the start, free or not
  std::uint64_t segment_bytes() const { return segments_; }  // the part of it that spend() noted
  // Returns a report without the schedule.
  LinkReport report() const;

  const LinkMemory& memory() const { return memory_; }
  // Returns the memory for a change that needs a write of its own.
  LinkMemory& change() {
    write_due_ = true;
    return memory_;
  }
  void set_excess(std::uint64_t bytes) { memory_.excess_bytes = bytes; }
  bool write_due() const { return write_due_; }
  // Returns the bytes to store with the next write, or nothing if too little has changed.
  std::optional<Bytes> take_memory();

 private:
  struct Mark {
    Instant at;
    std::uint64_t bytes = 0;
  };
  std::uint64_t limit() const { return options_.budget_bytes + memory_.extra_bytes; }
  std::uint64_t unsaved_max() const;
  std::uint64_t forecast() const;

  LinkOptions options_;
  LinkMemory memory_;
  bool write_due_ = false;
  std::uint64_t saved_ = 0;  // the count in the last write
  Instant now_{}, started_{}, free_until_{};
  std::optional<UtcMicros> utc_;
  Instant timed_at_{};  // when the time of the memory was right
  Duration month_left_ = std::chrono::days(30);
  std::uint64_t total_ = 0, queued_ = 0, segments_ = 0;
  // The forecast extends the rate since `older_`. It leaves out the backlog, which does not recur.
  std::int64_t recurring_ = 0;
  Mark older_, newer_;
};

}  // namespace dunlin::replication
