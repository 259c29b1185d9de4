#pragma once

#include <mutex>

#include "agent/manage/device.h"
#include "agent/manage/outputs.h"
#include "common/rules/replay.h"
#include "common/rules/series_table.h"

namespace dunlin::agent {

// Runs the rules of the desired state on each series of the device, switches outputs, and reports
// the alert states (docs/internals/rules.md). It has no thread, and wakes the main thread only when
// a rule's state changes.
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
  // The device evaluates a series as of its `lag` ago. Otherwise a sensor with a slow clock would
  // make the rule fire too early.
  struct Series : manage::WatchedSeries {
    // When the episode began and ended, on the monotonic clock. evaluate() converts these times to
    // UTC and clears them as soon as the device knows the time.
    std::optional<std::int64_t> began = {}, ended = {};
    UtcMicros newest_point = 0;  // the rule ignores points that are older
  };

  struct Running {
    manage::Rule rule;
    manage::Condition condition;
    Series plain;  // the readings without tags; its alert state is that of the rule as a whole
    manage::SeriesTable<Series> tagged;
    bool evaluated = false;    // false if the condition is broken, or only gateways evaluate it
    bool had_tags = false;     // the rule has seen a reading with tags, perhaps before a restart
    bool read_stored = false;  // the rule has yet to read the newest stored values
    std::int64_t started = 0;  // on the monotonic clock
    std::optional<manage::AlertState> reported = {};
    std::string trouble = {};  // why the condition or the readings cannot be used
  };

  // What the file `alert_states` keeps of a series.
  struct Stored {
    manage::AlertState alert_state;
    std::optional<Duration> pending = {};  // how long its condition had been met, without firing
    std::string value = {};                // the value that met it
  };
  struct StoredRule {
    Stored plain = {};
    bool had_tags = false;
    std::map<std::string, Stored> tagged = {};  // by series_key()
  };

  // Returns an episode id that is higher than all earlier ones, even those that the device forgot.
  std::int64_t new_id() const;
  Running start(const manage::Rule& rule, const StoredRule* before);
  void resume(const Running& running, Series& series, const Stored& stored);
  // Gives the rules that have begun to run the newest stored values. It holds no lock while it
  // reads them.
  void read_stored_values(UtcMicros utc);
  void take_stored(Running& running, const manage::StoredSeries& stored, UtcMicros utc);
  // Tests new readings against the rules. Runs on the threads that append the readings.
  void take(const StreamSchema& schema, const Rows& rows, bool since_boot);
  // These two functions return whether the main thread has work to do.
  bool take_rows(Running& running, const StreamSchema& schema, const Rows& rows, bool since_boot);
  // `point` is the reading's time if the reading is a point.
  bool take_values(Running& running, const Tags& tags, manage::FieldValues& values, Duration age,
                   std::optional<UtcMicros> point, std::int64_t now);
  void note_first_tags(Running& running, std::int64_t now);
  void note_change(const Running& running, Series& series, std::int64_t time);
  // Brings the alert states and outputs up to date. Returns the pause until that is due again.
  Duration evaluate(std::optional<UtcMicros> utc);
  // Returns false if the reports of some series have to wait.
  bool store_and_report();
  // Returns the content of the file `alert_states`, without the durations that are running.
  Bytes encode() const;
  void store(Bytes bytes);
  Result<std::map<std::string, StoredRule>> read();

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
  std::int64_t last_id_ = 0;   // the highest id of an episode of a series with tags
};

}  // namespace dunlin::agent
