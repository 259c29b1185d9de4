#pragma once

#include <optional>
#include <string>

#include "common/base/time.h"
#include "common/manage/report.h"

namespace dunlin::manage {

// An episode is one period in which a rule fires on one device.
struct Episode {
  std::int64_t id = 0;     // grows with each episode
  std::int64_t count = 0;  // how many episodes the judge has seen, including this one; may be 0
  // When the condition began and ceased to be met. 0 means that the time is unknown or yet to come.
  UtcMicros began = 0, ended = 0;
  bool operator==(const Episode&) const = default;
};

// The state of one rule on one device, as its judge sees it. The judge is the device or a gateway.
struct Verdict {
  // "waiting" before the first reading, then "ok" or "firing". A device may also say "broken" if it
  // cannot understand the condition, and "removed" when it no longer has the rule.
  std::string state = "waiting";
  std::string condition = {};
  Episode episode = {};      // the present or the last episode
  std::string value = {};    // of the reading that began or ended the episode
  std::string problem = {};  // why the device cannot carry out all of the rule
  // Only gateways set this member: the time of the newest reading that did not meet the condition.
  UtcMicros well_at = 0;
  bool operator==(const Verdict&) const = default;
};
// Convert between a device's verdict and its report of the kind "rule". Reading never fails.
Report report_of(const std::string& rule, const Verdict& verdict);
Verdict verdict_from(const Report& report);

// A message to a channel. The table fleet_alerts keeps the last one for each rule, device and
// channel.
struct Alert {
  std::string state;  // "firing", "ok", or "withdrawn" if the rule no longer applies while it fires
  std::string condition;
  std::string judge;  // "device" or "gateway"
  Episode episode = {};
  std::string value = {};
  UtcMicros recorded = 0;  // when a gateway recorded the delivery; 0 before that
  bool operator==(const Alert&) const = default;
};

// Returns the message that a channel has to get next, if any. `told` is the last one that any
// gateway has delivered, or null. A verdict that is older than `told` never gives a message, so a
// gateway that lags behind the others stays silent. If gateways judge, a time after `horizon` comes
// from a wrong clock, and holds no message back.
std::optional<Alert> next_alert(const Verdict& verdict, const std::string& judge, Duration hold,
                                const Alert* told, UtcMicros horizon = kLatestUtc);
// Returns the message for a rule that no longer applies, if the channel believes that it fires.
std::optional<Alert> withdrawal(const Alert* told);

}  // namespace dunlin::manage
