#pragma once

#include "common/storage/sqlite.h"

namespace dunlin::series {

// Registers SQL time functions. Timestamps (UTC) and durations are in microseconds:
//
//   now()                         the current time
//   minutes(n) hours(n) days(n)   a duration
//   time_text(time [, zone])      "2026-11-22T10:30:00.250+01:00"
//   time_of(text [, zone])        parses that format; only the date is required
//
// `zone` is a name such as 'Europe/Berlin' (see TimeZone::from()) and defaults to UTC. It is not
// needed if the text has a UTC offset. NULL input yields NULL; unparsable text is an error.
Result<void> register_time_functions(storage::Connection& db);

}  // namespace dunlin::series
