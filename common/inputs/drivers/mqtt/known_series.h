#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <unordered_set>

#include "common/formats/reading.h"

namespace dunlin::inputs {

// Remembers of which series an MQTT input has had a reading, also across a crash and a change of
// its settings. So a retained measurement can begin a series, and never repeats one. For one
// thread.
class KnownSeries {
 public:
  // Reads the file. With an empty `path`, no series counts as new. The same holds for this run if
  // the input `has_run` before and the file is missing, because its series are unknown then.
  void open(std::string path, bool has_run);
  // Writes the file if it is outdated.
  Result<void> save();

  // Notes the series of a reading. Returns whether it is new.
  bool note(std::string_view topic, const formats::Reading& reading);

 private:
  std::string path_;
  std::unordered_set<std::uint64_t> hashes_;
  bool knows_all_ = false, unsaved_ = false;
};

}  // namespace dunlin::inputs
