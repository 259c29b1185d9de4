#pragma once

#include <map>
#include <set>
#include <string>

#include "common/fleet/fleet_tables.h"
#include "gateway/rules/rule_manager.h"

// Says whom the rules with fleet::kDefaultChannels notify (docs/reference/rules.md, "Default
// channels").

namespace dunlin::gateway {

struct KnownChannels {
  const std::set<std::string>& existing;  // those of all gateways
  const std::set<std::string>& former;    // those that have been default channels
};

// Sets the channels of those rules, or gives them a problem if no channel suits.
void give_default_channels(std::map<std::string, ManagedRule>& rules, KnownChannels known);

// Returns whether only rules for some devices notify a channel. It may be a customer's then.
bool serves_only_some(const std::map<std::string, ManagedRule>& rules, const std::string& channel);

// Returns whether a channel gets the problems of the whole fleet.
bool gets_problems(const std::map<std::string, ManagedRule>& rules, const std::string& channel);

// Returns the row of fleet_alerts whose time says since when a channel is a default channel.
inline fleet::AlertKey default_since_key(const std::string& channel) {
  return {.channel = channel, .rule = "@defaults", .node = ""};
}

}  // namespace dunlin::gateway
