#pragma once

#include <map>
#include <optional>

#include "common/codec/segment_codec.h"
#include "common/replication/context.h"
#include "common/replication/origin.h"
#include "common/replication/uplink.h"

namespace dunlin::replication {

// Repairs a log of this node that has diverged from a gateway's copy, because the database was
// restored from a backup or cloned. In short ("Repair of a diverged log" in replication.md):
//
// - The gateway must prove its branch with segments signed by our key.
// - We search backwards for the last entry common to both branches.
// - We move our later entries to a log of the current epoch, one segment per commit.
// - We write a Seal, which ends the old log at the gateway's last entry.
//
// Even after a crash, each entry is in exactly one log.
//
// If our branch wins, nothing moves and we push its first differing entry again. An existing Seal
// past the fork decides the winner. Without one, ours wins only if other nodes may already have it
// and its first differing entry has the smaller hash.
class BranchRepair {
 public:
  BranchRepair(Context& context, Origin& origin, Uplink& uplink)
      : c_(context), origin_(origin), uplink_(uplink) {}

  // Starts a repair. Ignores the log if another repair is under way; gateways will report it again.
  void begin(const Moment& now, const Uplink::Stray& stray);
  // Handles the gateway's answer to our request for its branch.
  void on_segments(const Moment& now, const Segments& segments);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);
  // Moves the next segment once the previous move is durable. Call it after each step.
  void look(const Moment& now);
  void on_link_down();
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

 private:
  struct Job {
    NodeId gateway;
    Vector::Item said;  // what the gateway reported about its copy of the log
    // The entry to compare next with the gateway's copy. The search goes backwards, so all later
    // entries are known to differ.
    Seq at = 0;
    EntryHashes own;  // hashes of our entries around `at`
    EntryHashes theirs;
    struct Difference {
      Seq seq = 0;
      Hash own{};
      Hash theirs{};
    };
    std::optional<Difference> first;  // the earliest differing entry found so far
    bool proven = false;
    // True once the search has found the last entry that both copies share. `at` is then that
    // entry, and `shared` is its hash.
    bool found = false;
    Hash shared{};
    std::uint64_t request = 0;  // id of the pending Fetch request; 0: none
    Instant asked_at{};
    int asked = 0;
    bool denied = false;  // the Fetch ended without an answer
    // True if the gateway lacks entries just before the earliest known difference, so that the log
    // may have forked earlier.
    bool gap = false;
    std::optional<Token> reading;
    // If the forked log holds stream definitions (a control track), this lists the gateway's copies
    // of the logs that depend on those definitions.
    std::vector<Vector::Item> data;
    // Set if the log with our stream definitions has forked after this entry. A log of readings is
    // then repaired only if it depends on later definitions.
    std::optional<Seq> needs_beyond;
  };

  Result<void> on_own(const Moment& now, const std::vector<StoredSegment>& segments);
  void ask(const Moment& now, Seq seq);
  void read(const LogId& log, Seq seq);
  bool take_theirs(const SegmentHeader& header);
  void denied(const Moment& now);
  void compare(const Moment& now);
  bool may_close(const Moment& now);
  bool meet();
  void skip_absent(const Moment& now);
  void found(const Moment& now, Seq last, const Hash& hash);
  bool ours_stays(const Job::Difference& first, Seq shared) const;
  void begin_data();
  void ignore(Instant until);
  void drop();
  void give_up(const Moment& now, std::string why);
  void finish(const Moment& now);
  void next(const Moment& now);
  void settle(const Vector::Item& item, const std::vector<Vector::Item>& data);

  Context& c_;
  Origin& origin_;
  Uplink& uplink_;
  std::optional<Job> job_;
  // The repair of the log that holds our stream definitions (the control track). It waits here
  // until the logs that use those definitions are repaired.
  std::optional<Job> control_;
  // Until when to ignore a gateway's report that a log has forked.
  std::map<std::pair<NodeId, LogId>, Instant> ignored_;
  // For each log: since when we have waited for a gap around the fork to be filled.
  std::map<LogId, Instant> gaps_;
};

}  // namespace dunlin::replication
