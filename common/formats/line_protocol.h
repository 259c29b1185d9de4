#pragma once

#include <string_view>

#include "common/formats/reading.h"
#include "common/formats/time_format.h"
#include "dunlin/result.h"

namespace dunlin {

// Parses one line of InfluxDB line protocol, without its newline:
//
//   measurement[,tag=value...] field=value[,field=value...] [timestamp]
//
// The measurement names the stream; bytes that a stream name cannot have become '_'. The tags come
// before the fields. Field values are 1.5 (double), 1i and 1u (int64; above 2^63-1
// refused), t/true/f/false (bool) and "text". `\` escapes comma, equals sign and blank outside
// quotes, quote and backslash inside; any other `\` is a normal character.
//
// Fills `out` and returns true; returns false for an empty line or a comment. For a malformed line
// returns `malformed` with "column N: what" (N counts bytes from 1). Both leave `out` unspecified.
//
// With `decimals` (1 to 9), fields of floats get the type decimal(`decimals`). A value with more
// digits stays a double, so nothing is rounded.
Result<bool> parse_line(std::string_view line, TimeUnit precision, Reading& out,
                        std::uint8_t decimals = 0);

}  // namespace dunlin
