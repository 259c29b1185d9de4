#pragma once

#include <algorithm>
#include <map>
#include <optional>

#include "common/core/codec/lineage.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/replication/context.h"
#include "common/core/replication/origin.h"
#include "common/core/replication/uplink.h"

namespace dunlin::replication {

// Repairs a log of this node that has diverged from a gateway's copy, because the database was
// restored from a backup or cloned. The steps are ("Repair of a diverged log" in replication.md):
//
// 1. The gateway proves its version with segments that our key signed.
// 2. We search backwards for the last entry that both versions share.
// 3. We move our later entries to a new log, one segment per commit. Even after a crash, each
//    entry is in exactly one log.
// 4. We close the old log at the gateway's last entry.
//
// If our version wins over the gateway's (see ours_stays()), we move nothing. We send the gateway
// our version of the first differing entry instead.
class BranchRepair {
 public:
  BranchRepair(Context& context, Origin& origin, Uplink& uplink)
      : c_(context), origin_(origin), uplink_(uplink) {}

  // Starts a repair. Ignores the log if another repair is under way; gateways will report it again.
  void begin(const Moment& now, const Uplink::Stray& stray);
  // Handles segments that the gateway sends from its copy of the log under repair.
  void on_segments(const Moment& now, const Segments& segments);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);
  // Continues a repair by moving the next segment to the new log, once the previous move is
  // durable. Call it after each step.
  void tick(const Moment& now);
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
    EntryHashes own;  // hashes of our entries near the current search position
    EntryHashes theirs;
    Hlc their_clock{UINT64_MAX};  // of the oldest entry that the gateway has shown
    Hlc uncompared{};             // the gateway may have the moving entries before this clock
    // The search for the lineage of the gateway's branch goes backwards from `unsearched`.
    std::optional<Seq> unsearched;
    std::optional<Lineage> lineage;
    Seq wanted = 0;  // the entry of the last Fetch; it is after `at` during that search
    struct Difference {
      Seq seq = 0;
      Hash own{};
      Hash theirs{};
    };
    std::optional<Difference> first;  // the earliest differing entry found so far
    bool proven = false;
    // True once the search has found the last entry that our copy and the gateway's copy share.
    bool found = false;
    Hash shared{};
    std::uint64_t request = 0;  // id of the pending Fetch request; 0: none
    Instant asked_at{};
    int asked = 0;
    bool denied = false;  // the gateway's answer lacked the requested entry
    // The last entry of a gap in the gateway's copy within which the log may have forked, or 0.
    Seq gap_end = 0;
    bool met = false;      // the hashes of entry `at` are equal
    bool decided = false;  // the entries after `at` will move, but we may still need its hash
    std::optional<Token> reading;
    // The gateway's view of our logs of readings. Filled only if the forked log holds their stream
    // definitions, because the readings may then need a repair too.
    std::vector<Vector::Item> data;
    // Set while we check a log of readings because the log with its stream definitions has forked.
    // Holds the last entry before that fork. Readings that need only earlier definitions can stay.
    std::optional<Seq> needs_beyond;

    Seq last_in_doubt() const { return std::max(at, gap_end); }
  };

  Result<void> on_own(const Moment& now, const std::vector<StoredSegment>& segments);
  void ask(const Moment& now, Seq seq);
  void read(const LogId& log, Seq seq);
  bool take_theirs(const SegmentHeader& header);
  void denied(const Moment& now);
  void seek_lineage(const Moment& now);
  void compare_lineages(const Moment& now);
  void decide(const Moment& now);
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
  std::optional<Instant>
      postponed_until_;  // when we abandon a repair that waits for a gap to close
  // The suspended repair of the log that holds our stream definitions. It resumes when the logs of
  // readings that use those definitions are repaired.
  std::optional<Job> control_;
  // Until when to ignore a gateway's report that a log has forked.
  std::map<std::pair<NodeId, LogId>, Instant> ignored_;
  // For each forked log, when we began to wait for the gateway to receive the entries near the
  // fork.
  std::map<LogId, Instant> gaps_;
};

}  // namespace dunlin::replication
