#include "common/rules/silence.h"

#include <algorithm>

#include "common/base/time/wall_clock.h"
#include "common/rules/alert_state.h"

namespace dunlin::rules {

bool Silence::selects(const Target& target) const {
  if (rule != kAllRules && rule != target.rule) return false;
  if (!device.empty() && device != target.device && device != target.node) return false;
  return tags.empty() || std::ranges::includes(tags_of_series(target.series), tags);
}

std::string Silence::describe() const {
  std::string text = acknowledges ? "acknowledged" : "silenced";
  if (!device.empty()) text += " on " + device;
  if (!tags.empty()) text += " for " + tags_text(tags);
  text += acknowledges ? " at " + utc_second_text(time) : " until " + utc_second_text(until);
  if (!requested_by.empty()) text += " by " + requested_by;
  return reason.empty() ? text : text + ": " + reason;
}

}  // namespace dunlin::rules
