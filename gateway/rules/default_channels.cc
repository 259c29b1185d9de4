#include "gateway/rules/default_channels.h"

#include <algorithm>
#include <vector>

namespace dunlin::gateway {

void give_default_channels(std::map<std::string, ManagedRule>& rules, KnownChannels known) {
  const std::set<std::string>& existing = known.existing;
  // A channel that only rules for some devices name may be a customer's.
  std::set<std::string> of_fleet, unnamed = existing;
  for (const auto& [name, rule] : rules) {
    if (rule.has_default_channels()) continue;
    for (const std::string& channel : rule.channels) {
      unnamed.erase(channel);
      if (rule.row.scope == "fleet" && existing.contains(channel)) of_fleet.insert(channel);
    }
  }
  std::set<std::string> chosen = !of_fleet.empty()      ? of_fleet
                                 : existing.size() == 1 ? existing
                                                        : unnamed;
  for (const std::string& channel : known.former) {
    if (unnamed.contains(channel)) chosen.insert(channel);
  }
  for (auto& [name, rule] : rules) {
    if (!rule.has_default_channels()) continue;
    rule.channels.assign(chosen.begin(), chosen.end());
    if (chosen.empty() && !existing.empty())
      rule.problems.emplace_back(
          "it notifies nobody, because each channel serves only some devices; give it a channel");
  }
}

bool serves_only_some(const std::map<std::string, ManagedRule>& rules, const std::string& channel) {
  bool is_named = false;
  for (const auto& [name, rule] : rules) {
    if (std::ranges::count(rule.channels, channel) == 0) continue;
    if (rule.row.scope == "fleet" || rule.has_default_channels()) return false;
    is_named = true;
  }
  return is_named;
}

bool gets_problems(const std::map<std::string, ManagedRule>& rules, const std::string& channel) {
  bool by_default = false, of_some_devices = false;
  for (const auto& [name, rule] : rules) {
    if (std::ranges::count(rule.channels, channel) == 0) continue;
    if (rule.row.scope != "fleet") {
      of_some_devices = true;
    } else if (rule.has_default_channels()) {
      by_default = true;
    } else {
      return true;
    }
  }
  return by_default && !of_some_devices;
}

}  // namespace dunlin::gateway
