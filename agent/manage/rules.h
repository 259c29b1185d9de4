#pragma once

#include <mutex>

#include "agent/manage/device.h"
#include "agent/manage/outputs.h"
#include "common/manage/condition.h"
#include "common/manage/verdict.h"

namespace dunlin::agent {

// Runs the rules of the desired state on the device's readings, switches outputs, and reports the
// verdicts (common/doc/rules.md). It has no thread, and wakes the main thread only for a change.
//
// Durations are measured on the monotonic clock, so the system clock may be wrong or jump. The file
// `verdicts` lets an episode continue after a restart.
class Rules final : public Part {
 public:
  // Create it before the device opens, and stop the inputs before you destroy it.
  explicit Rules(Device& device);

  void desire(const manage::DesiredMessage& desired) override;
  Duration work() override;
  void repeat_reports() override;

 private:
  struct Running {
    manage::Rule rule;
    manage::Condition condition = {};
    std::optional<manage::Watch> watch = {};  // nothing if the device does not follow the rule
    manage::Verdict verdict = {};
    std::optional<manage::Verdict> reported = {};
    manage::FieldValue value = {};  // of the last reading
    // How old the last reading was when it arrived. The device follows the rule this much later,
    // so that a sensor with a slow clock cannot cut a duration short.
    Duration lag{};
    std::string trouble = {};  // why the condition or the readings cannot be used
    // The monotonic times of the episode, until the device knows their UTC.
    std::optional<std::int64_t> began = {}, ended = {};
  };

  // Returns an id above those of earlier episodes, even if the device has forgotten them.
  std::int64_t new_id() const;
  Running start(const manage::Rule& rule, const manage::Verdict* before) const;
  // Runs on the threads that append.
  void take(const StreamSchema& schema, const Rows& rows, bool since_boot);
  void take_value(Running& running, const manage::FieldValue& value, Duration age,
                  std::int64_t now) const;
  void note_change(Running& running, std::int64_t time) const;
  // Brings the verdicts and outputs up to date. Returns the pause until that is due again.
  Duration judge(std::optional<UtcMicros> utc);
  void store_and_report();
  Result<std::map<std::string, manage::Verdict>> read() const;

  Device& device_;
  Outputs outputs_;
  bool desired_ = false;  // desire() was called before
  Instant report_at_{};   // limits how often a rule that changes all the time writes to the disk
  Bytes stored_;          // the content of the file
  std::vector<std::string> removed_;  // rules whose removal is not reported yet

  std::mutex mutex_;  // guards the members below
  std::vector<Running> running_;
  std::int64_t revision_ = 0;  // the highest one of a desired state
};

}  // namespace dunlin::agent
