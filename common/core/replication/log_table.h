#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/log_state.h"

namespace dunlin::replication {

// Records when this node first learned of each entry of a log, for the age of a gap. It stores at
// most kMarks times. Further entries get the last stored time, so their gaps look older.
class HeadTimes {
 public:
  void learned(Seq head, Instant now);
  // Returns when this node first heard of an entry, or nothing.
  std::optional<Instant> of(Seq seq) const;
  void forget_up_to(Seq complete);
  bool empty() const { return marks_.empty(); }

 private:
  static constexpr std::size_t kMarks = 64;
  struct Mark {
    Seq head;
    Instant at;
  };
  std::vector<Mark> marks_;  // sorted by sequence number, and thus by time
};

// How long a peer's claim about a log's newest entry stays valid if that entry does not arrive.
inline constexpr Duration kClaimLifetime = std::chrono::minutes(15);

// The state of one log in a replica.
class LogRecord {
 public:
  // After changing this state, call settle() to update the bookkeeping of missing entries.
  LogState state;

  // Returns the newest entry that is known to exist.
  Seq known_head() const { return std::max(state.head(), claimed()); }
  // Returns the newest entry that is known to exist. An entry that a peer has only announced counts
  // if the announcement came at `claimed_since` or later.
  Seq known_head(Instant claimed_since) const {
    return pending_ && pending_->claimed_at >= claimed_since ? known_head() : state.head();
  }
  // Returns the entries that are being written to storage.
  const IntervalSet& writing() const;
  // Returns the entries to fetch: all known entries except those that are stored, being written,
  // declared lost or deleted by retention. Withheld readings are never wanted.
  IntervalSet wanted() const;
  // Returns the entries that we no longer wait for, although we still want them. At a mirror, a
  // gateway has deleted them. At a gateway, readings among them are lost for good.
  IntervalSet let_go() const { return pending_ ? pending_->let_go : IntervalSet(); }
  // Records that a gateway has deleted these entries.
  void say_let_go(const IntervalSet& entries);
  // Replaces let_go(). The log must be incomplete.
  void set_let_go(IntervalSet entries, Instant now);
  // Returns when this node first heard of a missing entry.
  std::optional<Instant> heard_of(Seq seq) const;
  // Returns whether some wanted entries may still exist on another node.
  bool lacks_entries() const;

  // Records that an entry was written at `time`. The entry need not be here.
  void date(Seq seq, UtcMicros time);
  // Returns when the oldest entry that is not here was written, or 0 if unknown. Until date() has
  // named that entry, this is the earliest time possible. `of_node` is Presence::complete_until.
  UtcMicros complete_until(UtcMicros of_node) const;

  Instant pushed_at{};  // when the origin last pushed a segment to us; zero if it has not

  // Records a peer's claim that the log's newest entry is `head`, replacing any previous claim.
  void claim(Seq head, Instant now);
  // Forgets the newest entry that a peer has announced, if the announcement is older than `before`.
  void forget_claim(Instant before);
  void begin_write(Interval entries, Instant now);
  void end_write(Interval entries, Instant now);
  void settle(Instant now);

 private:
  // Tracks entries that are missing or being written. Allocated on demand, because most logs are
  // complete.
  struct Pending {
    Seq claimed = 0;  // the newest entry according to a peer, if no signature proves it yet
    Instant claimed_at{};
    IntervalSet writing;
    IntervalSet let_go;
    HeadTimes times;
    Seq dated = 0;  // the oldest entry from first_absent() on whose time we know
    UtcMicros dated_at = 0;
  };
  Seq claimed() const { return pending_ ? pending_->claimed : 0; }
  Pending& pending();
  Seq first_absent() const;

  std::unique_ptr<Pending> pending_;
  UtcMicros complete_until_ = 0;  // the latest known time of an entry up to first_absent()
};

struct NodeRecord {
  Bytes public_key;
  std::string name;
  // Identifies the set of logs that the node writes now, as opposed to those of former databases.
  std::optional<Epoch> present = {};
  // Since when we have refused new logs of this node, because our table of logs has no room.
  std::optional<Instant> turned_away = {};
};

// All logs and nodes that the replica knows. The maps are ordered to keep runs deterministic.
struct LogTable {
  std::map<LogId, LogRecord> logs;
  std::map<NodeId, NodeRecord> nodes;
  std::set<LogId> forked;  // logs of which two conflicting versions exist

  // While `watched` is true, the table collects the ids of changed logs in `touched`. AntiEntropy
  // uses them to rehash only those logs.
  bool watched = false;
  std::set<LogId> touched;
  void touch(const NodeId& node);  // marks all logs of the node as changed

  LogRecord& log(const LogId& id);  // returns a log for modification, creating it if needed
  const LogRecord* find(const LogId& id) const;
  // Checks that the table has room for the `named` logs of one node; returns `too_large` if not. A
  // node with many logs may add more only while the table is at most half full. Otherwise a device
  // that loses its database at every start would fill the table with new logs.
  Result<void> check_room(Instant now, const std::set<LogId>& named, std::size_t logs_max);
  bool lacks_entries_of(const NodeId& node);
  // Returns the iterator range of a node's logs in `logs`.
  std::pair<std::map<LogId, LogRecord>::iterator, std::map<LogId, LogRecord>::iterator> of(
      const NodeId& node);
};

}  // namespace dunlin::replication
