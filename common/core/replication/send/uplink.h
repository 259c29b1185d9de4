#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "common/core/replication/context.h"
#include "common/core/replication/repair/branch_check.h"
#include "common/core/replication/send/ack_ledger.h"

namespace dunlin::replication {

struct UplinkOptions {
  bool pushes = true;  // true on agents, which send their new segments to gateways unasked
  std::size_t window_bytes = 256 * 1024;  // limit on bytes sent but not yet confirmed
  ArchivePolicy archive;
};

// Sends this node's logs to the gateways, and tracks which entries they have acknowledged. It
// pushes a new segment once, unless too many bytes are in flight; gateways fetch the skipped ones.
// It pushes the newest segments again when a gateway connects or lacks a whole log.
//
// A slow trickle goes out **quietly**, as Continuations that no gateway answers. A later report
// asks for one Ack of them all. With a schedule, readings wait for send_round().
//
// The database may be a restored backup or a clone. So after a restart or reconnect, the node sends
// no entries until its logs are "confirmed", which happens when:
// - a gateway reports a matching copy (without gateways, an agent that stores the logs may do so),
// - the node starts fresh logs, or
// - a gateway cannot prove a conflict that it reported.
class Uplink {
 public:
  Uplink(Context& context, UplinkOptions options);

  void start(const Moment& now);
  // Handles a new broker connection. Call it before this node announces itself.
  void on_link_up(const Moment& now);

  void push(const Moment& now, const std::vector<SegmentRecord>& segments);
  // Schedules a report of this node's newest entries, so that a new peer learns of them soon.
  void say_soon(const Moment& now);
  // Makes a report follow the next push, for a gateway that does not know where our logs end.
  void report_after_next_push() { report_follows_push_ = !c_.schedule.paced; }
  // Sends what a newly connected gateway needs first: our key, our stream definitions, and the
  // newest segment of each log.
  void push_newest(const Moment& now);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);

  // Handles a gateway's report of which of our entries it stores. Detects forks, and stops counting
  // the delivered segments as in flight.
  void on_vector(const Moment& now, const NodeId& gateway, const Vector& vector);
  // Records a gateway's Ack. The caller must have verified its signature.
  void on_ack(const Moment& now, const NodeId& gateway, const Ack& ack);
  // Discards what a revoked gateway has told us. Returns whether entries are no longer
  // acknowledged.
  bool forget(const NodeId& gateway);

  // What a gateway's Vector says of this node's logs.
  struct Report {
    std::vector<Vector::Item> logs;
    std::set<LogId> foreign;             // those with entries that this database has not written
    std::vector<Vector::Item> diverged;  // those that need a repair, each track 0 first
    bool whole = false;
  };
  // A log of this node that another database has written to.
  struct Stray {
    NodeId gateway;
    Vector::Item item;  // the gateway's state of the log
    std::shared_ptr<const Report> report;
    bool diverged = true;  // otherwise it only may have copies of our entries
  };
  struct News {
    bool confirmed = false;  // we may now send our logs, because no conflict is known
    bool acks = false;       // the set of acknowledged entries has changed
    bool round_due = false;  // with a schedule: a gateway has come within reach
    bool restored = false;   // in a group: a peer has entries of our present epoch that we lack
    std::vector<Stray> strays;
    // Old logs of this node that a gateway has fully acknowledged and that we have yet to close.
    std::vector<Vector::Item> ended;
    std::vector<SegmentRecord> written;  // the new segments of a gateway, or of a paced agent
  };
  News take_news() { return std::exchange(news_, {}); }

  // In a group: tells a new neighbour of this peer's disk, inputs and problems.
  void send_health(const Moment& now, const NodeId& neighbour);

  bool confirmed() const { return confirmed_; }
  // Lets this node send its logs, and pushes the newest segments. Call it once the current logs are
  // known or assumed to match the gateways' copies.
  void confirm(const Moment& now);
  // Stops sending this node's logs until the next confirm().
  void doubt() { confirmed_ = false; }
  // Returns whether this node may send one of its logs now. A diverged log is held back until it is
  // repaired.
  bool may_serve(const LogId& log) const { return confirmed_ && !is_held_back(log); }
  // Allows sending a diverged log again, because its repair has ended or was skipped.
  void settle(const LogId& log) { held_back_.erase(log); }
  void settle_all() { held_back_.clear(); }
  // Allows sending the entries of earlier runs, which waited for a search for their duplicates.
  void surveyed(const Moment& now);
  // Asks all gateways which of this node's entries they store. Asks again until confirm().
  void inquire(const Moment& now);
  // Tells the gateways if the disk has run low or has recovered.
  void on_disk_measured(const Moment& now, std::uint64_t free_bytes);
  // Caches the last hash of a segment submitted to storage, for comparison with gateways' copies.
  void written(const SegmentInfo& segment) { branch_check_.written(segment); }
  void rolled_back(const LogId& log, Seq last);
  // Returns whether another node may have received entries of our `log` after `last`. Pushes on
  // an earlier connection count only if a gateway has reported them.
  bool public_beyond(const LogId& log, Seq last) const {
    return matched_ || arrived_beyond(log, last);
  }
  // Returns whether a gateway has reported entries of `log` after `last`.
  bool arrived_beyond(const LogId& log, Seq last) const;
  // Pushes the newest segments of the interval again, up to `bytes_max`.
  void show(const LogId& log, Interval interval, std::uint64_t bytes_max);
  // Makes the gateway switch to our version of a forked log, by sending it the first entry that
  // differs. From now on this fork does not block sending our other logs. The gateway may need the
  // key and stream definitions in them before it can switch.
  void show_winner(const LogId& log, Seq first) {
    winning_.insert(log);
    show(log, {first, first}, 0);
  }

