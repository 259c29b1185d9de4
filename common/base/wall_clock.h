#pragma once

#include <string>

#include "common/base/time.h"

namespace dunlin {

// Returns the system time; works beyond 2038 on 32-bit processors, too. The replication core must
// not call this function, because it has to stay deterministic.
UtcMicros utc_now();

// Returns the monotonic time, for Moment::mono. The replication core must not call this function.
Instant steady_now();
// For tests: makes steady_now() call `clock` on all threads. Null restores the system's clock.
void replace_steady_clock(Instant (*clock)());

// Formats a time as "2026-11-22T09:30:00.250Z".
std::string utc_text(UtcMicros time);
// Formats a time as "2026-11-22T09:30:00Z".
std::string utc_second_text(UtcMicros time);

}  // namespace dunlin
