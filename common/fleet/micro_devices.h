#pragma once

#include "common/core/replication/peers/micro_peer.h"
#include "common/fleet/plan.h"

namespace dunlin::fleet {

// A microcontroller announces no version, so lists of devices show this word in its place.
inline constexpr const char* kMicroVersion = replication::kMicro;
// The state of a setting, a command or an update on a microcontroller.
inline constexpr char kUnsupported[] = "unsupported";

inline bool is_micro(const Device& device) {
  return device.version == kMicroVersion;
}

// Returns a sentence such as "a microcontroller does not support commands".
inline std::string micro_lacks(const std::string& feature) {
  return "a microcontroller does not support " + feature;
}

}  // namespace dunlin::fleet
