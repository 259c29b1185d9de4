#pragma once

#include <string>

#include "common/base/time/time.h"

namespace dunlin {

// Returns the node's time. That is the system clock, unless the node follows a gateway's clock. The
// replication core must not call this function, because it has to stay deterministic.
UtcMicros utc_now();
// Makes utc_now() call `clock` on all threads. Null restores the system clock.
void replace_utc_clock(UtcMicros (*clock)());
// Returns Moment::probably_behind for utc_now(). The process's node sets it.
bool utc_probably_behind();
void set_utc_probably_behind(bool behind);

// Returns the system clock; works beyond 2038 on 32-bit processors, too.
UtcMicros system_utc();
// Returns the time since the boot, suspends included.
Duration system_uptime();

// Returns the monotonic time, for Moment::mono. The replication core must not call this function.
Instant steady_now();
// For tests: makes steady_now() call `clock` on all threads. Null restores the system's clock.
void replace_steady_clock(Instant (*clock)());

// Formats a time as "2026-11-22T09:30:00.250Z".
std::string utc_text(UtcMicros time);
// Formats a time as "2026-11-22T09:30:00Z".
std::string utc_second_text(UtcMicros time);

}  // namespace dunlin
