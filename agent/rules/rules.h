#pragma once

#include <mutex>

#include "agent/manage/device.h"
#include "agent/rules/outputs.h"
#include "common/rules/engine.h"
#include "common/rules/state_file.h"

namespace dunlin::agent {

// Hosts a rules::Engine for each rule of the desired state, switches outputs, and reports the alert
// states (docs/internals/rules.md). It has no thread, and wakes the main thread only when a rule's
// state changes.
//
// The engines run on UTC. While the device does not know the time, they count on from the last
// run. They follow each step of the clock, so a wrong clock changes no duration.
class Rules final : public Handler {
 public:
  // Create this object before Device::open(), and stop the inputs before you destroy it.
  explicit Rules(Device& device, std::function<Moment()> clock = node::Node::now);
  ~Rules() override;

  void desire(const fleet::DesiredMessage& desired) override;
  Duration work() override;
  void repeat_reports() override;

 private:
  struct Running {
    fleet::Rule rule;
    rules::Engine engine;
    std::string error = {};  // why the condition is broken
    bool evaluated = false;  // false if the condition is broken, or only gateways evaluate it
    bool caught_up = false;  // the engine has got the stored readings
    std::optional<fleet::Report> reported = {};
  };

  // The next seven functions need `mutex_`.
  // Returns the time of the engines, and the system's clocks.
  std::pair<UtcMicros, Moment> read_clock();
  void set_clock(UtcMicros utc, Instant mono);
  // Returns an episode id that is higher than all earlier ones, even those that the device forgot.
  std::int64_t new_id();
  Running start(const fleet::Rule& rule);
  Result<void> restore();
  rules::SavedStates encode();
  rules::AlertState state_of(const Running& running, const rules::Series& series) const;

  // Tests new readings against the rules. Runs on the threads that append the readings.
  void take(const StreamSchema& schema, const Rows& rows, bool provisional);
  void catch_up();
  // Brings the alert states and outputs up to date. Returns the pause until that is due again.
  Duration evaluate();
  // Returns false if the reports of some series have to wait.
  bool save_and_report();
  Result<void> save(rules::SavedStates states);

  Device& device_;
  const std::function<Moment()> clock_;
  const Instant started_at_;
  Outputs outputs_;
  bool desired_ = false;  // desire() was called before
  // The earliest time for the next report. It limits the disk writes of a rule that keeps flapping.
  Instant report_at_{};
  Instant saved_at_;
  bool save_failed_ = false;
  std::vector<std::string> removed_;  // rules whose removal is not reported yet

  std::mutex mutex_;              // guards the members below
  std::vector<Running> running_;  // only the main thread adds or removes rules
  rules::Engine::Change unsaved_ = rules::Engine::Change::none;
  std::int64_t last_id_ = 0;  // no episode id and no revision of a desired state was higher
  std::int64_t offset_;       // the time of the engines minus the monotonic time
  bool knows_time_ = false;
  UtcMicros clock_since_ = 0;  // later times of the engines depend on `offset_`
  UtcMicros last_run_until_ = 0;
};

}  // namespace dunlin::agent
