#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/problems/problem.h"
#include "common/core/log/tags.h"

namespace dunlin::fleet {

inline constexpr char kSensorSilent[] = "sensor_silent";

// The series of a node that have stopped reporting: the Problem::data of its notice kSensorSilent.
struct SilentSensors {
  struct Series {
    std::string stream;
    Tags tags;
  };
  std::uint64_t count = 0;
  std::vector<Series> named = {};  // some of them, the most important first

  // Returns JSON of at most 300 bytes, without the names that find no room.
  std::string encode() const;
  // Returns nothing for a text that encode() cannot have written.
  static std::optional<SilentSensors> decode(std::string_view data);
  Problem notice() const;
};

}  // namespace dunlin::fleet
