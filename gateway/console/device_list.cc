#include "gateway/console/device_list.h"

#include <algorithm>

#include "common/api/auth/limited_clients.h"
#include "common/api/status/node_state.h"
#include "common/api/status/replaced_nodes.h"
#include "common/core/replication/origin/origin_options.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/input_states.h"
#include "common/fleet/micro_devices.h"
#include "common/fleet/report.h"
#include "common/query/output/format_table.h"

namespace dunlin::api {

namespace {

using replication::NodeStatus;

// Returns the rest of the node's capability that begins with `prefix`, or NULL.
SqlValue capability_after(const NodeStatus& node, std::string_view prefix) {
  if (node.speaks == nullptr) return {};
  for (const std::string& capability : node.speaks->capabilities) {
    if (capability.starts_with(prefix)) return capability.substr(prefix.size());
  }
  return {};
}

SqlValue sql_count(std::uint64_t count) {
  return static_cast<std::int64_t>(std::min<std::uint64_t>(count, INT64_MAX));
}

SqlValue is_managed(const NodeStatus& node) {
  if (node.speaks == nullptr) return {};
  const std::vector<std::string>& all = node.speaks->capabilities;
  return sql_count(std::ranges::count(all, std::string(fleet::kManagedCapability)) > 0 ? 1U : 0U);
}

// Reads the URL parameter `node`. Returns nothing if it is absent.
Result<std::optional<NodeId>> node_parameter(const http::Request& request) {
  const std::optional<std::string> text = request.parameter("node");
  if (!text) return std::optional<NodeId>();
  DUNLIN_ASSIGN(const NodeId id, NodeId::from_string(*text));
  return std::optional(id);
}

http::Response list_devices(const feature::Context& context, const http::Request& request) {
  const Result<std::optional<NodeId>> only = node_parameter(request);
  if (!only.ok()) return http::problem(only.error());
  const node::NodeReport report = in_service(context.node().report(), context.log_path());
  SqlResult out{
      {"node", "name", "cell", "class", "role", "state", "managed", "version", "last_seen_us",
       "lag_entries", "lag_seconds", "log_bytes", "free_bytes", "link_bytes", "link_forecast_bytes",
       "link_budget_bytes", "staleness_seconds", "labels"},
      {}};
  const series::DeviceScope scope = scope_of(request, context.log_path());
  Result<series::DeviceLabels> labels = series::DeviceLabels::beside(context.log_path());
  if (labels.ok() && scope.is_limited()) labels = labels->only(labels_of(request));
  // Only a gateway is sure to have the rows.
  const bool has_labels = labels.ok() && context.config().database.role == Role::gateway;
  for (const NodeStatus& node : report.nodes) {
    if (node.authority || node.node != only->value_or(node.node)) continue;
    if (!scope.has(node.node.to_string())) continue;
    const Lag lag = lag_of(node, report.now);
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
         has_labels ? SqlValue(labels->list_of(node.node.to_string())) : SqlValue()});
  }
  return {.body = query::format_json(out) + "\n"};
}

// `time` is when the node described its inputs; 0 if unknown.
SqlResult input_rows(const fleet::InputStates& inputs, UtcMicros time) {
  SqlResult out{{"input", "type", "state", "error", "error_us", "reported_us", "stream"}, {}};
  const bool dated = time >= kEarliestPlausibleUtc;
  for (const fleet::InputState& input : inputs) {
    const bool erred = !input.error.empty();
    out.rows.push_back(
        {input.id, input.type, input.state, erred ? SqlValue(input.error) : SqlValue(),
         erred && dated ? SqlValue(std::int64_t{time - input.error_age.count()}) : SqlValue(),
         dated ? SqlValue(std::int64_t{time}) : SqlValue(),
         input.awaited_stream.empty() ? SqlValue() : SqlValue(input.awaited_stream)});
  }
  return out;
}

// Returns the rows from the newest report of the node's present epoch, or else from its Hello.
Result<SqlResult> reported_inputs(query::Reader& reader, const NodeStatus& node) {
  for (const replication::LogStatus& log : node.logs) {
    if (log.sealed || log.log.track != replication::track_of(fleet::kReports)) continue;
    const SqlValues values{node.node.to_string(), epoch_text(log.log.epoch)};
    const Result<SqlResult> found = reader.query(
        "SELECT time, data FROM \"stream_@reports\" WHERE node = ?1 AND epoch = ?2"
        " AND kind = 'inputs' ORDER BY seq DESC, row DESC LIMIT 1",
        values);
    // The gateway may know of the log before it has the definition of the stream.
    if (!found.ok() && found.error().code != Errc::invalid_argument) return found.error();
    if (!found.ok() || found->rows.empty()) continue;
    const auto* const time = std::get_if<std::int64_t>(&found->rows[0][0]);
    const auto* const text = std::get_if<std::string>(&found->rows[0][1]);
    return input_rows(fleet::inputs_from(text == nullptr ? "" : *text),
                      time == nullptr ? 0 : *time);
  }
  if (node.speaks != nullptr) {
    for (const std::string& capability : node.speaks->capabilities) {
      if (const auto inputs = fleet::inputs_announced(capability)) return input_rows(*inputs, 0);
    }
  }
  if (is_micro(node)) return {Errc::not_found, fleet::micro_lacks("inputs")};
  return {Errc::not_found, "the node has not described its inputs"};
}

http::Response list_inputs(const feature::Context& context, Queries& queries,
                           const http::Request& request) {
  const Result<std::optional<NodeId>> only = node_parameter(request);
  if (!only.ok()) return http::problem(only.error());
  const node::NodeReport report = context.node().report();
  const NodeId id = only->value_or(report.self);
  if (id == report.self && context.inputs) {
    const SqlResult own = input_rows(fleet::inputs_from(context.inputs()), report.now.utc);
    return {.body = query::format_json(own) + "\n"};
  }
  const auto found = std::ranges::find(report.nodes, id, &NodeStatus::node);
  if (found == report.nodes.end()) return http::problem({Errc::not_found, "no node has this id"});
  return queries.answer(
      [status = *found](query::Reader& reader) { return reported_inputs(reader, status); });
}

}  // namespace

void add_device_list(std::vector<feature::Route>& routes, const feature::Context& context,
                     const std::shared_ptr<Queries>& queries) {
  routes.push_back(
      {"GET", "/v1/devices", feature::Permission::read_own,
       [&context](const http::Request& request) { return list_devices(context, request); }});
  routes.push_back({"GET", "/v1/inputs", feature::Permission::read,
                    [&context, queries](const http::Request& request) {
                      return list_inputs(context, *queries, request);
                    }});
}

}  // namespace dunlin::api
