#pragma once

#include <cstdint>
#include <string_view>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin {

// Parses every duration that users write, such as "200ms", "10min", "1.5h" or "1w": a number and
// one of us, ms, s, min (or m), h, d, w. "0" needs no unit. Returns `invalid_argument` for other
// texts, and beyond `longest`. The default is 285 years, whose nanoseconds still fit into 64 bits.
Result<Duration> parse_duration(std::string_view text, Duration longest = Duration(1LL << 53));

// Parses "64MiB", "10kB", "1.5GiB" or "4096". Units with an i are powers of 1024, others powers of
// 1000. A number without a unit, or with B, counts bytes.
Result<std::uint64_t> parse_size(std::string_view text);

}  // namespace dunlin
