#pragma once

#include <optional>

#include "common/manage/plan.h"

namespace dunlin::gateway {

// Reads the fleet's plan from tables.db in one transaction. Leaves out commands that expired before
// `expired_before`. Returns `backpressure` while the file is still being built from the logs.
Result<manage::Plan> read_plan(const std::string& data_dir, UtcMicros expired_before);

}  // namespace dunlin::gateway
