#pragma once

#include "cli/client/client.h"
#include "common/base/time/time.h"
#include "common/base/time/time_zone.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

// Converts options such as room=kitchen. Several values of one key mean any of them, and an empty
// value selects the series without that tag.
Result<std::vector<series::TagCondition>> tag_conditions_from(
    const std::vector<std::string>& pairs);
// Returns the names of all streams of a node.
Result<std::vector<std::string>> stream_names(const Target& target);
// Converts microseconds, a time in `zone` such as "2026-11-22 10:30", or an age such as "7d".
Result<UtcMicros> time_from(const std::string& text, const TimeZone& zone = {});

// Sends a request for an export (docs/reference/http.md, "Export"), and passes each page to `take`.
using TakePage = std::function<Result<void>(std::string_view text, std::int64_t rows)>;
using Exporter = std::function<Result<void>(nlohmann::json request, const TakePage& take)>;
// Reads the node's files if it may. Warnings go to standard error, each one once.
// With `archives`, a running gateway that has some answers in place of its files.
Result<Exporter> open_export(const Target& target, bool archives = false);

}  // namespace dunlin::cli