  // Asks for Acks now if entries went out quietly.
  void ask_for_quiet_acks(const Moment& now);
  bool awaits_ack() const;
  // Forgets the orders to release entries that are acknowledged or gone.
  void forget_delivered();

  // ---- for the Pacer ----

  // Returns whether a peer is in reach that would store our entries.
  bool ready() const;
  // Pushes the entries that were not sent yet. A report follows if `report` is set, if there is
  // news for it, or if there was nothing to push.
  void send_round(const Moment& now, bool report);
  bool wants_report() const { return wants_report_; }
  Instant reported_at() const { return reported_at_; }
  // Returns whether entries of urgent tracks, or with `tables` also of tables, have not arrived.
  bool has_urgent(bool tables) const;
  // Returns whether entries were pushed on this connection that no gateway has reported.
  bool has_unconfirmed() const;
  // Returns whether this node still expects to send or to hear something.
  bool busy() const { return !reads_.empty() || behind(); }
  bool has_former_unsent() const;  // entries of a former epoch have not arrived

  void on_push_timeout(const Moment& now);
  void on_probe(const Moment& now);
  void on_idle(const Moment& now) { report(now); }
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
  // When we may again push the newest segment of a log that has never arrived.
  struct Repeat {
    Instant at{};
    Duration back_off{};
  };

  struct Reading {
    LogId log;
    std::optional<Interval> round = {};  // the entries that a round wants; it repacks them
  };
  struct Progress {
    Seq pushed = 0;  // the newest entry that went out on this connection
    // From this entry on, we expect no word of a gateway: the entries were held or went quietly.
    std::optional<Seq> unasked = {};
    std::optional<Instant> pushed_at = {};
  };

  void push_bytes(const Moment& now, const LogId& log, const std::vector<StoredSegment>& segments);
  bool push_trickle(const Moment& now, const SegmentRecord& segment);
  void push_round(const Moment& now, const LogId& log, const std::vector<StoredSegment>& segments);
  void end_round(const Moment& now);
  bool continues(const LogId& log, Seq first) const;
  void push_quietly(const Bytes& segment);
  Seq sent_up_to(const LogId& log) const;
  bool wants_ack_soon() const;
  bool has_arrived(const LogId& log, Seq last) const;
  IntervalSet undelivered(const LogId& withheld) const;
  void offer_released();
  void report(const Moment& now);
  bool check_former_log(const Moment& now, const Vector::Item& item);
  BranchCheck::Branch branch_of(const Moment& now, const Vector::Item& item);
  void on_arrived(const Moment& now, const Vector::Item& item);
  void show_missing(const Moment& now, const Vector& vector);
  bool in_flight(const LogId& log) const;  // we are reading or pushing a segment of the log
  void ask_again(const Moment& now, bool known);
  void report_strays(const NodeId& gateway, Report said);
  bool is_held_back(const LogId& log) const;
  Vector own_vector();
  void probe_soon(const Moment& now);
  void expect_arrival(const Moment& now);
  void note_doubt(const NodeId& gateway, const Ack& ack, const Vector::Item& item, bool doubtful);
  bool behind() const;
  void ask_for_acks();
  Vector health(const Moment& now);
  void publish_vector(const Moment& now, bool wants_ack = false);

  Context& c_;
  UplinkOptions options_;
  BranchCheck branch_check_;
  bool confirmed_ = true;
  bool linked_ = false;   // we have connected to the broker at least once since startup
  bool opened_ = false;   // our logs were new at startup, or have since matched a peer's copy
  bool matched_ = false;  // like opened_, but a reconnect resets it
  News news_;
  std::set<LogId> winning_;  // forked logs in which our version wins over the gateway's
  std::set<LogId> held_back_;
  std::set<LogId> unsurveyed_;  // logs that had unacknowledged data at the start
  bool survey_due_ = false;     // they wait, because another database may have delivered that data
  // Gateways' reports that we can check only after reading one of our hashes from storage.
  std::map<NodeId, Vector> doubtful_;
  std::map<NodeId, Ack> doubtful_acks_;
  std::map<LogId, IntervalSet> arrived_;  // stored entries, by the latest report of any gateway
  AckLedger ledger_;
  std::deque<Pushed> pushed_;
  std::uint64_t pushed_bytes_ = 0;
  std::map<Token, Reading> reads_;
  std::map<LogId, Progress> progress_;
  std::uint64_t quiet_bytes_ = 0;  // pushed quietly since we last asked for an Ack
  Duration rhythm_{};              // about the longest recent pause between two quiet pushes
  bool asked_in_report_ = false;   // gateways answer our last report with an Ack and no Vector
  bool report_follows_push_ = false;
  bool wants_report_ = false;         // with a schedule: the next round must report
  std::optional<bool> round_pushed_;  // set during a round: whether it has pushed anything
  Instant reported_at_{};
  std::map<Track, Repeat> repeats_;
  Repeat inquiry_{};  // after an Ack that names another branch
  std::optional<bool> disk_low_;
  // True if we skipped sending a segment because too many bytes were in flight, and have not yet
  // told the gateways that it exists.
  bool skipped_ = false;
  Duration probe_after_{};
  // The latest time for our next report to the gateways, so that they see fresh disk usage figures.
  Instant say_by_{};
  Duration idle_after_{};
};

}  // namespace dunlin::replication
