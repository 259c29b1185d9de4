#pragma once

#include "common/base/telemetry/log.h"

namespace dunlin::telemetry {

// The agent's module has its own copy of the logger. Calls `configure` with this program's level
// and format, now and after each change. The module must stay loaded. Thread-safe.
using ConfigureModule = void (*)(Level, Format);
void keep_configured(ConfigureModule configure);

}  // namespace dunlin::telemetry
