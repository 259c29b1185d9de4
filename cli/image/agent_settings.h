#pragma once

#include <string>
#include <vector>

#include "cli/image/profile.h"
#include "dunlin/result.h"

namespace dunlin::image {

// Returns the agent's configuration in an image: the profile's limits, and those of its sensors
// that need no settings. Files in conf.d on the boot partition can add more.
std::string agent_settings(const Profile& profile);

// Checks files for conf.d. Returns `invalid_argument` for a name other than NAME.toml, which the
// agent would ignore, and for two names that differ only in case, because FAT ignores case. Returns
// `config` with file and line for invalid TOML. Only the agent can check the settings themselves.
Result<void> check_settings(const std::vector<std::string>& files);

}  // namespace dunlin::image
