#pragma once

#include "common/fleet/report.h"
#include "common/rules/alert_state.h"

namespace dunlin::fleet {

// These two convert between a device's alert state and its report of the kind "rule". Such a report
// is about the rule as a whole, and about the readings without tags.
// alert_state_from() accepts any report, even a malformed one.
Report report_of(const std::string& rule, const rules::AlertState& alert_state);
rules::AlertState alert_state_from(const Report& report);
// These two do the same for a series with tags, whose reports have the kind "alert".
// series_state_from() returns the key and the state, or nothing if the key is invalid.
Report report_of(const std::string& rule, const std::string& series,
                 const rules::AlertState& alert_state);
std::optional<std::pair<std::string, rules::AlertState>> series_state_from(Report report);

}  // namespace dunlin::fleet
