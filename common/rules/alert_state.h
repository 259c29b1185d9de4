#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>

#include "common/base/time/time.h"
#include "common/core/log/tags.h"

namespace dunlin::rules {

// Rules skip a series whose key is longer than this.
inline constexpr std::size_t kSeriesKeyBytesMax = 4096;
// Returns the key that tells the series of one rule and device apart: tags_json(), or "" if there
// are no tags.
std::string series_key(const Tags& tags);
// Reverses series_key(). Returns no tags for a damaged key.
Tags tags_of_series(std::string_view key);
// Returns the tag with the most different values among the keys of some series, or "".
std::string busiest_tag(std::span<const std::string_view> keys);

enum class State {
  waiting,  // the rule has tested no reading yet
  ok,
  firing,
  broken,     // the device cannot understand the condition
  removed,    // the evaluator no longer has the rule or the series
  withdrawn,  // the series has no limit, or a correction has voided its episode
};
// These two convert a state to its name in reports, tables and messages, and back. An unknown name
// gives `waiting`.
std::string state_name(State state);
State state_from(std::string_view name);

// An episode is one period in which a rule fires for one series.
struct Episode {
  std::int64_t id = 0;     // grows with each episode
  std::int64_t count = 0;  // the number of episodes so far, including this one; 0 before the first
  // When the condition began and ceased to be met. 0 means that the time is unknown or yet to come.
  UtcMicros began = 0, ended = 0;
  // Returns the episode without its times after `time`.
  Episode known_until(UtcMicros time) const {
    return {id, count, began > time ? 0 : began, ended > time ? 0 : ended};
  }
  bool operator==(const Episode&) const = default;
};

// The state of one rule for one series, as its evaluator sees it. The evaluator is the device or a
// gateway.
struct AlertState {
  State state = State::waiting;
  std::string condition = {};
  Episode episode = {};      // the present or the last episode
  std::string value = {};    // the value of the reading that began or ended the episode
  std::string problem = {};  // why the device cannot carry out all of the rule
  // The newest times at which the series had no episode, and at which it met the condition.
  // Reports leave them out.
  UtcMicros last_ok_at = 0, last_met_at = 0;
  bool operator==(const AlertState&) const = default;
};
using SeriesStates = std::map<std::string, AlertState>;  // by series_key()

// A message about a rule to a channel, such as a webhook or a mail address. The table fleet_alerts
// keeps the last one for each rule, series and channel.
struct Alert {
  State state = State::ok;  // or `firing`, or `withdrawn` if a firing rule no longer applies
  std::string condition;
  std::string evaluator;  // "device" or "gateway"
  Episode episode = {};
  std::string value = {};
  UtcMicros recorded = 0;  // when a gateway recorded the delivery; 0 before that
  bool operator==(const Alert&) const = default;
};

// Returns the message that a channel has to get next, if any. `notified` is the last message that
// any gateway has delivered, or null. An alert state that is older than `notified` never gives a
// message, so a gateway that lags behind the others stays silent.
//
// If `evaluator` is "gateway", an episode with a time after `horizon` must come from a wrong clock.
// An alert state with such an episode gives no message. A `notified` with such an episode does not
// count as newer than the alert state, so it cannot suppress messages.
std::optional<Alert> next_alert(const AlertState& alert_state, const std::string& evaluator,
                                Duration hold, const Alert* notified,
                                UtcMicros horizon = kLatestUtc);
// Returns the message "withdrawn" for a rule that no longer applies. Returns nothing unless
// `notified`, the channel's last message, says that the rule fires.
std::optional<Alert> withdrawal(const Alert* notified);

}  // namespace dunlin::rules
