#pragma once

#include <optional>

#include "common/manage/alert_state.h"
#include "common/manage/plan.h"

namespace dunlin::gateway {

// Reads the fleet's plan from tables.db in one transaction. Leaves out commands that expired before
// `expired_before`. Returns `backpressure` while the file is still being built from the logs.
Result<manage::Plan> read_plan(const std::string& data_dir, UtcMicros expired_before);

struct AlertKey {
  std::string channel, rule, node;
  auto operator<=>(const AlertKey&) const = default;
};
using NotifiedAlerts = std::map<AlertKey, manage::Alert>;
// Reads the table fleet_alerts. Call it only after read_plan() has succeeded.
Result<NotifiedAlerts> read_notified_alerts(const std::string& data_dir);

}  // namespace dunlin::gateway
