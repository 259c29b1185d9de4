#pragma once

#include <string>

#include "common/base/time/time_zone.h"

namespace dunlin {

// Formats a time as "2026-11-22T10:30:00.250+01:00", or with a Z if the offset is 0.
std::string local_text(UtcMicros time, const TimeZone& zone);

}  // namespace dunlin
