#pragma once

#include <map>
#include <optional>
#include <string>

#include "common/base/time.h"
#include "common/core/log/tags.h"
#include "common/fleet/report.h"

namespace dunlin::manage {

// Rules skip a series whose key is longer than this.
inline constexpr std::size_t kSeriesKeyBytesMax = 4096;
// Returns the key that tells the series of one rule and device apart: tags_json(), or "" if there
// are no tags.
std::string series_key(const Tags& tags);
// Reverses series_key(). Returns no tags for a damaged key.
Tags tags_of_series(std::string_view key);

// An episode is one period in which a rule fires for one series.
struct Episode {
  std::int64_t id = 0;     // grows with each episode
  std::int64_t count = 0;  // the number of episodes so far, including this one; 0 before the first
  // When the condition began and ceased to be met. 0 means that the time is unknown or yet to come.
  UtcMicros began = 0, ended = 0;
  bool operator==(const Episode&) const = default;
};

// The state of one rule for one series, as its evaluator sees it. The evaluator is the device or a
// gateway.
struct AlertState {
  // "waiting" before the first reading, then "ok" or "firing". A device may also say "broken" if it
  // cannot understand the condition, and "removed" when it no longer has the rule or the series.
  // A gateway says "withdrawn" if the series has no limit, or a correction has voided its episode.
  std::string state = "waiting";
  std::string condition = {};
  Episode episode = {};      // the present or the last episode
  std::string value = {};    // the value of the reading that began or ended the episode
  std::string problem = {};  // why the device cannot carry out all of the rule
  // Only gateways set these members: the newest times at which they know that the series had no
  // episode, and that it met the condition.
  UtcMicros well_at = 0, met_at = 0;
  bool operator==(const AlertState&) const = default;
};
using SeriesStates = std::map<std::string, AlertState>;  // by series_key()

// These two convert between a device's alert state and its report of the kind "rule". Such a report
// is about the rule as a whole, and about the readings without tags.
// alert_state_from() accepts any report, even a malformed one.
Report report_of(const std::string& rule, const AlertState& alert_state);
AlertState alert_state_from(const Report& report);
// These two do the same for a series with tags, whose reports have the kind "alert".
// series_state_from() returns the key and the state, or nothing if the key is invalid.
Report report_of(const std::string& rule, const std::string& series, const AlertState& alert_state);
std::optional<std::pair<std::string, AlertState>> series_state_from(Report report);

// A message about a rule to a channel, such as a webhook or a mail address. The table fleet_alerts
// keeps the last one for each rule, series and channel.
struct Alert {
  std::string state;  // "firing", "ok", or "withdrawn" if the rule no longer applies while it fires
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

}  // namespace dunlin::manage
