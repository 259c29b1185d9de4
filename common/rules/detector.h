#pragma once

#include <chrono>
#include <optional>
#include <string_view>

#include "common/base/time/time.h"

// How detectors spell their fields and their two states (docs/reference/rules.md, "Detectors").

namespace dunlin::rules {

// After a measured value, the 0 and 1 of a series are measurements too, for this long.
inline constexpr Duration kMeasuresFor = std::chrono::days(7);
// Stands for a 0 or 1 that is known to be a measurement.
inline constexpr double kSomeMeasurement = 0.5;

// Returns "smoke", "water_leak" or "battery_low" for a name that spells it, and else "".
std::string_view detector_field(std::string_view name);

// Returns 1 for a word such as "ON" or "wet", 0 for its opposite, and nothing for other texts.
std::optional<double> detector_state(std::string_view word);

// Returns whether a detector may send this number for a test, a fault or an unknown state.
inline bool means_unknown(double number) {
  return number == -1 || number == 2 || number == 3 || number == 255 || number == 65535;
}

// Returns whether a number shows that its series has more than two states.
inline bool is_measurement(double number) {
  return number != 0 && number != 1 && !means_unknown(number);
}

}  // namespace dunlin::rules
