#include "common/manage/plan.h"

#include <algorithm>

namespace dunlin::manage {

namespace {

constexpr std::size_t kReportsMax = 256;
// A device gets at most this many commands at a time. The others follow when these have ended.
constexpr std::size_t kCommandsMax = 32;

// Calls `visit(scope, row)` for the rows of all scopes of a device, from the widest scope on.
template <typename Row, typename Visit>
void for_rows_of(const std::multimap<std::string, Row>& rows, const Device& device, Visit visit) {
  for (const std::string& scope : device.scopes()) {
    for (auto [at, end] = rows.equal_range(scope); at != end; ++at) visit(scope, at->second);
  }
}

}  // namespace

const Device::Heard* Device::heard(const std::string& kind, const std::string& subject) const {
  const auto found = reports.find({kind, subject});
  return found == reports.end() ? nullptr : &found->second;
}

void Device::hear(Report report, std::uint64_t order, const Moment& now) {
  // `order` is a hybrid logical clock: milliseconds above a 16-bit counter. Adding the counter as
  // microseconds keeps the order of reports from the same millisecond.
  const auto logged = static_cast<UtcMicros>((order >> 16) * 1000 + (order & 0xffff));
  Heard& known = reports[{report.kind, report.subject}];
  // Ignore a report that is older than the known one, unless only the known one is dated over a day
  // ahead. That date came from a wrong clock, and must not hide later reports for ever.
  const UtcMicros plausible = now.utc + kUtcDay;
  if (logged < known.logged && (known.logged <= plausible || logged > plausible)) return;
  if (report.kind == "command") report.data.clear();
  const Instant at = known.report.state == report.state && known.report.number == report.number
                         ? known.at
                         : now.mono;
  known = {std::move(report), logged, at};
  if (reports.size() <= kReportsMax) return;
  reports.erase(std::ranges::min_element(reports, {}, [](const auto& each) {
    return std::pair(each.first.first != "command", each.second.logged);
  }));
}

std::vector<std::string> Device::scopes() const {
  if (replaced) return {};
  std::vector<std::string> all{"fleet"};
  if (!device_class.empty()) all.push_back("class:" + device_class);
  if (!cell.empty()) all.push_back("cell:" + cell);
  all.push_back("device:" + name);
  all.insert(all.end(), inherited.begin(), inherited.end());
  all.push_back("device:" + node.to_string());
  return all;
}

bool Device::is_in(const std::string& scope) const {
  return std::ranges::count(scopes(), scope) > 0;
}

bool Plan::empty() const {
  return settings.empty() && rules.empty() && commands.empty() && rollouts.empty();
}

const Plan::Rollout* Plan::rollout_for(const Device& device) const {
  const auto found = std::ranges::find_if(rollouts, [&](const Rollout& rollout) {
    return rollout.device_class == device.device_class && device.is_in(rollout.scope);
  });
  return found == rollouts.end() ? nullptr : &*found;
}

std::map<std::string, std::string> Plan::scopes_of_settings(const Device& device) const {
  std::map<std::string, std::string> deciding;
  for_rows_of(settings, device, [&](const std::string& scope, const Setting& setting) {
    if (setting.value) deciding[setting.key] = scope;
  });
  return deciding;
}

DesiredState Plan::desired_for(const Device& device, UtcMicros now) const {
  DesiredState state;
  if (const Device::Heard* const kept = device.replaced ? device.heard("settings") : nullptr)
    return {settings_from(kept->report.data), kept->report.number};
  for_rows_of(settings, device, [&](const std::string&, const Setting& setting) {
    if (setting.value) state.settings[setting.key] = *setting.value;
    state.settings_time = std::max(state.settings_time, setting.time);
  });
  for (const ScopedRule& each : rules) {
    if (device.is_in(each.scope)) state.rules.push_back(each.rule);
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

}  // namespace dunlin::manage
