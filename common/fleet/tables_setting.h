#pragma once

#include "common/fleet/plan.h"

namespace dunlin::fleet {

// The setting that makes an agent keep the shared tables.
inline constexpr char kTablesSetting[] = "tables.enabled";

// A device counts as recent while its version is unknown.
inline bool knows_tables_setting(const Device& device) {
  return device.version.empty() || !is_older(device.version, "0.6.0");
}

}  // namespace dunlin::fleet
