#pragma once

#include "common/series/retention.h"
#include "gateway/feature.h"

namespace dunlin::gateway::retention {

using series::Keep;
using series::RetentionRule;
using series::RetentionRules;

// Returns the rules that the sections [[track]] and [[stream]] of a gateway stand for.
std::vector<RetentionRule> local_rules(const LogDatabaseOptions& options);

// Decides when a gateway has had the chance to learn of newer rules. It may have been off for
// long, come from a backup, or be cut off from its fleet.
class CatchUp {
 public:
  // Returns what the gateway still waits for, or "".
  std::string awaited(const node::NodeReport& report);
  bool is_done() const { return done_; }
  // Returns what the status says, if a `doubt` about the rules has `lasted` for some time.
  std::vector<Problem> problems(const std::string& doubt, Duration lasted) const;

 private:
  std::optional<Instant> waits_since_, in_touch_;
  bool done_ = false, gave_up_ = false;
};

// The fleet's rules together with the local ones. The context keeps this part. Thread-safe.
class Rules {
 public:
  explicit Rules(Context& context);

  Result<RetentionRules> get();
  // Returns whether `rules` are surely the present ones, so that readings may expire by them.
  bool are_current(const RetentionRules& rules);
  // Follows the contact with the fleet, and reports a lasting doubt. Call it about once a second.
  void tick();

 private:
  Result<void> check_current();

  Context& context_;
  const std::vector<RetentionRule> local_;
  series::RetentionWatch watch_;
  std::mutex mutex_;
  CatchUp catch_up_;
  std::string awaited_ = "it has just started", doubt_;
  Instant sure_at_, next_report_{}, next_check_{};
  bool noted_ = false;  // RetentionWatch::note_redirection() has succeeded
};

}  // namespace dunlin::gateway::retention
