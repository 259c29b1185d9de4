#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time.h"

namespace dunlin::fleet {

// How one [[input]] of a node is doing (docs/internals/management.md, "Inputs").
struct InputState {
  std::string id, type;
  std::string state = "ok";  // "waiting", "ok", "sleeping", "failing" or "ended"
  std::string error = {};    // the latest error since the input started; empty if it had none
  Duration error_age{};      // how long ago that error happened
  // Reports leave out the next three members, which change with each reading.
  std::uint64_t readings = 0;       // stored since the input started
  std::string last_reading = {};    // such as "meter  power=1500 W"; empty if there was none
  Duration reading_age{};           // how long ago the input stored that reading
  std::string awaited_stream = {};  // its stream, before its first reading ever and while it sleeps
  bool operator==(const InputState&) const = default;
};
using InputStates = std::vector<InputState>;

// Converts states to the `data` of a report, with one line for each input. Shortens long errors,
// and removes the logins and parameters of URLs from them.
std::string inputs_text(const InputStates& inputs);
// Reads such a text. Skips malformed lines.
InputStates inputs_from(std::string_view text);

// Returns a capability such as "inputs/host,board:thermal", which lists the ids and types. Returns
// nothing if the list is too long for a capability.
std::optional<std::string> inputs_capability(const InputStates& inputs);
// Reads the inputs from a capability. Returns nothing for a capability of another kind.
std::optional<InputStates> inputs_announced(std::string_view capability);

}  // namespace dunlin::fleet
