#pragma once

#include <set>

#include "gateway/sinks/progress.h"

namespace dunlin::gateway {

// Decides which entries a sink sends next, and counts what it has not sent
// (docs/internals/sinks.md). The entries themselves stay in the gateway's logs. Does no I/O, and is
// not thread-safe.
//
// Several gateways may feed one output (the external system). Each log then has one of them as its
// owner. Another gateway adopts the log for kAdoptFor if the output still lacks entries after
// kAdoptAfter, for example because the owner never got them.
class Backlog {
 public:
  static constexpr std::chrono::seconds kAdoptAfter{5}, kAdoptFor{60};
  // The sink postpones entries for this long if the output has refused them, or if the time or the
  // stream definition of their readings is not known yet.
  static constexpr std::chrono::seconds kSetAsideFor{60};

  // `self` is this gateway's Output::Writer::id.
  Backlog(std::string self, const ProgressByLog& saved, bool output_deletes = true);

  // ---- News from the gateway's logs, the output and the operator ----

  // Records what the gateway now stores of a log. New entries are queued in Lane::live, or in
  // Lane::backlog if `live` is false. Their lag counts from `now`.
  void stored(const StoredLog& stored, bool live, Instant now);
  // Sets the other gateways that feed the output. Returns whether any has come or gone; the caller
  // should then read all cursors again.
  bool set_others(std::vector<Output::Writer> others);
  // Records the output's cursors, which say which entries it holds. Updates the cursors of `logs`,
  // or of all logs if `logs` is empty.
  void set_cursors(const Entries& cursors, const std::vector<LogId>& logs);
  // `incomplete` are those of the entries that lacked readings.
  void delivered(const Entries& entries, const Entries& incomplete = {});
  // Returns the entries in history whose loss the sink must notice without sending them.
  std::vector<StoredLogs::Request> at_risk() const;
  // Notes that history lacks readings of these entries, or with gone(), all their readings.
  void incomplete(const LogId& log, const IntervalSet& entries);
  void gone(const LogId& log, const IntervalSet& entries, Instant now);
  // Takes back the request to erase some entries, because the output has their only whole copy.
  void keep(const LogId& log, const IntervalSet& entries);
  const StoredLog& stored(const LogId& log) const { return logs_.at(log).stored; }
  // Notes that a write of these entries has failed. The output may have some of their rows.
  void interrupted(const Entries& entries);
  // Notes readings that the output has refused among the entries that were just delivered.
  void refused(const LogId& log, const RefusedReadings& refused);
  // Returns the numbers of such readings, by device.
  std::map<NodeId, std::uint64_t> refused_readings() const;
  // Notes that the output has objected to a batch, or has taken it. However often the sink tries,
  // a reading counts once.
  void objected(const Batch& batch);
  void accepted(const Batch& batch);
  // Returns how many readings the output lacks because it has refused them or objected to them.
  std::uint64_t refused_total() const;
  void erased(const Entries& entries);
  // Notes that another gateway has delivered entries of this log first. If we have adopted the log,
  // we leave it to its owner again.
  void collided(const LogId& log) { logs_.at(log).adopted_until = {}; }
  // Keeps entries out of the next batches for kSetAsideFor. `refused` says that the output objected
  // to them; otherwise the time or the stream definition of their readings is still unknown.
  void set_aside(const LogId& log, const IntervalSet& entries, bool refused, Instant now);
  // Queues the entries again that were set aside. Includes refused ones only with `refused_too`.
  void retry(bool refused_too);
  // Queues those of `entries` that the sink has skipped. With `again`, also sends those again that
  // the output already has. Returns how many entries the sink will send because of this call.
  std::uint64_t replay(const Entries& entries, bool again);

  // ---- Work ----

  enum class Lane { live, backlog, replay };
  // Takes the next log out of a lane's queue, and returns its entries to send. Logs take turns.
  std::optional<StoredLogs::Request> next(Lane lane);
  bool has_work(Lane lane) const { return !lanes_[static_cast<std::size_t>(lane)].logs.empty(); }
  // Queues a log again because a batch had no room for all its entries. A log from Lane::live moves
  // to Lane::backlog. With `first`, the log keeps its turn.
  void put_back(const LogId& log, Lane lane, bool first = false);
  // Returns the entries that the output must erase, for at most `logs_max` logs. Logs take turns.
  Entries to_erase(std::size_t logs_max);
  // Returns whether this gateway, among all writers, is responsible for a log or table. The
  // writers in `absent` do not count.
  bool owns(std::string_view name, const std::set<std::string>& absent = {}) const {
    return owner_of(name, absent) == nullptr;
  }

