#pragma once

#include <optional>
#include <string>
#include <vector>

#include "dunlin/sql.h"
#include "dunlin/stream.h"

namespace dunlin::fleet {

// A device answers its desired state with reports. A report is a reading in the device's own log,
// so it is signed, survives outages, and SQL can read it. docs/internals/management.md lists the
// kinds.

// The name of the stream of reports, and of its track. No sensor input can make a name with '@'.
inline constexpr char kReports[] = "@reports";
// The kind of the reports that say why a device was away, and their subjects.
inline constexpr char kAbsence[] = "absence";
inline constexpr std::string_view kAbsenceCauses[] = {
    "crashed",       "rebooted",     "unclean_shutdown", "stopped",
    "misconfigured", "start_failed", "disconnected"};
// Why a device refuses an update through no fault of the release. Each is an Error::reason, and the
// `data` of a report of the kind "update" with the state "failed".
inline constexpr char kWouldNotStart[] = "would_not_start";  // its configuration has errors
inline constexpr char kOtherTarget[] = "other_target";
inline constexpr char kLowerVersion[] = "lower_version";
inline constexpr int kRepeatedCrashes = 3;  // so many crashes in a row are a problem
inline constexpr std::size_t kDetailBytesMax = 1024, kDataBytesMax = 32 * 1024;

struct Report {
  std::string kind;         // such as "received", "settings", "inputs" or "command"
  std::string subject;      // which command, rule or rollout; empty for the other kinds
  std::string state;        // one word, such as "applied" or "failed"
  std::string detail = {};  // a human-readable reason or result
  std::int64_t number = 0;  // the meaning of `number` and `data` depends on the kind
  std::string data = {};
  bool operator==(const Report&) const = default;
};

const StreamSchema& report_schema();
// Converts a report to a reading. Shortens long texts, and replaces bytes that are not UTF-8.
Rows report_row(const Report& report, std::int64_t time_us);
// Reads a report from the fields of a reading. Ignores fields with an unknown name or type.
Report report_from(const std::vector<std::pair<std::string, SqlValue>>& fields);

}  // namespace dunlin::fleet
