#pragma once

#include <set>

#include "gateway/sinks/progress.h"

namespace dunlin::gateway {

// Decides which entries a sink sends next, and counts what it has not sent (common/doc/sinks.md).
// The entries themselves stay in the gateway's logs. Does no I/O, and is not thread-safe.
//
// Each log belongs to one of the gateways that feed the engine. The others send its entries only
// if the engine still lacks them after kAdoptAfter, for example because the owner never got them.
class Backlog {
 public:
  static constexpr std::chrono::seconds kAdoptAfter{5}, kAdoptFor{60};
  // Entries wait this long for their time or their stream, or after the engine refused them.
  static constexpr std::chrono::seconds kSetAsideFor{60};

  // `self` is this gateway's Engine::Feeder::id.
  Backlog(std::string self, const ProgressByLog& saved, bool engine_deletes = true);

  // ---- News from the gateway's logs, the engine and the operator ----

  // Records what the gateway now stores of a log. New entries go to the live lane, or to the
  // backlog if `live` is false. Their lag counts from `now`.
  void stored(const StoredLog& stored, bool live, Instant now);
  // Returns whether other gateways have come or gone. Then the caller should read all cursors.
  bool set_others(std::vector<Engine::Feeder> others);
  // Sets the cursors of `logs`, or of all logs if `logs` is empty.
  void set_cursors(const Entries& cursors, const std::vector<LogId>& logs);
  void delivered(const Entries& entries);
  void erased(const Entries& entries);
  // Another gateway delivered entries of this log first, so we stop sending for its owner.
  void collided(const LogId& log) { logs_.at(log).adopted_until = {}; }
  // Keeps entries out of the next batches for kSetAsideFor. `refused` says that the engine
  // objected to them; otherwise they lack their time or their stream.
  void set_aside(const LogId& log, const IntervalSet& entries, bool refused, Instant now);
  // Ends the wait of entries that were set aside; for refused ones only with `refused_too`.
  void retry(bool refused_too);
  // Asks for entries that the sink had skipped. With `again`, also asks for those that the engine
  // has. Returns how many entries the sink will send because of this call.
  std::uint64_t replay(const Entries& entries, bool again);

  // ---- Work ----

  enum class Lane { live, backlog, replay };
  // Returns the next log that has entries in a lane, and takes it out of the lane. Logs take turns.
  std::optional<StoredLogs::Request> next(Lane lane);
  bool has_work(Lane lane) const { return !lanes_[static_cast<std::size_t>(lane)].logs.empty(); }
  // Puts a log back because a batch had no room for all of it. Live entries join the backlog.
  void put_back(const LogId& log, Lane lane);
  // Returns what the engine must erase of at most `logs_max` logs. Logs take turns.
  Entries to_erase(std::size_t logs_max);
  // Returns whether this gateway, among all feeders, is responsible for a log or table.
  bool owns(std::string_view name) const { return owner_of(name) == nullptr; }

  // Returns the logs whose cursors the caller must read now, because other gateways feed them.
  std::vector<LogId> logs_to_verify(Instant now) const;
  // Call it with the result of logs_to_verify(), once set_cursors() has the answer.
  void verified(const std::vector<LogId>& logs, Instant now);

  struct Totals {
    std::uint64_t waiting = 0;    // entries that this gateway has to send, without replays
    std::uint64_t replaying = 0;  // entries of replays that it has to send
    std::uint64_t skipped = 0;    // stored entries that only a replay would send
    std::uint64_t lost = 0;       // entries that retention deleted before the engine had them
    std::optional<Instant> waits_since = {};  // since when the log furthest behind has waited
  };
  // Looks at all logs, fills the lanes and counts. Call it about once a second.
  Totals review(Instant now);

  // ---- State ----

  // Returns whether the sink no longer needs these entries: they are delivered, excluded, revoked
  // or skipped. With `may_replay`, it still needs skipped entries.
  bool is_settled(const LogId& log, const Interval& entries, bool may_replay = false) const;
  ProgressByLog progress() const;
  // Returns the progress that has changed since saved() was last called for it.
  ProgressByLog unsaved() const;
  void saved(const ProgressByLog& progress);

 private:
  struct Log {
    StoredLog stored;
    Progress progress, saved;
    const Engine::Feeder* owner = nullptr;  // null if it is this gateway
    IntervalSet live;                       // arrived since the last batch
    IntervalSet aside, overdue;             // entries that wait, and that have waited long enough
    IntervalSet offered;                    // the owner should have sent these by now
    IntervalSet lacking;  // deleted entries that the engine lacked when we last asked
    std::optional<Instant> waits_since, aside_since, adopted_until;
    Instant offered_at{};
    Seq highest = 0;       // the last entry that we have ever seen, on any branch
    bool refused = false;  // the engine objected to entries in `aside`
    bool ours() const { return owner == nullptr || adopted_until; }
  };
  struct Queue {
    std::set<LogId> logs;
    LogId last{};  // the log that next() returned last
  };
  Log& log_of(const LogId& log);
  const Engine::Feeder* owner_of(std::string_view name) const;

  static IntervalSet wanted(const Log& log, Lane lane);
  Queue& queue(Lane lane) { return lanes_[static_cast<std::size_t>(lane)]; }

  const std::string self_;
  const bool engine_deletes_;           // see EngineConfig::deletes
  std::vector<Engine::Feeder> others_;  // sorted by id
  std::map<LogId, Log> logs_;
  std::array<Queue, 3> lanes_;
  LogId erased_last_{};
};

}  // namespace dunlin::gateway
