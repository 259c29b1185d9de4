#pragma once

#include <algorithm>
#include <map>
#include <memory>
#include <optional>

#include "common/core/codec/segment_codec.h"
#include "common/core/replication/context.h"
#include "common/core/replication/send/uplink.h"

namespace dunlin::replication {

class Origin;
class Survey;
struct MovePlan;

// Repairs a log of this node that has diverged from a gateway's copy, because the database was
// restored from a backup or cloned. The steps are ("Repair of a diverged log" in replication.md):
//
// 1. The gateway proves its version with segments that our key signed. A Survey finds out which
//    of our entries it has, in any log.
// 2. We search backwards for the last entry that both versions share.
// 3. We move our later entries to a new log, one segment per commit. Even after a crash, each
//    entry is in exactly one log.
// 4. We close the old log at the gateway's last entry.
//
// If our version wins over the gateway's (see ours_stays()), we move nothing. We send the gateway
// our version of the first differing entry instead.
class BranchRepair {
 public:
  BranchRepair(Context& context, Origin& origin, Uplink& uplink);
  ~BranchRepair();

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
    bool diverged = true;         // otherwise the job ends with the survey
    bool surveying = false, surveyed = false;
    Seq wanted = 0;  // the newest entry of the last Fetch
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
    std::shared_ptr<MovePlan> plan;  // set when the first entry is about to move
    std::uint64_t request = 0;       // id of the pending Fetch request; 0: none
    Instant asked_at{};
    int asked = 0;
    bool denied = false;  // the gateway's answer lacked the requested entry
    // The last entry of a gap in the gateway's copy within which the log may have forked, or 0.
    Seq gap_end = 0;
    bool met = false;      // the hashes of entry `at` are equal
    bool decided = false;  // the entries after `at` will move, but we may still need its hash
    std::optional<Token> reading;
    std::vector<LogId> data;  // for a track 0: the logs of its epoch that we have yet to check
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
  void survey(const Moment& now);
  void begin_log(const Moment& now, const NodeId& gateway, const LogId& log);
  void prove(const Moment& now);
  void compare_lineages(const Moment& now);
  void decide(const Moment& now);
  void compare(const Moment& now);
  bool may_close(const Moment& now);
  bool meet();
  void skip_absent(const Moment& now);
  void found(const Moment& now, Seq last, const Hash& hash);
  bool ours_stays(const Job::Difference& first, Seq shared) const;
  void plan_move();
  void postpone(const Moment& now);
  void ignore(Instant until);
  bool ignores(const Moment& now, const NodeId& gateway, const LogId& log) const;
  void drop();
  void give_up(const Moment& now, std::string why);
  void finish(const Moment& now);
  void next(const Moment& now);

  Context& c_;
  Origin& origin_;
  Uplink& uplink_;
  std::optional<Job> job_;
  std::unique_ptr<Survey> survey_;  // outlives a job for a while, because the next one may follow
  Instant survey_used_{};
  std::vector<LogId> diverged_;  // the further logs that the same Vector has shown to need a repair
  std::vector<LogId> duplicated_;  // logs with entries that the gateway has in other logs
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
