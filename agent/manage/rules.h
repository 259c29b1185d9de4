#pragma once

#include <mutex>

#include "agent/manage/device.h"
#include "agent/manage/outputs.h"
#include "common/manage/alert_state.h"
#include "common/manage/condition.h"

namespace dunlin::agent {

// Runs the rules of the desired state on the device's readings, switches outputs, and reports the
// alert states (docs/internals/rules.md). It has no thread, and wakes the main thread only when a
// rule's state changes.
//
// Durations are measured on the monotonic clock, so the system clock may be wrong or jump. The file
// `alert_states` lets an episode, the period in which a rule fires, continue after a restart.
class Rules final : public Handler {
 public:
  // Create this object before Device::open(), and stop the inputs before you destroy it.
  explicit Rules(Device& device);
  // Stores how long the conditions of pending rules have been met, so that the next run goes on.
  ~Rules() override;

  void desire(const manage::DesiredMessage& desired) override;
  Duration work() override;
  void repeat_reports() override;

 private:
  struct Running {
    manage::Rule rule;
    manage::Condition condition = {};
    std::optional<manage::Watch> watch = {};  // empty if the device does not evaluate the rule
    manage::AlertState alert_state = {};
    std::optional<manage::AlertState> reported = {};
    manage::FieldValue value = {};  // the value of the last reading
    // How old the last reading was when it arrived. The device evaluates the rule as of this long
    // ago. Otherwise a sensor with a slow clock would make the rule fire too early.
    Duration lag{};
    std::string trouble = {};  // why the condition or the readings cannot be used
    // When the episode began and ended, on the monotonic clock. evaluate() converts these times to
    // UTC and clears them as soon as the device knows the time.
    std::optional<std::int64_t> began = {}, ended = {};
  };

  // What the file `alert_states` keeps of a rule.
  struct Stored {
    manage::AlertState alert_state;
    std::optional<Duration> pending = {};  // how long its condition had been met, without firing
    std::string value = {};                // the value that met it
  };

  // Returns an episode id that is higher than all earlier ones, even those that the device forgot.
  std::int64_t new_id() const;
  Running start(const manage::Rule& rule, const Stored* before) const;
  // Tests new readings against the rules. Runs on the threads that append the readings.
  void take(const StreamSchema& schema, const Rows& rows, bool since_boot);
  void take_value(Running& running, const manage::FieldValue& value, Duration age,
                  std::int64_t now) const;
  void note_change(Running& running, std::int64_t time) const;
  // Brings the alert states and outputs up to date. Returns the pause until that is due again.
  Duration evaluate(std::optional<UtcMicros> utc);
  void store_and_report();
  void store(Bytes bytes);
  Result<std::map<std::string, Stored>> read() const;

  Device& device_;
  Outputs outputs_;
  bool desired_ = false;  // desire() was called before
  // The earliest time for the next report. It limits the disk writes of a rule that keeps flapping.
  Instant report_at_{};
  Bytes stored_;                      // the content of the file `alert_states`
  std::vector<std::string> removed_;  // rules whose removal is not reported yet

  std::mutex mutex_;  // guards the members below
  std::vector<Running> running_;
  std::int64_t revision_ = 0;  // the highest revision of any desired state so far
};

}  // namespace dunlin::agent
