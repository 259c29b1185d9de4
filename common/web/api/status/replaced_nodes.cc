#include "common/web/api/status/replaced_nodes.h"

#include <set>

#include "common/base/telemetry/log.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/wall_clock.h"
#include "common/web/api/status/node_state.h"

namespace dunlin::api {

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
  if (replaced.successors.empty()) return report;
  std::erase_if(report.nodes, [&](const replication::NodeStatus& node) {
    return !is_in_touch(node) && replaced.successors.contains(node.node.to_string());
  });
  std::set<std::string> successors;
  for (const auto& [board, successor] : replaced.successors) successors.insert(successor);
  for (replication::NodeStatus& node : report.nodes) {
    node.name = replaced.name_of(node.node.to_string(), node.name);
    // A copy does not know that it has taken its original's place.
    if (successors.contains(node.node.to_string()))
      std::erase_if(node.inputs.problems,
                    [](const auto& each) { return each.code == "device_copied"; });
  }
  return report;
}

}  // namespace dunlin::api
