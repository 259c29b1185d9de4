#include "gateway/manage/device_endpoints.h"

#include <algorithm>

#include "common/fleet/input_settings.h"
#include "common/fleet/micro_devices.h"

namespace dunlin::gateway {

namespace {

using fleet::Device;
using Answer = Result<SqlResult>;

SqlValue value_in(const fleet::Settings& settings, const std::string& key) {
  return settings.contains(key) ? SqlValue(settings.at(key)) : SqlValue();
}

SqlValue shown(const SqlValue& value) {
  const auto* const text = std::get_if<std::string>(&value);
  return text == nullptr ? value : fleet::shown_setting(*text);
}

void add_settings(const FleetView& view, const Device& device, UtcMicros now, SqlResult& out) {
  const fleet::DesiredState wanted = view.plan.desired_for(device, now);
  const Device::Heard* const heard = device.heard("settings");
  const fleet::Report report = heard == nullptr ? fleet::Report() : heard->report;
  const fleet::Settings running = fleet::settings_from(report.data);
  std::map<std::string, std::string> scopes = view.plan.scopes_of_settings(device);
  for (const auto& [key, value] : running) scopes.try_emplace(key);
  const bool answered = report.number == wanted.settings_time &&
                        (report.state == "refused" || report.state == "reverted");
  for (const auto& [key, scope] : scopes) {
    const SqlValue should = value_in(wanted.settings, key), has = value_in(running, key);
    std::string state = "applied", why;
    if (is_micro(device)) {
      state = fleet::kUnsupported;
      why = fleet::micro_lacks("settings");
    } else if (should == has && report.state == "trying") {
      state = report.state;
      why = "the device keeps it once a gateway has answered";
    } else if (should != has && answered) {
      state = report.state;
      why = report.detail;
    } else if (should != has) {
      state = "waiting";
      why = why_waiting(view, device);
      if (!device.up && key.starts_with("broker."))
        why += "; if this setting has cut it off, it returns by itself";
    }
    out.rows.push_back({device.name, key, shown(should), shown(has),
                        fleet::present_scope(scope, view.replacements), state, why,
                        device.node.to_string()});
  }
}

Answer settings_of(const FleetView& view, const http::Request& request, const Moment& now) {
  SqlResult out{{"device", "key", "wanted", "reported", "scope", "state", "why", "node"}, {}};
  const std::string scope = request.parameter("scope").value_or("fleet");
  std::set<std::string> used;
  for (const auto& [node, device] : view.devices) {
    for (std::string& each : device.scopes()) used.insert(std::move(each));
    // Leave out a device whose cell is unknown, because its settings depend on the cell. List it
    // anyway if the client has asked for this one device.
    if (device.is_in(scope) && (!device.cell.empty() || scope.starts_with("device:")))
      add_settings(view, device, now.utc, out);
  }
  for (const auto& [node, gateway] : view.gateways) used.insert("device:" + node.to_string());
  for (const auto& [of, setting] : view.plan.settings) {
    if (!setting.value || used.contains(of) || of == series::kFormulaScope ||
        of == fleet::kTableGrantsScope || (scope != "fleet" && scope != of))
      continue;
    out.rows.push_back({{},
                        setting.key,
                        fleet::shown_setting(*setting.value),
                        {},
                        of,
                        "unused",
                        "this gateway hears no device in this scope",
                        {}});
  }
  std::ranges::sort(out.rows);
  return out;
}

Answer results_of(const FleetView& view, const http::Request& request, const Moment& now) {
  SqlResult out{{"device", "state", "detail", "node"}, {}};
  const std::string id = request.parameter("id").value_or("");
  std::map<std::string, UtcMicros> expiries;  // by scope
  for (const auto& [scope, command] : view.plan.commands) {
    if (command.id == id) expiries[scope] = command.expires;
  }
  for (const auto& [node, device] : view.devices) {
    const std::vector<std::string> scopes = device.scopes();
    const auto scope = std::ranges::find_first_of(scopes, expiries, {}, {},
                                                  [](const auto& each) { return each.first; });
    SqlValues row{device.name, "waiting", "", node.to_string()};
    if (const Device::Heard* const result = device.heard("command", id)) {
      row[1] = result->report.state;
      row[2] = result->report.detail;
    } else if (scope == scopes.end()) {
      continue;
    } else if (is_micro(device)) {
      row[1] = fleet::kUnsupported;
      row[2] = fleet::micro_lacks("commands");
    } else if (now.utc >= expiries.at(*scope)) {
      row[1] = "expired";
      row[2] = "the device did not report before the command expired";
    } else {
      row[2] = why_waiting(view, device);
    }
    out.rows.push_back(std::move(row));
  }
  std::ranges::sort(out.rows);
  return out;
}

Answer rollouts_of(const FleetView& view, const http::Request& request, const Moment& now) {
  using fleet::Phase;
  SqlResult out{{"rollout", "time", "version", "class", "scope", "state", "kept", "failed", "busy",
                 "waiting", "why", "requested_by", "manifest"},
                {}};
  const std::optional<std::string> id = request.parameter("id");
  for (const fleet::Plan::Rollout& rollout : view.plan.rollouts) {
    if (id == rollout.update.rollout) return rollout_report(view, rollout, now);
    if (id) continue;
    auto counts = fleet::plan_rollout(view.plan, rollout, view.devices, now).counts;
    const auto count = [&](Phase phase) { return static_cast<std::int64_t>(counts[phase]); };
    const std::int64_t busy = count(Phase::downloading) + count(Phase::trying);
    const char* const state = rollout.state.has_stopped()                     ? "stopped"
                              : rollout.state.is_paused()                     ? "paused"
                              : busy + count(Phase::waiting) > 0              ? "running"
                              : count(Phase::kept) + count(Phase::failed) > 0 ? "finished"
                                                                              : "no devices";
    out.rows.push_back({rollout.update.rollout, rollout.time, rollout.version, rollout.device_class,
                        rollout.scope, state, count(Phase::kept), count(Phase::failed), busy,
                        count(Phase::waiting), rollout.state.text(), rollout.requested_by,
                        rollout.update.manifest});
  }
  if (id) return {Errc::not_found, "no rollout has the id " + *id};
  return out;
}

}  // namespace

std::string why_waiting(const FleetView& view, const Device& device) {
  const Device::Heard* const received = device.heard("received");
  if (device.cell.empty()) return "this gateway does not hear the device; ask one of its cell";
  if (!device.managed)
    return "the device runs no dunlin-agent, or its configuration disables [manage]";
  if (view.unsent.contains(device.node)) return view.unsent.at(device.node);
  if (!device.up && device.sleeps) return "the device sleeps until its next send";
  if (!device.up) return "the device is not connected";
  if (received != nullptr && received->report.state == "refused") return received->report.detail;
  if (!view.manages) return "unless another gateway may manage devices, give this one --manage";
  return "the device has not confirmed yet; a restored gateway first waits a minute for later "
         "changes; if it takes longer, check the device's disk and the broker's ACL";
}

SqlResult rollout_report(const FleetView& view, const fleet::Plan::Rollout& rollout,
                         const Moment& now) {
  SqlResult out{{"device", "state", "seconds", "why", "node"}, {}};
  const fleet::RolloutStep step = fleet::plan_rollout(view.plan, rollout, view.devices, now);
  for (const auto& [node, device] : view.devices) {
    const bool took_part = device.heard("update", rollout.update.rollout) != nullptr;
    if (!took_part && !rollout.applies_to(device)) continue;
    fleet::Progress progress = fleet::progress_of(rollout, device, now.mono);
    if (!took_part && progress.phase != fleet::Phase::skipped &&
        view.plan.rollout_for(device) != &rollout)
      continue;
    const bool is_next = step.offered.contains(node) || !device.up;
    const bool needs_consent = progress.over_budget && step.offered.contains(node);
    if (progress.phase == fleet::Phase::waiting && !needs_consent) {
      progress.detail = !device.managed               ? why_waiting(view, device)
                        : rollout.state.has_stopped() ? "the rollout has stopped"
                        : rollout.state.is_paused()   ? "the rollout is paused"
                        : is_next                     ? why_waiting(view, device)
                                                      : "other devices update first";
    }
    out.rows.push_back({device.name, std::string(to_string(progress.phase)),
                        std::int64_t{progress.took / std::chrono::seconds(1)}, progress.detail,
                        node.to_string()});
  }
  std::ranges::sort(out.rows, {}, [](const SqlValues& row) { return std::tie(row[1], row[0]); });
  return out;
}

void add_device_endpoints(Context& context, Controller& controller) {
  const auto add = [&](const char* path, const char* parameter,
                       Answer (*make)(const FleetView&, const http::Request&, const Moment&)) {
    const auto handler = [&controller, make](const http::Request& request) {
      Answer answer = SqlResult();
      const auto read = [&](const FleetView& view) {
        answer = make(view, request, node::Node::now());
      };
      // Clients poll /v1/results, so answer them from the cached view. Read the tables again only
      // if that gives no rows, because the cached plan may not have the command yet.
      const bool polls =
          make == results_of && controller.read_view(read).ok() && !answer->rows.empty();
      const Result<void> seen = polls ? Result<void>() : controller.read_view(read, true);
      return respond(seen.ok() ? answer : seen.error());
    };
    context.route("GET", path, Permission::read, handler, {parameter});
  };
  add("/v1/settings", "scope", settings_of);
  add("/v1/results", "id", results_of);
  add("/v1/rollouts", "id", rollouts_of);
}

}  // namespace dunlin::gateway
