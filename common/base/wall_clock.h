#pragma once

#include <string>

#include "common/base/time.h"

namespace dunlin {

// Returns the system's time; works beyond 2038 on every processor. For drivers and command lines
// only, never for the core.
UtcMicros utc_now();

// Returns the monotonic time, for Moment::mono. The core must not call this function.
Instant steady_now();

// Formats a time as "2026-11-22T09:30:00.250Z".
std::string utc_text(UtcMicros time);

}  // namespace dunlin
