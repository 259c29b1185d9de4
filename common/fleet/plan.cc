#include "common/fleet/plan.h"

#include "common/rules/condition.h"

#include <algorithm>

#include "common/base/config/definition.h"
#include "common/base/problems/problem.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/micro_devices.h"
#include "common/fleet/tables_setting.h"

namespace dunlin::fleet {

namespace {

constexpr std::size_t kReportsMax = 256;
// A device gets at most this many commands at a time. The others follow when these have ended.
constexpr std::size_t kCommandsMax = 32;
constexpr std::size_t kAlertBytesMax = 8 << 20;

using KnownAlert = decltype(Device::alerts)::value_type;

// Returns whether a report is older than the known one, unless only the known one is dated over a
// day ahead. That date came from a wrong clock, and must not hide later reports for ever.
bool is_outdated(UtcMicros logged, UtcMicros known, const Moment& now) {
  const UtcMicros plausible = now.utc + kUtcDay;
  return logged < known && (known <= plausible || logged > plausible);
}

std::size_t alert_cost(const KnownAlert& alert) {
  const rules::AlertState& state = alert.second.alert_state;
  return sizeof alert + alert.first.first.size() + alert.first.second.size() +
         state.condition.size() + state.value.size() + state.problem.size();
}

template <typename Chosen>
void forget_alerts(Device& device, Chosen chosen) {
  std::erase_if(device.alerts, [&](const KnownAlert& alert) {
    if (!chosen(alert)) return false;
    device.alert_bytes -= alert_cost(alert);
    device.alerts_refused = false;
    return true;
  });
}

// Forgets the older half of the series that do not fire.
void forget_ended_alerts(Device& device) {
  std::vector<UtcMicros> ended;
  for (const auto& [key, alert] : device.alerts) {
    if (alert.alert_state.state != rules::State::firing) ended.push_back(alert.logged);
  }
  if (ended.empty()) return;
  std::ranges::sort(ended);
  forget_alerts(device, [&](const KnownAlert& alert) {
    return alert.second.alert_state.state != rules::State::firing &&
           alert.second.logged <= ended[ended.size() / 2];
  });
}

void hear_alert(Device& device, const Report& report, UtcMicros logged, const Moment& now) {
  const auto series = series_state_from(report);
  if (!series) return;
  const KnownAlert alert{{report.subject, series->first}, {series->second, logged}};
  const auto known = device.alerts.find(alert.first);
  const bool is_new = known == device.alerts.end();
  if (!is_new) {
    if (is_outdated(logged, known->second.logged, now)) return;
    device.alert_bytes -= alert_cost(*known);
    device.alerts.erase(known);
    if (alert.second.alert_state.state != rules::State::firing) device.alerts_refused = false;
  }
  const auto fits = [&] { return device.alert_bytes + alert_cost(alert) <= kAlertBytesMax; };
  if (!fits() && !device.alerts_refused) forget_ended_alerts(device);
  if (!fits()) {
    device.alerts_refused = true;
    return;
  }
  device.alert_bytes += alert_cost(alert);
  device.alerts.insert(alert);
}

// Calls `visit(scope, row)` for the rows of all scopes of a device, from the widest scope on.
template <typename Row, typename Visit>
void for_rows_of(const std::multimap<std::string, Row>& rows, const Device& device, Visit visit) {
  for (const std::string& scope : device.scopes()) {
    for (auto [at, end] = rows.equal_range(scope); at != end; ++at) visit(scope, at->second);
  }
}

// Calls `visit(scope, setting)` for a device's settings, so that the last value of a key counts.
// Its name and its ids are one scope, where only the newest row of a key counts, even if it removes
// it.
template <typename Visit>
void for_settings_of(const Plan& plan, const Device& device, Visit visit) {
  std::map<std::string_view, std::pair<std::string, const Plan::Setting*>> own;
  for_rows_of(plan.settings, device, [&](const std::string& scope, const Plan::Setting& setting) {
    if (!scope.starts_with("device:")) return visit(scope, setting);
    auto& newest = own[setting.key];
    if (newest.second == nullptr || setting.time >= newest.second->time) newest = {scope, &setting};
  });
  for (const auto& [key, newest] : own) visit(newest.first, *newest.second);
}

// Returns the scope and the value of each of a device's settings, by key.
auto deciding_settings(const Plan& plan, const Device& device) {
  std::map<std::string, std::pair<std::string, const std::string*>> deciding;
  for_settings_of(plan, device, [&](const std::string& scope, const Plan::Setting& setting) {
    if (!setting.value) return;
    const std::optional<std::string> input = config::defined_input(setting.key);
    if (input) {  // a definition replaces what wider scopes say about its input
      std::erase_if(deciding, [&](const auto& each) {
        return each.second.first != scope && is_key_of_input(each.first, *input);
      });
    }
    deciding[setting.key] = {scope, &*setting.value};
  });
  std::erase_if(deciding, [&](const auto& each) {
    const std::vector<std::string> path = config::split_key(each.first);
    if (path.size() < 3 || path[0] != "input") return false;
    const auto definition = deciding.find("input." + path[1]);
    return definition != deciding.end() && *definition->second.second == config::kRemoved;
  });
  return deciding;
}

}  // namespace

std::string present_scope(const std::string& scope, const series::Replacements& devices) {
  const std::string prefix = "device:";
  if (!scope.starts_with(prefix)) return scope;
  return prefix + devices.present_name(devices.present(scope.substr(prefix.size())));
}

const Report* Device::configuration() const {
  const Heard* const whole = heard("configuration");
  const Heard* const digest = heard("configuration", "digest");
  if (whole == nullptr) return nullptr;
  const bool is_stale = digest != nullptr && digest->logged > whole->logged &&
                        digest->report.number != whole->report.number;
  return is_stale ? nullptr : &whole->report;
}

const Device::Heard* Device::heard(const std::string& kind, const std::string& subject) const {
  const auto found = reports.find({kind, subject});
  return found == reports.end() ? nullptr : &found->second;
}

void Device::hear(Report report, std::uint64_t order, const Moment& now) {
  // `order` is a hybrid logical clock: milliseconds above a 16-bit counter. Adding the counter as
  // microseconds keeps the order of reports from the same millisecond.
  const auto logged = static_cast<UtcMicros>((order >> 16) * 1000 + (order & 0xffff));
  if (report.kind == "alert") return hear_alert(*this, report, logged, now);
  Heard& known = reports[{report.kind, report.subject}];
  if (is_outdated(logged, known.logged, now)) return;
  // Before the first episode of the readings without tags, the id says when the rule began anew.
  const bool anew = report.kind == "rule" && alert_state_from(report).episode.count == 0;
  const std::int64_t first_episode = anew ? report.number : known.first_episode;
  if (first_episode != known.first_episode) {
    forget_alerts(*this, [&](const KnownAlert& alert) {
      return alert.first.first == report.subject && alert.second.logged < logged &&
             (report.state == "removed" || alert.second.alert_state.episode.id < first_episode);
    });
  }
  if (report.kind == "command") report.data.clear();
  const Instant at = known.report.state == report.state && known.report.number == report.number
                         ? known.at
                         : now.mono;
  known = {std::move(report), logged, at, first_episode};
  if (reports.size() <= kReportsMax) return;
  reports.erase(std::ranges::min_element(reports, {}, [](const auto& each) {
    return std::pair(each.first.first != "command", each.second.logged);
  }));
}

rules::SeriesStates Device::series_states(const Rule& rule) const {
  rules::SeriesStates states;
  const Heard* const whole = heard("rule", rule.name);
  if (whole == nullptr) return states;
  for (auto each = alerts.lower_bound({rule.name, ""});
       each != alerts.end() && each->first.first == rule.name; ++each) {
    const rules::AlertState& state = each->second.alert_state;
    if (state.condition == rule.condition && state.episode.id >= whole->first_episode)
      states.emplace_hint(states.end(), each->first.second, state);
  }
  return states;
}

std::vector<std::string> Device::scopes() const {
  if (replaced) return {};
  std::vector<std::string> all{"fleet"};
  if (!device_class.empty() && !class_uncertified) all.push_back("class:" + device_class);
  if (!cell.empty()) all.push_back("cell:" + cell);
  for (const auto& [label, row] : labels) {
    if (row.attached) all.push_back("label:" + label);
  }
  all.push_back("device:" + name);
  all.insert(all.end(), inherited.begin(), inherited.end());
  all.push_back("device:" + node.to_string());
  return all;
}

bool Device::is_in(const std::string& scope) const {
  return std::ranges::count(scopes(), scope) > 0;
}

std::string Plan::ScopedRule::obstacle() const {
  if (rules::is_query(rule.condition)) return "only gateways run a rule that is a query";
  if (has_limits) return "only gateways take limits from tables";
  if (renamed) return "a correction renames what the condition names, and devices do not know it";
  return "";
}

bool Plan::empty() const {
  // A new gateway may record its customers before it has received any other row.
  return settings.size() == settings.count(kTableGrantsScope) && rules.empty() &&
         commands.empty() && rollouts.empty();
}

std::map<std::string, std::string> Plan::Rollout::releases() const {
  std::map<std::string, std::string> all;
  for (std::string_view rest = update.manifest; !rest.empty() || all.empty();) {
    const std::string_view item = rest.substr(0, rest.find(' '));
    const std::size_t hash = item.find('=') + 1;
    all.emplace(item.substr(0, hash == 0 ? 0 : hash - 1), item.substr(hash));
    rest.remove_prefix(std::min(item.size() + 1, rest.size()));
  }
  return all;
}

bool Plan::Rollout::applies_to(const Device& device) const {
  const bool takes_any_class =
      device_class.empty() && update.manifest.find('=') != std::string::npos;
  return (takes_any_class || device_class == device.device_class) && device.is_in(scope);
}

Result<Update> Plan::Rollout::update_for(const Device& device) const {
  if (is_micro(device)) return {Errc::unsupported, micro_lacks("updates")};
  if (!device.version.empty() && !device.managed)
    return {Errc::unsupported,
            "the device runs no dunlin-agent, or its configuration disables [manage]"};
  if (device.target.empty() && !device.version.empty())
    return {Errc::unsupported,
            "the device runs in a container, or was installed by hand; update it in that way"};
  const std::map<std::string, std::string> all = releases();
  auto release = all.find(device.target);
  // A rollout without a target has an image or an archive.
  if (release == all.end() && !device.target.starts_with("package/")) release = all.find("");
  if (release != all.end())
    return Update{update.rollout, release->second, update.healthy_for, update.rollback_after};
  if (device.target.empty())
    return {Errc::unsupported, "this gateway has not heard the device yet"};
  return {Errc::unsupported, "the rollout has no file for " + foreign_text(device.target)};
}

const Plan::Rollout* Plan::rollout_for(const Device& device) const {
  const auto found = std::ranges::find_if(rollouts, [&](const Rollout& rollout) {
    return rollout.applies_to(device) && rollout.update_for(device).ok();
  });
  return found == rollouts.end() ? nullptr : &*found;
}

bool Plan::is_superseded(const Rollout& rollout) const {
  std::map<std::string, std::string> left = rollout.releases();
  for (const Rollout* newer = rollouts.data(); newer != &rollout; ++newer) {
    if (newer->scope != rollout.scope || newer->device_class != rollout.device_class) continue;
    for (const auto& [target, hash] : newer->releases()) left.erase(target);
    left.erase("");  // a rollout of 0.4.0 names no target
    if (left.empty()) return true;
  }
  return false;
}

std::map<std::string, std::string> Plan::scopes_of_settings(const Device& device) const {
  std::map<std::string, std::string> scopes;
  for (const auto& [key, setting] : deciding_settings(*this, device)) scopes[key] = setting.first;
  return scopes;
}

Settings Plan::inputs_of(const std::string& scope) const {
  Settings all;
  for (auto [row, end] = settings.equal_range(scope); row != end; ++row) {
    const Setting& setting = row->second;
    if (setting.value && setting.key.starts_with("input.")) all[setting.key] = *setting.value;
  }
  return all;
}

DesiredState Plan::desired_for(const Device& device, UtcMicros now) const {
  DesiredState state;
  if (const Device::Heard* const kept = device.replaced ? device.heard("settings") : nullptr)
    return {settings_from(kept->report.data), kept->report.number};
  for (const auto& [key, setting] : deciding_settings(*this, device))
    state.settings[key] = *setting.second;
  // One key that an agent does not know would make it refuse all its settings.
  if (!knows_tables_setting(device)) state.settings.erase(kTablesSetting);
  for_settings_of(*this, device, [&](const std::string&, const Setting& setting) {
    state.settings_time = std::max(state.settings_time, setting.time);
  });
  // The time must not fall when a device loses a label, or the gateway would wait for newer rows.
  for (const auto& [label, row] : device.labels) {
    if (settings.contains("label:" + label))
      state.settings_time = std::max(state.settings_time, row.time);
  }
  for (const ScopedRule& each : rules) {
    if (device.is_in(each.scope) && each.obstacle().empty()) state.rules.push_back(each.rule);
  }
  std::map<std::string, Command> waiting;  // by id, which sorts by the time of the request
  for_rows_of(commands, device, [&](const std::string& scope, const Command& command) {
    // Skip commands for hardware that this device has replaced. They may have run there already.
    if (std::ranges::count(device.inherited, scope) > 0) return;
    if (command.expires <= now) return;
    const Device::Heard* const result = device.heard("command", command.id);
    if (result == nullptr || result->report.state == "running")
      waiting.emplace(command.id, command);
  });
  for (auto& [id, command] : waiting) {
    if (state.commands.size() < kCommandsMax) state.commands.push_back(std::move(command));
  }
  return state;
}

}  // namespace dunlin::fleet
