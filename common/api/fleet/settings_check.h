#pragma once

#include <functional>

#include "common/fleet/fleet_tables.h"

namespace dunlin::api {

// Checks and saves the settings of POST /v1/settings. A program keeps this part in its context,
// because the HTTP API does not contain the parsers of the inputs.
struct SettingsCheck {
  using Warnings = std::vector<std::string>;
  struct Consent {
    bool force = false;    // save settings that seem to be wrong
    bool confirm = false;  // skip inputs::check_reachable()
  };
  // Saves the changes. Returns `invalid_argument` if no device of some scope would accept them, and
  // a warning if only some would refuse them. Any thread may call it.
  std::function<Result<Warnings>(const fleet::PlanWriter& plan,
                                 const std::vector<std::string>& scopes,
                                 const fleet::PlanWriter::Changes& changes, Consent)>
      save;
  // Checks the settings that devices get by these changes of their labels. Removals alone are never
  // refused.
  std::function<Result<Warnings>(const std::vector<fleet::Label>& changes, Consent)> run_for_labels;
};

}  // namespace dunlin::api
