#pragma once

#include <optional>
#include <string>

#include "common/fleet/fleet_tables.h"

namespace dunlin::inputs {

// What another machine knows of a device's configuration.
struct KnownDevice {
  std::string outline = {};       // see config::Table::outline(); empty if unknown
  std::string inputs = {};        // see fleet::inputs_capability(); empty if unknown
  fleet::Settings settings = {};  // those that the plan has for the device
  auto operator<=>(const KnownDevice&) const = default;
};

// Runs the agent's parser, and returns why the device would refuse `changes`. Without an outline,
// it finds only the keys and values that are wrong in every configuration. Removals alone always
// pass, so that a wrong setting can be taken back. Opens none of the files that the outline names.
std::optional<std::string> error_of_settings(const KnownDevice& device,
                                             const fleet::PlanWriter::Changes& changes);

}  // namespace dunlin::inputs
