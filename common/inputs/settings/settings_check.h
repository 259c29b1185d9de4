#pragma once

#include <optional>
#include <string>

#include "common/base/config/definition.h"
#include "common/fleet/fleet_tables.h"

namespace dunlin::inputs {

// Returns whether an [[input]] may have this `id`.
bool is_input_name(std::string_view name);

// An error in the definition of an input.
struct KeyError {
  std::string key;  // such as "url" or "register.0.address"; empty if it concerns no key
  std::string message;
  std::string text() const { return key.empty() ? message : key + ": " + message; }
};
KeyError key_error(const config::Mistake& mistake);

// What another machine knows of a device's configuration.
struct KnownDevice {
  std::string outline = {};       // see config::Table::outline(); empty if unknown
  std::string inputs = {};        // see fleet::inputs_capability(); empty if unknown
  fleet::Settings settings = {};  // those that the plan has for the device
  Duration send_interval{};       // as the device has announced it; 0 if it is short or unknown
  auto operator<=>(const KnownDevice&) const = default;
};

struct SettingsError {
  std::string text;
  std::string first_key = {};  // KeyError::key of the first mistake, if that is known
};
// Runs the agent's parser, and returns why the device would refuse `changes`. Without an outline,
// it finds only the keys and values that are wrong in every configuration. Removals alone always
// pass, so that a wrong setting can be taken back. Opens none of the files that the outline names.
std::optional<SettingsError> error_of_settings(const KnownDevice& device,
                                               const fleet::PlanWriter::Changes& changes);

// Returns the errors of the parser that only `changes` cause.
std::vector<config::Mistake> added_errors(const KnownDevice& device,
                                          const fleet::PlanWriter::Changes& changes);
// Returns the settings after these changes. A definition keeps only the password of its input.
fleet::Settings with_changes(fleet::Settings settings, const fleet::PlanWriter::Changes& changes);

// Returns the name and the definition of each input that a device runs, in the order of its files.
// They have no secrets of these files, and *** in place of a password.
std::vector<std::pair<std::string, config::Tree>> definitions_of(const KnownDevice& device);

inline constexpr Duration kUnreachableMax = std::chrono::days(1);
inline constexpr char kNeedsConfirmation[] = "needs_confirmation";

// Fails with the reason kNeedsConfirmation if `changes` may keep later settings and commands from
// the device for more than kUnreachableMax. The device reverts other settings that cut it off.
Result<void> check_reachable(const KnownDevice& device, const fleet::PlanWriter::Changes& changes);

}  // namespace dunlin::inputs
