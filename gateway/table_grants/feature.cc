// Gives the shared tables of a fleet with customers only to the devices that the owner has named
// (docs/internals/tables.md, "Grants"), and lists the devices that lack the tables.
#include "gateway/feature.h"

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <nlohmann/json.hpp>
#include <thread>

#include "common/api/auth/guard.h"
#include "common/api/request_body.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/fleet_tables.h"
#include "common/fleet/micro_devices.h"
#include "common/fleet/tables_setting.h"
#include "common/inputs/settings/settings_check.h"
#include "gateway/manage/controller.h"
#include "gateway/manage/plan_endpoints.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;
using replication::TableGrants;

// The keys of fleet::kTableGrantsScope, besides the ids of devices.
constexpr char kCustomersKey[] = "customers", kWholeFleetKey[] = "fleet";

constexpr char kWhatTablesReveal[] =
    "whoever controls a device with the tables can read all shared tables and keys, the "
    "corrections of all customers with their reasons and authors, the names of renamed and "
    "replaced devices, and the names, streams and fields of all nodes that write tables";

Result<TableGrants> read_grants(const Context& context) {
  DUNLIN_ASSIGN(const fleet::Plan plan,
                fleet::read_plan(context.config().database.data_dir, kLatestUtc));
  TableGrants grants;
  for (auto [row, end] = plan.settings.equal_range(fleet::kTableGrantsScope); row != end; ++row) {
    const fleet::Plan::Setting& setting = row->second;
    if (!setting.value) continue;
    if (setting.key == kCustomersKey) grants.has_customers = true;
    if (setting.key == kWholeFleetKey) grants.to_all = true;
    if (const auto device = NodeId::from_string(setting.key); device.ok())
      grants.devices.insert(*device);
  }
  return grants;
}

// Tells the node the grants, and records for all gateways that the fleet has customers.
class GrantKeeper {
 public:
  explicit GrantKeeper(Context& context) : context_(context) {
    (void)context.find<Controller>()->read_view(
        [this](const FleetView& view) { manages_ = view.manages; });
    refresh();
    thread_ = std::jthread([this](const std::stop_token& stop) {
      std::mutex idle;
      std::unique_lock lock(idle);
      while (!wake_.wait_for(lock, stop, kLookEvery, [&] { return stop.stop_requested(); }))
        record_customers(refresh());
    });
  }

  // Never blocks.
  void note_change() { changed_ = true; }

  // Returns whether the fleet has customers that the tables do not know of.
  bool refresh() {
    const std::lock_guard lock(mutex_);
    if (changed_.exchange(false)) {
      Result<TableGrants> read = read_grants(context_);
      if (read.ok()) {
        stored_ = *std::move(read);
      } else {
        changed_ = true;
      }
    }
    if (!stored_) return false;
    const Result<bool> here = api_of(context_).guard().has_customers();
    node::NodeView& node = context_.node();
    const bool known = stored_->has_customers || here.value_or(false);
    if (std::exchange(announced_, known) != known) {
      const std::string capability(replication::kHasCustomers);
      node.announce(capability, known ? capability : "");
    }
    TableGrants grants = *stored_;
    grants.has_customers = known || !here.ok();  // a damaged file of tokens may have customers
    if (grants != told_) {
      node.grant_tables(grants);
      told_ = std::move(grants);
    }
    return !stored_->has_customers && (here.value_or(false) || node.hears_of_customers());
  }

 private:
  static constexpr Duration kLookEvery = std::chrono::seconds(1);

  // The record stays after the last customer, because their corrections stay in the tables.
  void record_customers(bool unrecorded) {
    if (!unrecorded || !manages_ || !context_.config().database.group.key.empty()) return;
    const fleet::PlanWriter plan{*context_.tables(), "dunlin", utc_now()};
    const Result<void> saved = plan.set({fleet::kTableGrantsScope}, {{kCustomersKey, "true"}});
    if (saved.ok()) note_change();
    if (!saved.ok() && warnings_.pass("customers", steady_now()))
      telemetry::warn("customers_not_recorded", {{"error", saved.error().message()}});
  }

  Context& context_;
  bool manages_ = false;
  std::atomic<bool> changed_ = true;
  std::mutex mutex_;  // guards the next two lines
  std::optional<TableGrants> stored_, told_;
  bool announced_ = false;
  RateLimit warnings_;
  std::condition_variable_any wake_;
  std::jthread thread_;
};

