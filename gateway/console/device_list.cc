#include "gateway/console/device_list.h"

#include <algorithm>

#include "common/api/auth/limited_clients.h"
#include "common/api/request_body.h"
#include "common/api/status/node_state.h"
#include "common/api/status/replaced_nodes.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/micro_devices.h"
#include "common/query/output/format_table.h"

namespace dunlin::gateway {

namespace {

using api::class_of;
using api::name_of;
using replication::NodeStatus;

SqlValue capability_after(const NodeStatus& node, std::string_view prefix) {
  const std::optional<std::string> rest = api::capability_after(node, prefix);
  return rest ? SqlValue(*rest) : SqlValue();
}

SqlValue sql_count(std::uint64_t count) {
  return static_cast<std::int64_t>(std::min<std::uint64_t>(count, INT64_MAX));
}

SqlValue is_managed(const NodeStatus& node) {
  if (node.speaks == nullptr) return {};
  const std::vector<std::string>& all = node.speaks->capabilities;
  return sql_count(std::ranges::count(all, std::string(fleet::kManagedCapability)) > 0 ? 1U : 0U);
}

}  // namespace

http::Response list_devices(const feature::Context& context, const http::Request& request) {
  const Result<std::optional<NodeId>> only = api::node_parameter(request);
  if (!only.ok()) return http::problem(only.error());
  const node::NodeReport report = api::in_service(context.node().report(), context.log_path());
  SqlResult out{
      {"node", "name", "cell", "class", "role", "state", "managed", "version", "last_seen_us",
       "lag_entries", "lag_seconds", "log_bytes", "free_bytes", "link_bytes", "link_forecast_bytes",
       "link_budget_bytes", "staleness_seconds", "labels", "addresses"},
      {}};
  const series::DeviceScope scope = api::scope_of(request, context.log_path());
  Result<series::DeviceLabels> labels = series::DeviceLabels::beside(context.log_path());
  if (labels.ok() && scope.is_limited()) labels = labels->only(api::labels_of(request));
  for (const NodeStatus& node : report.nodes) {
    if (node.authority || node.node != only->value_or(node.node)) continue;
    if (!scope.has(node.node.to_string())) continue;
    const api::Lag lag = api::lag_of(node, report.now);
    const replication::LinkReport link = node.link.value_or(replication::LinkReport());
    const auto known = [](std::uint64_t bytes) {
      return bytes > 0 ? sql_count(bytes) : SqlValue();
    };
    out.rows.push_back(
        {node.node.to_string(), node.name, scope.is_limited() ? "" : node.cell,
         class_of(node).empty() || scope.is_limited() ? SqlValue() : SqlValue(class_of(node)),
         std::string(name_of(node.role)), std::string(name_of(node.state)), is_managed(node),
         is_micro(node) ? SqlValue(std::string(fleet::kMicroVersion))
                        : capability_after(node, "dunlin/"),
         std::int64_t{node.last_seen}, sql_count(lag.entries),
         std::int64_t{lag.age / std::chrono::seconds(1)},
         node.storage ? sql_count(node.storage->log_bytes) : SqlValue(),
         node.storage ? sql_count(node.storage->free_bytes) : SqlValue(), known(link.used_bytes),
         known(link.forecast_bytes), known(link.budget_bytes),
         std::int64_t{lag.staleness / std::chrono::seconds(1)},
         labels.ok() ? SqlValue(labels->list_of(node.node.to_string())) : SqlValue(),
         scope.is_limited() ? SqlValue() : capability_after(node, fleet::kAddressesCapability)});
  }
  return {.body = query::format_json(out) + "\n"};
}

}  // namespace dunlin::gateway
