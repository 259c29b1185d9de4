#pragma once

#include "common/series/retention.h"
#include "gateway/feature.h"

namespace dunlin::gateway::retention {

using query::Keep;
using query::RetentionRule;
using query::RetentionRules;

// Returns the rules that the sections [[track]] and [[stream]] of a gateway stand for.
std::vector<RetentionRule> local_rules(const DatabaseOptions& options);

// Decides when a gateway that has started has had the chance to learn of newer rules. It may have
// been off for long, or come from a backup.
class CatchUp {
 public:
  // Returns what the gateway still waits for, or "".
  std::string awaited(const node::NodeReport& report);
  bool is_done() const { return done_; }

 private:
  std::optional<Instant> started_, in_touch_;
  bool done_ = false;
};

// The fleet's rules together with the local ones. The context keeps this part. Thread-safe.
class Rules {
 public:
  explicit Rules(Context& context);

  Result<RetentionRules> get();
  // Returns whether `rules` are surely the present ones, so that readings may expire by them.
  bool are_current(const RetentionRules& rules);
  // Follows the start of the gateway, and reports a lasting doubt. Call it about once a second.
  void tick();

 private:
  Result<void> check_current();

  Context& context_;
  const std::vector<RetentionRule> local_;
  query::RetentionWatch watch_;
  std::mutex mutex_;
  CatchUp catch_up_;
  std::string awaited_ = "it has just started", doubt_;
  Instant sure_at_, next_report_{}, next_check_{};
  bool noted_ = false;  // RetentionWatch::note_redirection() has succeeded
};

}  // namespace dunlin::gateway::retention
