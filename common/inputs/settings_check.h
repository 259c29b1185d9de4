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
  Duration send_interval{};       // as the device has announced it; 0 if it is short or unknown
  auto operator<=>(const KnownDevice&) const = default;
};

// Runs the agent's parser, and returns why the device would refuse `changes`. Without an outline,
// it finds only the keys and values that are wrong in every configuration. Removals alone always
// pass, so that a wrong setting can be taken back. Opens none of the files that the outline names.
std::optional<std::string> error_of_settings(const KnownDevice& device,
                                             const fleet::PlanWriter::Changes& changes);

inline constexpr Duration kUnreachableMax = std::chrono::days(1);
inline constexpr char kNeedsConfirmation[] = "needs_confirmation";

// Fails with the reason kNeedsConfirmation if `changes` may keep later settings and commands from
// the device for more than kUnreachableMax. The device reverts other settings that cut it off.
Result<void> check_reachable(const KnownDevice& device, const fleet::PlanWriter::Changes& changes);

}  // namespace dunlin::inputs
