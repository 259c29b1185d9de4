#include "common/api/status/replaced_nodes.h"

#include <set>

#include "common/api/status/node_state.h"
#include "common/api/status/problems.h"
#include "common/base/telemetry/log.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/silent_sensors.h"
#include "common/query/query.h"
#include "common/series/metadata.h"

namespace dunlin::api {

namespace {

// Takes the retired sensors out of a notice's data. Returns nothing if it has other data, or none.
std::optional<fleet::SilentSensors> without_retired(std::string_view data,
                                                    const series::Metadata& metadata,
                                                    const std::string& device) {
  std::optional<fleet::SilentSensors> silent = fleet::SilentSensors::decode(data);
  if (!silent) return silent;
  silent->count -= std::erase_if(silent->named, [&](const fleet::SilentSensors::Series& each) {
    return metadata.sensor(each.stream, device, each.tags).retired;
  });
  return silent;
}

// Returns whether all sensors that a device has had in a stream are retired.
bool is_retired_stream(const std::string& database, const series::Metadata& metadata,
                       const replication::NodeStatus& node, const std::string& stream) {
  const auto is_retired = [&](const Tags& tags) {
    return metadata.sensor(stream, node.name, tags).retired;
  };
  if (std::ranges::none_of(metadata.rows_of(stream, ""),
                           [&](const auto* row) { return is_retired(row->first.tags); }))
    return false;
  Result<query::Reader> reader = query::Reader::open(database);
  if (!reader.ok()) return false;
  const SqlValues values{stream, node.node.to_string()};
  const Result<query::Table> found =
      reader->query("SELECT DISTINCT tags FROM latest(?) WHERE node = ?", values);
  return found.ok() && std::ranges::all_of(found->rows, [&](const SqlValues& row) {
           const auto* const text = std::get_if<std::string>(&row[0]);
           const Result<Tags> tags = tags_from_json(text != nullptr ? *text : "{}");
           return tags.ok() && is_retired(*tags);
         });
}

void drop_retired_silences(node::NodeReport& report, const std::string& database) {
  std::optional<series::Metadata> read;  // most reports have no silence, and do not need it
  const auto metadata = [&]() -> const series::Metadata& {
    if (read) return *read;
    Result<series::Metadata> fresh = series::Metadata::beside(database);
    read = fresh.ok() ? *std::move(fresh) : series::Metadata();
    return *read;
  };
  for (replication::NodeStatus& node : report.nodes) {
    for (auto each = node.inputs.problems.begin(); each != node.inputs.problems.end();) {
      const auto left = each->code == fleet::kSensorSilent
                            ? without_retired(each->cause, metadata(), node.name)
                            : std::nullopt;
      if (left) each->cause = left->encode();
      each = left && left->count == 0 ? node.inputs.problems.erase(each) : std::next(each);
    }
    for (auto each = report.problems.begin();
         node.node == report.self && each != report.problems.end();) {
      const auto left = each->code == fleet::kSensorSilent
                            ? without_retired(each->data, metadata(), node.name)
                            : std::nullopt;
      if (left) {
        each->cause = left->notice().cause;
        each->data = left->encode();
      }
      each = left && left->count == 0 ? report.problems.erase(each) : std::next(each);
    }
    std::erase_if(node.inputs.silent, [&](const auto& each) {
      return each.second > kSilentSecondsMax &&
             is_retired_stream(database, metadata(), node, each.first);
    });
  }
}

}  // namespace

series::Replacements replacements_of(const std::string& database) {
  static RateLimit warnings;
  Result<series::Replacements> read = series::Replacements::beside(database);
  if (read.ok()) return *std::move(read);
  if (warnings.pass("", steady_now()))
    telemetry::warn("replacements_not_read", {{"error", read.error().message()}});
  return {};
}

node::NodeReport in_service(node::NodeReport report, const std::string& database) {
  const series::Replacements replaced = replacements_of(database);
  std::erase_if(report.nodes, [&](const replication::NodeStatus& node) {
    return !is_in_touch(node) && replaced.successors.contains(node.node.to_string());
  });
  std::set<std::string> successors;
  for (const auto& [board, successor] : replaced.successors) successors.insert(successor);
  for (replication::NodeStatus& node : report.nodes) {
    if (replaced.names.empty() && replaced.successors.empty()) break;
    node.name = replaced.name_of(node.node.to_string(), node.name);
    // A copy does not know that it has taken its original's place.
    if (successors.contains(node.node.to_string()))
      std::erase_if(node.inputs.problems,
                    [](const auto& each) { return each.code == "device_copied"; });
  }
  drop_retired_silences(report, database);
  return report;
}

}  // namespace dunlin::api
