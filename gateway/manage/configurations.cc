#include "gateway/manage/configurations.h"

#include <algorithm>

#include "common/base/text.h"
#include "common/base/utf8.h"
#include "common/base/wall_clock.h"
#include "common/fleet/micro_devices.h"
#include "common/inputs/settings_check.h"
#include "common/query/output/format_table.h"
#include "common/web/api/fleet/settings_check.h"

namespace dunlin::gateway {

namespace {

Result<SqlResult> configuration_of(const FleetView& view, const NodeId& id) {
  if (!view.devices.contains(id)) return {Errc::invalid_argument, "no device has this id"};
  const fleet::Device& device = view.devices.at(id);
  if (is_micro(device)) return {Errc::invalid_argument, fleet::micro_lacks("settings")};
  if (device.up && !device.managed)
    return {Errc::invalid_argument,
            "the device runs no dunlin-agent, or its configuration disables [manage]"};
  SqlResult out{{"key", "value", "source"}, {}};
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
    if (constexpr std::string_view kSetting = "setting "; value.source.starts_with(kSetting)) {
      const std::string key = value.source.substr(kSetting.size());
      value.source = wanted[key] == value.text ? "setting for " + scopes[key] : "setting";
    }
    out.rows.push_back({value.key, value.text, value.source});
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

// The names of the devices in one scope. Devices with equal configurations share an entry.
using DeviceGroups = std::map<inputs::KnownDevice, std::vector<std::string>>;

inputs::KnownDevice known_device(const FleetView& view, const fleet::Device& device,
                                 UtcMicros now) {
  const fleet::Report* const report = device.configuration();
  // This undoes replication::silence_max().
  const Duration interval = (device.silence_max - std::chrono::minutes(3)) / 5 * 4;
  return {report == nullptr ? "" : report->data, device.inputs,
          view.plan.desired_for(device, now).settings,
          interval > inputs::kUnreachableMax ? interval : Duration()};
}

void group_devices(const FleetView& view, std::map<std::string, DeviceGroups>& by_scope) {
  const UtcMicros now = utc_now();
  for (const auto& [id, device] : view.devices) {
    if (!device.managed) continue;
    for (const std::string& scope : device.scopes()) {
      if (!by_scope.contains(scope)) continue;
      by_scope[scope][known_device(view, device, now)].push_back(device.name);
    }
  }
}

std::string refusal_text(const std::vector<std::string>& names, const std::string& what,
                         const std::string& error) {
  constexpr std::size_t kShownErrorBytesMax = 600;
  return (names.empty() ? "every device" : foreign_text(names.front())) + " would refuse " + what +
         ": " + query::printable(fitted_utf8(error, kShownErrorBytesMax));
}

// One device cannot veto the settings of a whole scope, because its reports may be false.
Result<api::SettingsCheck::Warnings> check_settings(Controller& controller,
                                                    const std::vector<std::string>& scopes,
                                                    const fleet::PlanWriter::Changes& changes,
                                                    api::SettingsCheck::Consent consent) {
  std::map<std::string, DeviceGroups> by_scope;
  for (const std::string& scope : scopes) by_scope.try_emplace(scope);
  std::size_t micro = 0;
  const auto read = [&](const FleetView& view) {
    group_devices(view, by_scope);
    const auto is_named = [&](const std::string& scope) { return by_scope.contains(scope); };
    for (const auto& [id, device] : view.devices) {
      if (is_micro(device) && std::ranges::any_of(device.scopes(), is_named)) micro += 1;
    }
  };
  DUNLIN_TRY(controller.read_devices(read));
  api::SettingsCheck::Warnings warnings;
  if (micro > 0)
    warnings.push_back("this leaves out " + count_of(micro, "device") + ", because " +
                       fleet::micro_lacks("settings"));
  for (auto& [scope, groups] : by_scope) {
    if (groups.empty()) groups.try_emplace(inputs::KnownDevice());
    bool accepted = false;
    std::size_t refusing = 0;
    std::string reason;
    for (const auto& [known, names] : groups) {
      const std::optional<std::string> error =
          consent.force ? std::nullopt : inputs::error_of_settings(known, changes);
      if (!error && !consent.confirm) DUNLIN_TRY(inputs::check_reachable(known, changes));
      accepted = accepted || !error;
      if (!error) continue;
      refusing += names.size();
      reason = refusal_text(names, "this", *error);
    }
    if (!accepted) return {Errc::invalid_argument, "not saved, because " + reason};
    // Unknown devices may join a wider scope later.
    if (!consent.confirm && !scope.starts_with("device:"))
      DUNLIN_TRY(inputs::check_reachable({}, changes));
    if (refusing > 0)
      warnings.push_back(count_of(refusing, "device") + " in " + scope +
                         " will take no new settings, because " + reason);
  }
  return warnings;
}

fleet::PlanWriter::Changes changes_between(const fleet::Settings& before,
                                           const fleet::Settings& after) {
  fleet::PlanWriter::Changes changes(after.begin(), after.end());
  for (const auto& [key, value] : before) {
    const auto change = changes.try_emplace(key).first;
    if (change->second == value) changes.erase(change);
  }
  return changes;
}

Result<api::SettingsCheck::Warnings> check_labels(Controller& controller,
                                                  const std::vector<fleet::Label>& changed,
                                                  api::SettingsCheck::Consent consent) {
  const auto by_node = fleet::labels_by_node(changed, {});
  std::map<fleet::Settings, DeviceGroups> by_new_settings;
  const auto group = [&](const FleetView& view) {
    const UtcMicros now = utc_now();
    for (const auto& [id, device] : view.devices) {
      const auto own = by_node.find(id.to_string());
      if (own == by_node.end() || is_micro(device) || (device.up && !device.managed)) continue;
      fleet::Device labelled = device;
      for (const auto& [name, label] : own->second) labelled.labels[name] = label;
      const inputs::KnownDevice known = known_device(view, device, now);
      by_new_settings[view.plan.desired_for(labelled, now).settings][known].push_back(device.name);
    }
  };
  DUNLIN_TRY(controller.read_devices(group));
  std::size_t refusing = 0;
  std::string reason;
  for (const auto& [settings, groups] : by_new_settings) {
    for (const auto& [known, names] : groups) {
      const auto changes = changes_between(known.settings, settings);
      const auto error = consent.force ? std::nullopt : inputs::error_of_settings(known, changes);
      if (!error && !consent.confirm) DUNLIN_TRY(inputs::check_reachable(known, changes));
      if (!error) continue;
      refusing += names.size();
      reason = refusal_text(names, "the resulting settings", *error);
    }
  }
  if (refusing == 0) return api::SettingsCheck::Warnings();
  if (refusing == by_node.size() && std::ranges::any_of(changed, &fleet::Label::attached))
    return {Errc::invalid_argument, "not saved, because " + reason};
  return api::SettingsCheck::Warnings{count_of(refusing, "device") +
                                      " will take no new settings, because " + reason};
}

}  // namespace

void attach_configurations(Context& context, Controller& controller) {
  context.route("GET", "/v1/configuration", Permission::read,
                std::bind_front(answer_configuration, std::ref(controller)));
  api::SettingsCheck& check = context.keep(std::make_unique<api::SettingsCheck>());
  check.run_for_labels = std::bind_front(check_labels, std::ref(controller));
  check.run = std::bind_front(check_settings, std::ref(controller));
}

}  // namespace dunlin::gateway
