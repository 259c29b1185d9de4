#include "common/api/endpoints.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/api/auth/limited_clients.h"
#include "gateway/console/feature.h"
#include "gateway/console/device_list.h"
#include "gateway/manage/fetch_endpoints.h"
#include "gateway/manage/plan_endpoints.h"
#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/api/status/node_state.h"
#include "common/api/status/replaced_nodes.h"
#include "common/api/tables/change_streams.h"
#include "common/api/tables/key_value_endpoints.h"
#include "gateway/corrections/endpoints.h"
#include "common/core/log/internal_stream.h"
#include "common/query/aggregate.h"
#include "common/query/views.h"
#include "gateway/rules/formula.h"
#include "common/storage/gap_names.h"
#include "common/storage/history.h"
#include "common/storage/log_file.h"
#include "common/storage/quarantine.h"
#include "common/tables/service/table_endpoints.h"

namespace dunlin::api {

namespace {

using nlohmann::json;
using node::NodeReport;
using node::NodeView;
using replication::LogStatus;
using replication::NodeStatus;
using OneNode = std::optional<NodeId>;

http::Response list_aggregates(const http::Request&) {
  json rows = json::array();
  for (const query::AggregateType& type : query::aggregate_types())
    rows.push_back(
        json::array({type.usage(), type.title, query::Aggregate{&type}.holds() ? 1 : 0}));
  const json table{{"columns", {"name", "title", "holds"}}, {"rows", rows}, {"truncated", false}};
  return {.body = table.dump() + "\n"};
}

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

http::Response gaps(const NodeReport& report, const std::string& log_path) {
  json out = json::array(), reduced = json::array();
  for (const NodeStatus& node : report.nodes) {
    if (const std::uint64_t readings = reduced_readings_of(node); readings > 0)
      reduced.push_back(
          {{"node", node.node.to_string()}, {"name", node.name}, {"readings", readings}});
    for (const LogStatus& log : node.logs) {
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
  }
  json all{{"gaps", std::move(out)}, {"reduced", std::move(reduced)}};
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

// Releases or discards a quarantined segment, one that the node has refused and set aside. The
// request names the segment by its hash, because row ids may be reused for other segments.
Result<void> settle(const std::string& database, const http::Request& request) {
  const std::string action = request.parameter("action").value_or("");
  if (action != "release" && action != "discard")
    return {Errc::invalid_argument, "action is release or discard"};
  DUNLIN_ASSIGN(const Bytes hash, from_hex(request.parameter("hash").value_or("")));
  DUNLIN_ASSIGN(auto db, storage::Connection::open(database, SQLITE_OPEN_READWRITE));
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db));
  DUNLIN_ASSIGN(
      const std::int64_t id,
      db.query_integer("SELECT max(id) FROM quarantine WHERE hash = x'" + to_hex(hash) + "'"));
  storage::Quarantine quarantine(db);
  DUNLIN_ASSIGN(const bool found,
                action == "release" ? quarantine.release(id) : quarantine.discard(id));
  if (found) return transaction.commit();
  return {Errc::not_found, "this segment is not in the quarantine"};
}

http::Response translate(const std::shared_ptr<Queries>& queries, const http::Request& request) {
  Body body(request);
  const auto formula = body.get<std::string>("formula"),
             zone = body.get<std::string>("timezone", "");
  if (const Result<void> valid = body.check(); !valid.ok()) return http::problem(valid.error());
  const auto work = [formula, zone](query::Reader& reader, http::Deferred& out, const auto&) {
    using nlohmann::json;
    const Result<rules::Translation> made = rules::translate_formula(reader, formula, zone);
    if (!made.ok()) return out.fail(http::problem(made.error()));
    const json answer = made->condition.empty() ? json{{"sql", made->sql}, {"view", made->view}}
                                                : json{{"condition", made->condition}};
    out.begin({});
    out.end(answer.dump(-1, ' ', false, json::error_handler_t::replace) + "\n");
  };
  return queries->submit(QueryPool::Kind::other, work);
}

constexpr const char* kOverview = R"text(This is a node of Dunlin.
Open this address in a browser to see its console. Programs use these endpoints:

GET  /v1/status   how the fleet is doing, and what needs attention
GET  /v1/nodes    every known node with its logs
GET  /v1/lag      how far each cell is behind
GET  /v1/gaps     entries that are missing here
GET  /v1/fields   the streams with their fields and units
GET  /v1/readings readings as they arrive, such as /v1/readings?stream=air
GET  /v1/series   averages over time, such as /v1/series?stream=air&bucket=1h
POST /v1/sql      the rows of a query, such as {"sql": "SELECT * FROM air('latest')"}
GET  /query       the answer to InfluxQL, such as /query?db=home&q=SHOW+MEASUREMENTS
GET  /v1/kv/      the keys whose values the fleet shares, such as /v1/kv/config/interval
GET  /v1/changes  the changes of a replicated table, such as /v1/changes?table=stock
GET  /metrics     metrics for Prometheus
GET  /healthz     whether the program answers
GET  /readyz      whether it can store and replicate
)text";

}  // namespace

