#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "common/base/time/time.h"
#include "common/fleet/fleet_tables.h"
#include "common/rules/alert_state.h"

namespace dunlin::gateway {

// Returns the message about the present episode of a series, if `due` only ends an earlier one. A
// gathered message must not say that all is well while the series fires again.
rules::Alert skip_to_present(const rules::Alert& due, const rules::AlertState& present);

// Decides which series flap for one channel, and how long their messages wait
// (docs/reference/rules.md, "Flapping"). It has no clock and does no I/O. Not thread-safe.
//
// Withdrawals and repeats never wait, and do not count as messages.
class Gathering {
 public:
  using Key = fleet::AlertKey;

  // A series gets this many prompt messages, whatever the other series do.
  static constexpr int kOwnMessages = 2;
  // The series of a rule share this many further ones. The rule regains one in each period.
  static constexpr int kSharedMessages = 8;
  // A flapping series must keep a state for this long before it gets a message outside of a round.
  // Each such message multiplies the time for that state, so that the usual spells soon get none.
  static constexpr Duration kFirstHold = std::chrono::seconds(30);
  static constexpr int kHoldFactor = 4;
  // A channel that believes all to be well learns of an alarm that has lasted this long. That costs
  // at most one further message for each `ok`.
  static constexpr Duration kAlarmHoldMax = std::chrono::minutes(10);

  // `period` is the time between two rounds, and the calm that ends flapping. 0 gathers nothing.
  explicit Gathering(Duration period) : period_(period) {}

  // Notes that the channel is owed `alert` from now on, in place of any earlier one.
  void note_change(const Key& key, const rules::Alert& alert, Instant now);
  // Notes that any gateway has delivered `alert`.
  void note_message(const Key& key, const rules::Alert& alert, Instant now);
  // Forgets the series that have not changed for a period, and refills the rules' messages.
  void advance(Instant now);

  // Returns whether `alert` is a change of a flapping series.
  bool gathers(const Key& key, const rules::Alert& alert) const;
  // Returns the earliest time for `alert`, which may be long ago.
  Instant due_at(const Key& key, const rules::Alert& alert) const;
  // Returns how many changes `alert` stands for, or 0 unless it is gathered.
  std::int64_t changes(const Key& key, const rules::Alert& alert) const;

 private:
  struct Series {
    rules::Alert told = {};  // the last message
    int messages = 0;        // counts up to kOwnMessages
    bool flaps = false;
    Instant told_at{}, changed_at{};
    rules::State owed = rules::State::ok;  // the state of the last change
    std::int64_t changes = 0;              // since the last message
    Duration firing_hold = kFirstHold, ok_hold = kFirstHold;
  };
  struct Rule {
    int spent = 0;  // of kSharedMessages
    Instant refilled_at{};
    // In a round, each flapping series gets one message. They begin together, so they form groups.
    Instant round_ends_at{};
  };

  const Duration period_;
  std::map<Key, Series> series_;
  std::map<std::string, Rule> rules_;  // has the rule of each series
};

}  // namespace dunlin::gateway
