#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>

#include "common/replication/ack_ledger.h"
#include "common/replication/branch_check.h"
#include "common/replication/context.h"

namespace dunlin::replication {

struct UplinkOptions {
  bool pushes = true;                     // false on gateways, which have nobody to push to
  std::size_t window_bytes = 256 * 1024;  // pushed and not yet arrived
  ArchivePolicy archive;
};

// Sends this node's logs to the gateways, and tracks which entries arrived and which were acked.
// Each durable segment is pushed once if the send window has room; gateways fetch skipped ones.
//
// The database may be a restored backup or a clone. So after a restart or reconnect, no entries are
// sent until the logs are "confirmed" by a matching Vector from a gateway or, if none is up, from
// an agent that replicates them. Starting a new epoch also confirms them, as does abandoning a
// repair because the gateway cannot prove its branch.
class Uplink {
 public:
  Uplink(Context& context, UplinkOptions options);

  void start(const Moment& now);
  // Handles a new broker connection. Call it before publishing the Hello.
  void on_link_up();

  void push(const Moment& now, const std::vector<SegmentRecord>& segments);
  // Schedules a Vector message, so that a new peer learns the newest entries of this node's logs.
  void say_soon(const Moment& now);
  // Pushes what a new gateway should see first: track 0 and the newest segment of each track.
  void push_newest(const Moment& now);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);

  // Checks a gateway's Vector for diverged logs, and removes delivered segments from the send
  // window.
  void on_vector(const Moment& now, const NodeId& gateway, const Vector& vector);
  // Records a gateway's Ack. The caller must have verified its signature.
  void on_ack(const Moment& now, const NodeId& gateway, const Ack& ack);
  // Discards a revoked gateway's pending Vectors, and its Acks received since startup.
  void forget(const NodeId& gateway);

  // A log of this node that has diverged from a gateway's copy.
  struct Stray {
    NodeId gateway;
    Vector::Item item;               // the gateway's state of the log
    std::vector<Vector::Item> data;  // for a track 0: the gateway's state of its data logs
  };
  struct News {
    bool confirmed = false;  // this node's logs have just been confirmed
    bool acks = false;       // the set of acked entries changed
    std::vector<Stray> strays;
    // This node's logs of former epochs that a gateway has acknowledged and that still need a Seal.
    std::vector<Vector::Item> ended;
    std::vector<SegmentRecord> written;  // own segments of a node that does not push: a gateway
  };
  News take_news() { return std::exchange(news_, {}); }

  bool confirmed() const { return confirmed_; }
  // Lets this node send its logs, and pushes the newest segments. Call it once the logs of the
  // present epoch are taken to match the gateways' copies.
  void confirm(const Moment& now);
  // Stops sending this node's logs until the next confirm().
  void doubt() { confirmed_ = false; }
  // Returns whether this node may send one of its logs now. A diverged log is held back until it is
  // repaired.
  bool may_serve(const LogId& log) const { return confirmed_ && !held_back_.contains(log); }
  // Stops holding back a diverged log, because its repair has ended or was skipped.
  void settle(const LogId& log) { held_back_.erase(log); }
  void settle_all() { held_back_.clear(); }
  // Asks all gateways which of this node's entries they store.
  void inquire();
  // Caches the last hash of a segment submitted to storage, for comparison with gateways' copies.
  void written(const SegmentInfo& segment) { branch_check_.written(segment); }
  void rolled_back(const LogId& log, Seq last);
  // Returns whether another node may have received entries of our `log` after `last`.
  bool public_beyond(const LogId& log, Seq last) const {
    return opened_ || arrived_beyond(log, last);
  }
  // Returns whether a gateway has reported entries of `log` after `last`.
  bool arrived_beyond(const LogId& log, Seq last) const;
  // Pushes the newest segments of the interval again, up to `bytes_max`.
  void show(const LogId& log, Interval interval, std::uint64_t bytes_max);
  // Pushes the first differing entry of a forked log, so that the gateway switches to our winning
  // branch. From now on this fork does not stop us from sending our logs, because the gateway may
  // need our track 0 before it can switch.
  void show_winner(const LogId& log, Seq first) {
    winning_.insert(log);
    show(log, {first, first}, 0);
  }

  void on_push_timeout(const Moment& now);
  void on_probe(const Moment& now);
  void on_idle(const Moment& now);
  std::optional<Instant> push_timeout() const;

  std::vector<Hello::Head> own_heads() const;
  const AckLedger& ledger() const { return ledger_; }

 private:
  struct Pushed {
    LogId log;
    Interval interval;
    std::size_t bytes = 0;
    Instant at;
  };

  void push_bytes(const Moment& now, const LogId& log, const std::vector<StoredSegment>& segments);
  BranchCheck::Branch branch_of(const Moment& now, const Vector::Item& item);
  void on_arrived(const Moment& now, const Vector::Item& item);
  void show_missing(const Vector& vector);
  void ask_again(const Moment& now, bool known);
  std::vector<Vector::Item> data_of(Epoch epoch, const Vector& vector);
  Vector own_vector();
  void expect_arrival(const Moment& now);
  bool behind() const;
  void ask_for_acks();
  void publish_vector(const Moment& now);

  Context& c_;
  UplinkOptions options_;
  BranchCheck branch_check_;
  bool confirmed_ = true;
  bool linked_ = false;  // there was a connection since this start
  bool opened_ = false;  // our logs were new at startup, or a peer's Vector has matched them since
  News news_;
  std::set<LogId> winning_;  // see show_winner()
  std::set<LogId> held_back_;
  std::map<NodeId, Vector> doubtful_;  // Vectors that wait for storage to tell the branches apart
  std::map<NodeId, Ack> doubtful_acks_;
  std::map<LogId, IntervalSet> arrived_;  // at any gateway, from its last Vector
  AckLedger ledger_;
  std::deque<Pushed> pushed_;
  std::uint64_t pushed_bytes_ = 0;
  std::map<Token, LogId> reads_;
  bool skipped_ = false;  // the window had no room for a segment since the last Vector
  Duration probe_after_{};
  Instant say_by_{};  // latest time for Timer::idle, because a Vector also reports the disk
  Duration idle_after_{};
};

}  // namespace dunlin::replication
