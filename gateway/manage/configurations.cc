#include "gateway/manage/configurations.h"

#include "common/base/config/tree.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/micro_devices.h"

namespace dunlin::gateway {

namespace {

Result<SqlResult> configuration_of(const FleetView& view, const NodeId& id) {
  if (!view.devices.contains(id)) return {Errc::invalid_argument, "no device has this id"};
  const fleet::Device& device = view.devices.at(id);
  if (is_micro(device)) return {Errc::invalid_argument, fleet::micro_lacks("settings")};
  if (device.up && !device.managed)
    return {Errc::invalid_argument,
            "the device runs no dunlin-agent, or its configuration disables [manage]"};
  SqlResult out{{"key", "value", "source", "scope"}, {}};
  const fleet::Report* const report = device.configuration();
  if (report == nullptr) {
    for (const fleet::Command& command : view.plan.desired_for(device, utc_now()).commands) {
      if (command.name == fleet::kReportConfig) return out;
    }
    return {Errc::not_found, "nobody has asked the device for its configuration yet"};
  }
  if (report->state != "changed")
    return {Errc::too_large, "the device's configuration exceeds the 32 KiB of a report"};
  const fleet::Device::Heard* const heard = device.heard("settings");
  const fleet::Settings running = fleet::settings_from(heard == nullptr ? "" : heard->report.data);
  DUNLIN_ASSIGN(const auto document, config::Document::from_outline(report->data, running));
  std::map<std::string, std::string> scopes = view.plan.scopes_of_settings(device);
  fleet::Settings wanted = view.plan.desired_for(device, utc_now()).settings;
  for (config::Document::Value& value : document.values()) {
    std::string scope;
    if (value.source.starts_with(config::kSettingSource)) {
      std::string key = value.source.substr(config::kSettingSource.size());
      if (!running.contains(key))
        key = key.substr(0, key.find('.', sizeof "input"));  // a definition
      const bool is_wanted = running.contains(key) && wanted[key] == running.at(key);
      if (is_wanted) scope = scopes[key];
      value.source = is_wanted ? "setting for " + scope : "setting";
    }
    out.rows.push_back({value.key, fleet::shown_setting(value.text), value.source, scope});
  }
  return out;
}

http::Response answer_configuration(Controller& controller, const http::Request& request) {
  const Result<NodeId> id = NodeId::from_string(request.parameter("node").value_or(""));
  if (!id.ok()) return http::problem(id.error());
  Result<SqlResult> rows = SqlResult();
  const auto read = [&](const FleetView& view) { rows = configuration_of(view, *id); };
  // Clients poll, so read the tables again only if the cached view has no answer.
  Result<void> seen = controller.read_view(read);
  if (!rows.ok()) seen = controller.read_devices(read);
  return respond(seen.ok() ? rows : seen.error());
}

}  // namespace

void add_configuration_endpoint(Context& context, Controller& controller) {
  context.route("GET", "/v1/configuration", Permission::read,
                std::bind_front(answer_configuration, std::ref(controller)), {"node"});
}

}  // namespace dunlin::gateway
