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
  std::size_t window_bytes = 256 * 1024;  // limit on bytes sent but not yet confirmed
  ArchivePolicy archive;
};

// Sends this node's logs to the gateways, and tracks which entries arrived and which were acked.
// Each durable segment is pushed once if the send window has room; gateways fetch skipped ones.
//
// The database may be a restored backup or a clone. So after a restart or reconnect, no entries are
// sent until the logs are "confirmed": a gateway reports a matching copy. If no gateway is up, an
// agent that replicates the logs may do so. The logs also count as confirmed when the node starts
// fresh ones, or when a gateway cannot prove a conflict that it reported.
class Uplink {
 public:
  Uplink(Context& context, UplinkOptions options);

  void start(const Moment& now);
  // Handles a new broker connection. Call it before publishing the Hello.
  void on_link_up();

  void push(const Moment& now, const std::vector<SegmentRecord>& segments);
  // Schedules a Vector message, so that a new peer learns the newest entries of this node's logs.
  void say_soon(const Moment& now);
  // Pushes what a new gateway should see first: the control track (key and stream definitions) and
  // the newest segment of each other track.
  void push_newest(const Moment& now);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);

  // Checks a gateway's report on our logs for forks, and removes delivered segments from the send
  // window.
  void on_vector(const Moment& now, const NodeId& gateway, const Vector& vector);
  // Records a gateway's Ack. The caller must have verified its signature.
  void on_ack(const Moment& now, const NodeId& gateway, const Ack& ack);
  // Discards a revoked gateway's pending reports on our logs, and its Acks received since startup.
  void forget(const NodeId& gateway);

  // A log of this node that has diverged from a gateway's copy.
  struct Stray {
    NodeId gateway;
    Vector::Item item;  // the gateway's state of the log
    // If the forked log holds stream definitions (a control track), this lists the gateway's copies
    // of the logs that depend on those definitions.
    std::vector<Vector::Item> data;
  };
  struct News {
    bool confirmed = false;  // this node has just been cleared to send its logs
    bool acks = false;       // the set of acked entries changed
    std::vector<Stray> strays;
    // Logs that this node no longer writes, that a gateway has acknowledged, and that still need an
    // end marker (a Seal).
    std::vector<Vector::Item> ended;
    std::vector<SegmentRecord> written;  // a gateway's own new segments, for the Forwarder to send
  };
  News take_news() { return std::exchange(news_, {}); }

  bool confirmed() const { return confirmed_; }
  // Lets this node send its logs, and pushes the newest segments. Call it once the current logs are
  // known or assumed to match the gateways' copies.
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
  // Makes the gateway switch to our version of a forked log, by pushing the first entry that
  // differs. Also stops holding our logs back for this fork, because the gateway may need our key
  // and stream definitions before it can switch.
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
  bool opened_ = false;  // our logs were new at startup, or have since matched a peer's copy
  News news_;
  std::set<LogId> winning_;  // forked logs in which our branch wins; see show_winner()
  std::set<LogId> held_back_;
  std::map<NodeId, Vector> doubtful_;  // gateways' reports that wait for a hash from storage
  std::map<NodeId, Ack> doubtful_acks_;
  std::map<LogId, IntervalSet> arrived_;  // entries that a gateway last reported as stored
  AckLedger ledger_;
  std::deque<Pushed> pushed_;
  std::uint64_t pushed_bytes_ = 0;
  std::map<Token, LogId> reads_;
  // True if a segment went unsent because too many bytes were in flight, and we have not told the
  // gateways of it yet.
  bool skipped_ = false;
  Duration probe_after_{};
  Instant say_by_{};  // deadline for the next Vector, which keeps our reported disk usage fresh
  Duration idle_after_{};
};

}  // namespace dunlin::replication