std::vector<feature::Route> node_routes(const feature::Context& context, Guard& guard,
                                        EventStream& events,
                                        const std::shared_ptr<Queries>& queries) {
  using feature::Permission;
  using http::Request;
  NodeView& node = context.node();
  const std::string& log_path = context.log_path();
  SharedTables* const tables = context.tables();
  std::vector<feature::Route> routes;
  const auto get = [&](const char* path, http::Handler handler) {
    routes.push_back({"GET", path, Permission::read, std::move(handler)});
  };
  const auto get_own = [&](const char* path, http::Handler handler) {
    routes.push_back({"GET", path, Permission::read_own, std::move(handler)});
  };
  // Makes the handler for an endpoint that reports on all nodes, or on the one node that the URL
  // parameter `node` names.
  const auto about_nodes = [&node](const auto& make) {
    return [&node, make](const Request& request) {
      const std::optional<std::string> only = request.parameter("node");
      if (!only) return make(node.report(), OneNode(), request);
      const Result<NodeId> id = NodeId::from_string(*only);
      return id.ok() ? make(node.report(), *id, request) : http::problem(id.error());
    };
  };
  add_console(routes, kOverview);
  get_own("/v1/status",
          about_nodes([&events](NodeReport report, const OneNode& only, const Request& request) {
            const FleetStatus status =
                events.status_of(std::move(report), only, labels_of(request));
            return http::Response{.body = status.to_json() + "\n"};
          }));
  get_own("/v1/stream",
          [&events](const Request& request) { return events.open(labels_of(request)); });
  get("/v1/nodes", about_nodes([&log_path](NodeReport report, const OneNode& only, const Request&) {
        return nodes(std::move(report), only, log_path);
      }));
  add_device_list(routes, context, queries);
  get("/v1/lag",
      [&node, &log_path](const Request&) { return lag(in_service(node.report(), log_path)); });
  get("/v1/gaps", [&node, &log_path](const Request&) {
    return gaps(in_service(node.report(), log_path), log_path);
  });
  // Only the statement tells whether the request writes, so this handler asks the guard itself.
  routes.push_back({"POST", "/v1/sql", Permission::read_own,
                    [queries, &guard, tables, &node](const Request& request) {
                      return queries->sql(request, guard, tables, &node);
                    }});
  get_own("/v1/series", std::bind_front(&Queries::series, queries));
  routes.push_back({"POST", "/v1/export", Permission::read_own,
                    std::bind_front(&Queries::export_page, queries)});
  get_own("/v1/completeness", std::bind_front(&Queries::completeness, queries));
  get_own("/v1/completeness/snapshot", std::bind_front(&Queries::completeness_snapshot, queries));
  get_own("/v1/aggregates", list_aggregates);
  get_own("/v1/fields", std::bind_front(&Queries::fields, queries));
  get_own("/v1/metadata", std::bind_front(&Queries::metadata, queries));
  get("/v1/views", [queries](const Request&) { return queries->answer(query::list_views); });
  routes.push_back({"POST", "/v1/formula", Permission::read, std::bind_front(translate, queries)});
  routes.push_back(
      {"POST", "/v1/quarantine", Permission::write, [queries, &log_path](const Request& request) {
         return queries->write([&] {
           const Result<void> done = settle(log_path, request);
           return done.ok() ? http::Response{.status = 204} : http::problem(done.error());
         });
       }});
  get("/v1/holders", [tables](const Request& request) {
    return tables == nullptr ? Queries::no_tables() : tables::answer_holders(*tables, request);
  });
  add_key_values(routes, queries, tables);
  add_correction_endpoints(routes, queries, tables, node);
  if (tables != nullptr) add_plan_endpoints(routes, context, guard, queries);
  add_link_endpoints(routes, context, queries);
  get("/v1/changes",
      std::bind_front(&ChangeStreams::open, std::make_shared<ChangeStreams>(tables)));
  get("/readyz", [&node](const Request&) { return ready(node); });
  routes.push_back({"GET", "/healthz", Permission::anybody, [](const Request&) {
                      return answer({{"alive", true}});
                    }});
  return routes;
}

}  // namespace dunlin::api