  // Returns the logs whose cursors the caller must read now, because other gateways feed them.
  std::vector<LogId> logs_to_verify(Instant now) const;
  // Adopts the logs whose owner has not delivered their entries in time. Call it with the result of
  // logs_to_verify(), after passing the cursors of these logs to set_cursors().
  void verified(const std::vector<LogId>& logs, Instant now);

  struct Totals {
    std::uint64_t waiting = 0;    // entries that this gateway has to send, without replays
    std::uint64_t replaying = 0;  // entries of replays that it has to send
    std::uint64_t skipped = 0;    // stored entries that only a replay would send
    std::uint64_t lost = 0;       // entries that retention deleted before the output had them
    std::optional<Instant> waits_since = {};  // since when the most delayed log has waited
  };
  // Queues each log that has entries to send, and returns the totals. Call it about once a second.
  Totals review(Instant now);

  // ---- State ----

  // Returns whether the sink no longer needs these entries: they are delivered, excluded, revoked
  // or skipped. With `may_replay`, it still needs skipped entries.
  bool is_settled(const LogId& log, const Interval& entries, bool may_replay = false) const;
  bool skips(const LogId& log, Seq seq) const;  // only a replay would send the entry
  Entries whole_entries() const;                // those of which the output has all readings
  // Returns whether the output has entries of a log before the first that the gateway holds.
  bool output_is_older() const;
  // Returns the progress of all logs. With `unconfirmed`, an entry also counts as taken if it may
  // have reached the output without an acknowledgement.
  ProgressByLog progress(bool unconfirmed = false) const;
  // Returns the progress that has changed since saved() was last called for it.
  ProgressByLog unsaved() const;
  void saved(const ProgressByLog& progress);

 private:
  struct Log {
    StoredLog stored;
    Progress progress, saved;
    const Output::Writer* owner = nullptr;  // null if this gateway is the owner
    IntervalSet live;                       // entries that arrived since the last batch
    // `aside` has the entries that set_aside() has postponed. After kSetAsideFor they move to
    // `overdue`, and are then sent even if their readings still have no time.
    IntervalSet aside, overdue;
    IntervalSet interrupted;
    IntervalSet gone;  // counts as released for a while; a peer may bring the readings back
    Instant gone_at{};
    IntervalSet offered;  // entries that the output lacked at the last verified()
    IntervalSet lacking;  // entries that retention deleted and the output lacked at verified()
    std::optional<Instant> waits_since, aside_since, adopted_until;
    Instant offered_at{};
    Seq highest = 0;       // the highest entry number ever seen, even before a rollback
    bool refused = false;  // the output objected to entries in `aside`
    bool ours() const { return owner == nullptr || adopted_until; }
  };
  struct Queue {
    std::set<LogId> logs;
    LogId last{};          // the log that next() returned last
    bool repeats = false;  // that log has the next turn, too
  };
  Log& log_of(const LogId& log);  // also makes the log active
  static bool is_idle(const Log& log);
  static bool output_is_older(const Log& log);
  const Output::Writer* owner_of(std::string_view name,
                                 const std::set<std::string>& absent = {}) const;

  static IntervalSet wanted(const Log& log, Lane lane);
  Queue& queue(Lane lane) { return lanes_[static_cast<std::size_t>(lane)]; }

  const std::string self_;
  const bool output_deletes_;           // see OutputConfig::deletes
  std::vector<Output::Writer> others_;  // sorted by id
  std::map<LogId, Log> logs_;
  // Indexes the logs that are not idle, so that a heartbeat need not scan all logs.
  std::map<LogId, Log&> active_;
  // Caches the idle logs for which output_is_older() is true, so that a query need not scan them.
  std::set<LogId> older_;
  std::array<Queue, 3> lanes_;
  LogId erased_last_{};
};

}  // namespace dunlin::gateway
