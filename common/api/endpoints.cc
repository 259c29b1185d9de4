#include "common/api/endpoints.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/api/auth/limited_clients.h"
#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/api/status/fleet_status.h"
#include "common/api/status/input_list.h"
#include "common/api/status/node_state.h"
#include "common/api/status/quota_watch.h"
#include "common/api/status/replaced_nodes.h"
#include "common/api/tables/change_streams.h"
#include "common/api/tables/key_value_endpoints.h"
#include "common/core/log/internal_stream.h"
#include "common/query/output/format_table.h"
#include "common/storage/history/gap_names.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_file.h"
#include "common/tables/service/history.h"
#include "common/tables/service/table_endpoints.h"

namespace dunlin::api {

namespace {

using nlohmann::json;
using node::NodeReport;
using node::NodeView;
using replication::LogStatus;
using replication::NodeStatus;
using OneNode = std::optional<NodeId>;

std::string protocol_text(const NodeStatus::Protocol& speaks) {
  return std::to_string(replication::kProtocolVersion) + "." + std::to_string(speaks.minor);
}

http::Response answer(const json& body) {
  return {.body = body.dump() + "\n"};
}

json storage_of(const NodeStatus& node) {
  if (!node.storage) return nullptr;
  return {{"log_bytes", node.storage->log_bytes},
          {"free_bytes", node.storage->free_bytes},
          {"written_bytes", node.storage->written_bytes}};
}

json link_of(const NodeStatus& node) {
  if (!node.link) return {};
  const replication::LinkReport& link = *node.link;
  const auto known = [](std::uint64_t number) { return number > 0 ? json(number) : json(); };
  return {{"used_bytes", link.used_bytes},
          {"forecast_bytes", known(link.forecast_bytes)},
          {"budget_bytes", known(link.budget_bytes)},
          {"spare_bytes", link.budget_bytes > 0 ? json(link.spare_bytes) : json()},
          {"contact_seconds", known(link.contact_seconds)},
          {"summary_seconds", known(link.summary_seconds)},
          {"sleeps", link.sleeps},
          {"unmetered", link.free}};
}

http::Response nodes(NodeReport report, const OneNode& only, const std::string& log_path) {
  const series::Replacements replaced = replacements_of(log_path);
  json out = json::array();
  for (const NodeStatus& node : report.nodes) {
    if (node.node != only.value_or(node.node)) continue;
    const Lag lag = lag_of(node, report.now);
    json logs = json::array();
    for (const LogStatus& log : node.logs) {
      logs.push_back({{"epoch", epoch_text(log.log.epoch)},
                      {"track", log.log.track.value},
                      {"head", log.head},
                      {"proven", log.proven},
                      {"proven_hash", to_hex(log.proven_hash)},
                      {"complete", log.complete},
                      {"missing_entries", log.missing_entries},
                      {"released_entries", log.released_entries},
                      {"unacked_entries", log.unacked_entries},
                      {"lost_entries", log.lost_entries},
                      {"lost_readings", log.lost_readings},
                      {"forked", log.forked},
                      {"sealed", log.sealed}});
      for (const auto& [last, hash] : log.before_gaps)
        logs.back()["before_gaps"].push_back({{"proven", last}, {"proven_hash", to_hex(hash)}});
    }
    json streams = json::array();
    for (const auto& [name, silent] : node.inputs.silent) {
      if (!is_internal_stream(name))
        streams.push_back({{"name", name}, {"silent_seconds", silent}});
    }
    const std::string id = node.node.to_string();
    out.push_back(
        {{"node", id},
         {"name", replaced.name_of(id, node.name)},
         {"renamed", replaced.renamed.contains(id)},
         {"former_names", replaced.former_names(replaced.name_of(id, node.name))},
         {"replaced_by", replaced.present(id) == id ? json() : json(replaced.present(id))},
         {"cell", node.cell},
         {"class", class_of(node)},
         {"role", node.authority ? "authority" : name_of(node.role)},
         {"state", node.authority ? json() : json(name_of(node.state))},
         {"protocol", node.speaks ? json(protocol_text(*node.speaks)) : json()},
         {"capabilities", node.speaks ? json(node.speaks->capabilities) : json()},
         {"last_seen_us", node.last_seen},
         {"clock_synchronised", node.synchronised ? json(*node.synchronised) : json()},
         {"clock_skew_seconds", node.skew ? json(to_seconds(*node.skew)) : json()},
         {"certified_until_us", node.certified_until},
         {"storage", storage_of(node)},
         {"link", link_of(node)},
         {"cloned", node.cloned},
         {"revoked", node.revoked},
         {"turned_away", node.turned_away.has_value()},
         {"logs", std::move(logs)},
         {"readings_refused", node.inputs.refused},
         {"failing_inputs", node.inputs.failing},
         {"streams", std::move(streams)},
         {"lag_entries", lag.entries},
         {"lag_seconds", to_seconds(lag.age)},
         {"staleness_seconds", to_seconds(lag.staleness)}});
  }
  return answer({{"nodes", std::move(out)}});
}

http::Response lag(const NodeReport& report) {
  struct Cell {
    std::uint64_t nodes = 0;
    Lag worst;
  };
  std::map<std::string, Cell> cells;
  for (const NodeStatus& node : report.nodes) {
    if (!is_awaited(node, report)) continue;
    Cell& cell = cells[node.cell];
    cell.nodes += 1;
    include_in(cell.worst, node, lag_of(node, report.now));
  }
  json out = json::array();
  for (const auto& [name, cell] : cells) {
    out.push_back({{"cell", name},
                   {"nodes", cell.nodes},
                   {"lag_entries_max", cell.worst.entries},
                   {"lag_seconds_max", to_seconds(cell.worst.age)},
                   {"staleness_seconds_max", to_seconds(cell.worst.staleness)}});
  }
  return answer({{"cells", std::move(out)}});
}

// Lists what a gateway's history remembers as gone, by device, stream and reason. Losses come
// before retention, so that a long list keeps them.
Result<void> add_gone(const NodeReport& report, const std::string& log_path, json& out) {
  using storage::Gap;
  constexpr std::size_t kRowsMax = 1000;
  DUNLIN_ASSIGN(storage::Connection db, storage::open_for_reading(log_path));
  DUNLIN_ASSIGN(const bool has_history, storage::has_history(db));
  if (!has_history) return {};
  std::map<std::tuple<bool, std::string, NodeId, Gap::Reason, bool>, Gap> joined;
  const auto add = [&](const Gap& gap) -> Result<void> {
    if (gap.is_retention() && is_internal_stream(gap.series.stream)) return {};
    const auto [known, fresh] = joined.try_emplace(
        {gap.is_retention(), gap.series.stream, gap.series.node, gap.reason, gap.rolled_up}, gap);
    known->second.times.extend(gap.times);
    if (!fresh) known->second.readings += gap.readings;
    if (joined.size() <= kRowsMax) return {};
    joined.erase(std::prev(joined.end()));
    out["gone_truncated"] = true;
    return {};
  };
  DUNLIN_TRY(storage::History(db).for_each<Gap>(add, "SELECT record, id FROM history_gaps"));
  std::map<NodeId, std::string> names;
  for (const NodeStatus& node : report.nodes) names[node.node] = node.name;
  const auto known = [](UtcMicros time) {
    return time == kAllTimes.first || time == kAllTimes.last ? json() : json(time);
  };
  for (const auto& [key, gap] : joined) {
    out["gone"].push_back({{"node", gap.series.node.to_string()},
                           {"name", names[gap.series.node]},
                           {"stream", gap.series.stream},
                           {"first_us", known(gap.times.first)},
                           {"last_us", known(gap.times.last)},
                           {"reason", std::string(storage::name_of(gap.reason))},
                           {"readings", gap.readings},
                           {"rolled_up", gap.rolled_up}});
  }
  return {};
}

// Adds the readings that devices have dropped, with the same counts as the notes of queries.
void add_dropped(const node::MissingReadings& missing, json& out) {
  std::map<std::string, json> devices;
  for (const node::MissingReadings::Gap& gap : missing.gaps) {
    if (gap.readings == 0) continue;
    json& device = devices[gap.node];
    const std::uint64_t earlier = device.is_null() ? 0 : device.at("readings").get<std::uint64_t>();
    device = {{"node", gap.node}, {"name", gap.name}, {"readings", earlier + gap.readings}};
  }
  for (auto& [id, device] : devices) out["dropped"].push_back(std::move(device));
}

http::Response gaps(const NodeReport& report, const node::MissingReadings& missing,
                    const std::string& log_path) {
  json out = json::array(), reduced = json::array(), lost = json::array();
  for (const NodeStatus& node : report.nodes) {
    if (const std::uint64_t readings = reduced_readings_of(node); readings > 0)
      reduced.push_back(
          {{"node", node.node.to_string()}, {"name", node.name}, {"readings", readings}});
    std::uint64_t entries = 0;
    for (const LogStatus& log : node.logs) {
      entries += log.gone.count();
      for (const Interval& gap : log.missing.intervals()) {
        out.push_back({{"node", node.node.to_string()},
                       {"name", node.name},
                       {"epoch", epoch_text(log.log.epoch)},
                       {"track", log.log.track.value},
                       {"first", gap.first},
                       {"last", gap.last},
                       {"age_seconds", to_seconds(lag_of(log, report.now))}});
      }
    }
    if (entries > 0)
      lost.push_back({{"node", node.node.to_string()}, {"name", node.name}, {"entries", entries}});
  }
  json all{{"gaps", std::move(out)}, {"reduced", std::move(reduced)}};
  if (!lost.empty()) all["lost"] = std::move(lost);
  add_dropped(missing, all);
  const Result<void> added = add_gone(report, log_path, all);
  if (!added.ok()) all["gone_error"] = added.error().context;
  return answer(all);
}

http::Response ready(NodeView& node) {
  const node::BrokerState broker = node.broker();
  const bool writable = node.disk_state().writable;
  if (broker.missing())
    return http::problem(503, "broker_not_connected", "Not ready",
                         "the broker is not connected: " + broker.reason);
  if (writable) return answer({{"ready", true}});
  return http::problem(503, "store_not_writable", "Not ready",
                       "the last write to the store failed");
}

http::Response mark_free(const feature::Context& context, const http::Request& request) {
  if (!context.set_link_unmetered)
    return http::problem(
        {Errc::not_found, "only an agent has a link that can be marked as unmetered"});
  Body body(request);
  const Duration length = body.seconds("seconds", -1, 366 * 24 * 3600);
  if (const Result<void> checked = body.check(); !checked.ok())
    return http::problem(checked.error());
  context.set_link_unmetered(std::chrono::ceil<std::chrono::seconds>(length));
  return {.status = 204};
}

http::Response check_delivery(const feature::Context& context, const http::Request&) {
  const Result<LogDatabase::Delivery> delivery = context.database().check_delivery();
  if (!delivery.ok()) return http::problem(delivery.error());
  if (delivery->peers)
    return answer({{"peers", context.tables()->is_catching_up() ? 0 : *delivery->peers}});
  return answer({{"archived", delivery->archived}});
}

http::Response list_writes(const feature::Context& context, const http::Request& request) {
  const auto table = request.parameter("table"), key = request.parameter("key");
  if (!table || !key)
    return http::problem(
        {Errc::invalid_argument, "name a row: /v1/changes/row?table=NAME&key=KEY"});
  if (context.tables() == nullptr) return Queries::no_tables();
  const Result<SqlResult> writes =
      tables::row_history(context.config().database.data_dir, *table, *key);
  if (!writes.ok()) return http::problem(writes.error());
  return {.body = query::format_json(*writes) + "\n"};
}

}  // namespace

std::vector<feature::Route> node_routes(const feature::Context& context, HttpApi& api) {
  using enum feature::Permission;
  using http::Request;
  NodeView& node = context.node();
  const std::string& log_path = context.log_path();
  SharedTables* const tables = context.tables();
  Queries& queries = api.queries();
  // Makes the handler for an endpoint that reports on all nodes, or on the one node that the URL
  // parameter `node` names.
  const auto about_nodes = [&node](NodeReport (NodeView::*report)(), const auto& make) {
    return [&node, report, make](const Request& request) {
      const Result<OneNode> only = node_parameter(request);
      return only.ok() ? make((node.*report)(), *only, request) : http::problem(only.error());
    };
  };
  const auto status = [&](NodeReport report, const OneNode& only, const Request& request) {
    api.quotas().add_to(report);
    const FleetStatus fleet(in_service(std::move(report), log_path), only, context.status(),
                            scope_of(request, log_path));
    return http::Response{.body = fleet.to_json() + "\n"};
  };
  const auto list_nodes = [&](NodeReport report, const OneNode& only, const Request&) {
    return nodes(std::move(report), only, log_path);
  };
  const auto holders = [tables](const Request& request) {
    return tables == nullptr ? Queries::no_tables() : tables::answer_holders(*tables, request);
  };
  // Only the statement tells whether the request writes, so this handler asks the guard itself.
  const auto sql = [&, tables](const Request& request) {
    return queries.sql(request, api.guard(), tables);
  };
  const auto changes = std::make_shared<ChangeStreams>(tables);
  std::vector<feature::Route> routes{
      {"GET", "/healthz", anybody, [](const Request&) { return answer({{"alive", true}}); }},
      {"GET", "/readyz", read, [&](const Request&) { return ready(node); }},
      {"GET", "/v1/status", read_own, about_nodes(&NodeView::gaps_report, status), {"node"}},
      {"GET", "/v1/nodes", read, about_nodes(&NodeView::report, list_nodes), {"node"}},
      {"GET",
       "/v1/inputs",
       read,
       std::bind_front(list_inputs, std::cref(context), std::ref(queries)),
       {"node"}},
      {"GET", "/v1/lag", read,
       [&](const Request&) { return lag(in_service(node.report(), log_path)); }},
      {"GET", "/v1/gaps", read,
       [&](const Request&) {
         return gaps(in_service(node.report(), log_path), *queries.missing_readings(), log_path);
       }},
      {"POST", "/v1/link/unmetered", write, std::bind_front(mark_free, std::cref(context))},
      {"POST",
       "/v1/sql",
       read_own,
       sql,
       {"format", "completeness", "original", "reason", "dry_run", "limit", "write", "saved",
        "transaction", "confirm"}},
      {"POST", "/v1/export", read_own, std::bind_front(&Queries::export_page, &queries)},
      {"GET", "/v1/fields", read_own, std::bind_front(&Queries::fields, &queries), {"node"}},
      {"GET",
       "/v1/completeness",
       read_own,
       std::bind_front(&Queries::completeness, &queries),
       {"stream", "device", "from", "to", "snapshot"}},
      {"GET", "/v1/completeness/snapshot", read_own,
       std::bind_front(&Queries::completeness_snapshot, &queries)},
      {"GET", "/v1/holders", read, holders, {"epoch", "track", "entry"}},
      {"POST", "/v1/holders", write, std::bind_front(check_delivery, std::cref(context))},
      {"GET",
       "/v1/changes",
       read,
       std::bind_front(&ChangeStreams::open, changes),
       {"table", "after"}},
      {"GET",
       "/v1/changes/row",
       write,
       std::bind_front(list_writes, std::cref(context)),
       {"table", "key"}}};
  add_key_values(routes, queries, tables);
  return routes;
}

}  // namespace dunlin::api
