#pragma once

#include <string>
#include <vector>

#include "common/base/time_span.h"
#include "dunlin/bytes.h"
#include "dunlin/stream.h"

namespace dunlin::query {

struct Snapshot;

// Tells a device that gateways show one of its streams differently, so that its answers can warn
// (docs/internals/corrections.md, "On a device").
struct Override {
  std::string stream = {};  // "" stands for all streams and fields
  // The kind that gateways give `field`. `unknown` stands for corrections within `times`.
  FieldKind kind = FieldKind::unknown;
  std::string field = {};
  TimeSpan times = kAllTimes;

  bool operator==(const Override&) const = default;
};
using Overrides = std::vector<Override>;

inline constexpr char kOverridesFile[] = "overrides";  // in an agent's data directory

Bytes encode_overrides(const Overrides& overrides);
// Reads the file beside a log. An unreadable file counts as corrections of all readings.
Overrides overrides_beside(const std::string& log_path);

// Warns if only gateways know corrections of a stream in these times. "" stands for all streams.
void warn_of_unknown_corrections(Snapshot& snapshot, std::string_view stream, TimeSpan times);

}  // namespace dunlin::query
