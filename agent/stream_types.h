#pragma once

#include <string>
#include <vector>

#include "common/daemon/node_config.h"

namespace dunlin::agent {

inline constexpr const char* kStreamTypesHelp =
    "List the streams with their fields and types. With STREAM FIELD TYPE, such as "
    "air temperature decimal(1):Cel, widen a type or add a unit";

// Runs the command `stream`, which shows or widens the types of a stream's fields, and returns the
// exit code. A type cannot be narrowed, because stored values are never rewritten. Widening writes
// to the database, so the agent must be stopped.
int stream_types(const daemon::NodeConfig& config, const std::vector<std::string>& arguments);

// Opens the agent's database without a broker. Returns `exists` when the agent is running.
Result<std::unique_ptr<Database>> open_offline(DatabaseOptions options);

}  // namespace dunlin::agent