Result<json> change_grants(const Context& context, GrantKeeper& keeper,
                           const fleet::PlanWriter& plan, const http::Request& request) {
  api::Body body(request);
  std::set<std::string> keys = body.get<std::set<std::string>>("nodes", std::set<std::string>());
  const bool whole_fleet = body.get<bool>("fleet", false), granted = body.get<bool>("granted");
  const bool confirmed = body.get<bool>("confirm", false);
  body.require(whole_fleet == keys.empty(), "name either devices or the fleet");
  DUNLIN_TRY(body.check());
  std::set<std::string> agents;
  for (const replication::NodeStatus& each : context.node().gaps_report().nodes) {
    if (each.role == Role::agent) agents.insert(each.node.to_string());
  }
  for (const std::string& id : keys) {
    if (!agents.contains(id)) return {Errc::not_found, "no device has the id " + foreign_text(id)};
  }
  DUNLIN_ASSIGN(const TableGrants before, read_grants(context));
  if (!granted && !whole_fleet && before.to_all)
    return {Errc::invalid_argument,
            "the whole fleet has a grant; end that one first, and then name the devices that "
            "keep the tables"};
  if (granted && !confirmed)
    return Error{Errc::invalid_argument, kWhatTablesReveal, inputs::kNeedsConfirmation};
  if (whole_fleet) keys = {kWholeFleetKey};
  fleet::PlanWriter::Changes changes;
  for (const std::string& key : keys)
    changes[key] = granted ? std::optional<std::string>("true") : std::nullopt;
  DUNLIN_TRY(plan.set({fleet::kTableGrantsScope}, changes));
  keeper.note_change();
  keeper.refresh();
  return json::object();
}

Result<SqlResult> list_grants(const Context& context) {
  DUNLIN_ASSIGN(const TableGrants grants, read_grants(context));
  DUNLIN_ASSIGN(const auto names, series::Replacements::beside(context.log_path()));
  const std::set<NodeId> refused = context.node().refused_tables();
  SqlResult out{{"device", "state", "node"}, {}};
  if (grants.to_all) out.rows.push_back({"(all)", "granted", {}});
  for (const replication::NodeStatus& each : context.node().gaps_report().nodes) {
    const bool granted = grants.devices.contains(each.node);
    const std::string id = each.node.to_string();
    if (!each.revoked && (granted || refused.contains(each.node)))
      out.rows.push_back({names.name_of(id, each.name), granted ? "granted" : "refused", id});
  }
  std::ranges::sort(out.rows);
  return out;
}

// Returns why an agent that does not announce the tables has none.
std::string cause_of_no_tables(const FleetView& view, const fleet::Device& device) {
  if (is_micro(device)) return "microcontroller";
  if (!device.version.empty() && !device.managed) return "unmanaged";
  if (!fleet::knows_tables_setting(device)) return "outdated";
  const fleet::DesiredState desired = view.plan.desired_for(device, utc_now());
  const auto setting = desired.settings.find(fleet::kTablesSetting);
  if (setting == desired.settings.end()) return "off";
  if (setting->second != "true") return "turned_off";
  const fleet::Device::Heard* const heard = device.heard("settings");
  const bool refuses = heard != nullptr && heard->report.number == desired.settings_time &&
                       (heard->report.state == "refused" || heard->report.state == "reverted");
  return refuses ? "refused" : "waiting";
}

// Leaves out the agents that this gateway has not heard since its start, because it cannot tell.
Result<SqlResult> list_lacking(const Context& context, Controller& controller) {
  const std::set<NodeId> ungranted = context.node().refused_tables();
  const node::NodeReport report = context.node().gaps_report();
  SqlResult out{{"node", "cause"}, {}};
  DUNLIN_TRY(controller.read_devices([&](const FleetView& view) {
    for (const replication::NodeStatus& each : report.nodes) {
      const auto device = view.devices.find(each.node);
      if (device == view.devices.end() || device->second.replaced || each.speaks == nullptr)
        continue;
      if (std::ranges::count(each.speaks->capabilities, replication::kKeepsTables) == 0)
        out.rows.push_back({each.node.to_string(), cause_of_no_tables(view, device->second)});
      else if (ungranted.contains(each.node))
        out.rows.push_back({each.node.to_string(), "not_granted"});
    }
  }));
  return out;
}

Problem lack_of_grant(const NodeId& device) {
  Problem problem = make_problem("tables_not_granted",
                                 "The device wants the shared tables, but gets no changes, because "
                                 "the fleet has customers and the device has no grant.",
                                 {.node = device});
  constexpr std::string_view kPlaceholder = "NODE_ID";
  problem.advice.replace(problem.advice.find(kPlaceholder), kPlaceholder.size(),
                         device.to_string());
  return problem;
}

Result<void> start_table_grants(Context& context) {
  GrantKeeper& keeper = context.keep(std::make_unique<GrantKeeper>(context));
  context.on_event([&keeper](const Event& event) {
    if (event.kind == Event::Kind::schema || event.subject == "fleet_settings")
      keeper.note_change();
  });
  keeper.note_change();  // the tables may have changed before the line above
  context.on_status([&context](feature::Status& status) {
    for (const NodeId& device : context.node().refused_tables())
      status.problems.push_back(lack_of_grant(device));
  });
  add_plan_route(context, "POST", "/v1/table-grants",
                 std::bind_front(change_grants, std::cref(context), std::ref(keeper)),
                 Permission::admin);
  context.route("GET", "/v1/table-grants", Permission::read,
                [&context](const http::Request&) { return respond(list_grants(context)); });
  context.route("GET", "/v1/devices/without-tables", Permission::read,
                [&context, controller = context.find<Controller>()](const http::Request&) {
                  return respond(list_lacking(context, *controller));
                });
  return {};
}

}  // namespace

Feature table_grants_feature(config::Table&) {
  return {.prepare = [](Setup& setup) { setup.database.awaits_table_grants = true; },
          .start = start_table_grants};
}

}  // namespace dunlin::gateway
