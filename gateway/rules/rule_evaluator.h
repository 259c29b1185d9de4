#pragma once

#include <map>
#include <set>

#include "common/formats/format_table.h"
#include "common/manage/alert_state.h"
#include "common/manage/condition.h"

namespace dunlin::gateway {

// Evaluates the conditions of rules for one device, from the readings that reach a gateway. It does
// no I/O.
//
// After an outage, a device's newest readings arrive before its backlog. So the evaluator collects
// readings while the device is behind, and then tests them in the order of their times.
class RuleEvaluator {
 public:
  // What the gateway knows about the device at this moment.
  struct Observation {
    Moment now;
    bool up = false;         // the device is connected
    bool behind = false;     // the gateway knows of readings that it does not have yet
    bool listening = false;  // the gateway has stayed connected to its broker since the last call
    bool read_all = true;    // the evaluator has got all readings that the gateway has stored
  };

  // Sets the conditions to evaluate, as texts. Forgets all others, and ignores invalid ones. If the
  // gateway's clock has jumped, discards all alert states and starts again. The evaluator evaluates
  // nothing while that clock is not set.
  void follow(const std::set<std::string>& conditions, const Moment& now);
  // Notes that the device has this stream. A `missing` condition fires only for a stream that the
  // device is known to have.
  void expect(std::string_view stream);
  // Takes a reading. `skew` is the device's clock minus the gateway's.
  void take(const query::Reading& reading, Duration skew, const Moment& now);
  // Brings the alert states up to date. Pass all stored readings to take() first.
  void decide(const Observation& observed);
  // Returns the alert state for a condition that the evaluator follows.
  const manage::AlertState& alert_state(const std::string& condition) const;

 private:
  struct Sample {
    UtcMicros time = 0;
    manage::FieldValue value;
    Duration lag{};  // how old the reading was when the device logged it
  };
  struct Followed {
    manage::Condition condition;
    manage::Watch watch;  // uses monotonic time for `missing`, and UTC otherwise
    manage::AlertState alert_state;
    bool expected = false;
    std::vector<Sample> waiting = {};
    manage::FieldValue value = {};  // the value of the last reading
    // How old the newest reading was when the device logged it. While no new reading arrives, the
    // evaluator lets the rule fire this much later, because the next reading may be equally late.
    Duration lag{};
  };
  static void note_change(Followed& followed, UtcMicros time);
  static void decide_missing(Followed& followed, const Observation& observed);
  void decide_comparison(Followed& followed, const Observation& observed) const;

  std::map<std::string, Followed> followed_;  // by condition
  Duration clock_offset_{};                   // UTC minus monotonic time, when the evaluator began
  std::optional<Instant> behind_since_;
  // Since when the device and the gateway have both been connected to the broker, and the evaluator
  // has kept up with the stored readings.
  std::optional<Instant> current_since_;
};

}  // namespace dunlin::gateway
