#pragma once

#include <string>

#include "common/base/time/time.h"
#include "common/core/log/tags.h"

namespace dunlin::rules {

// A row of the table fleet_silences (docs/internals/rules.md, "Silences").
struct Silence {
  static constexpr const char* kAllRules = "*";

  // An acknowledgement stops the repeats of the episodes that had fired by its `time`. Any other
  // silence holds back new alerts and repeats up to `until`.
  bool acknowledges = false;
  std::string rule;
  std::string device = {};  // a name or an id; "" stands for all devices
  Tags tags = {};           // a series must have all of these tags
  UtcMicros until = 0;
  std::string reason = {}, requested_by = {};
  UtcMicros time = 0;

  struct Target {
    const std::string &rule, &node, &device;
    const std::string& series;  // see series_key()
  };
  bool selects(const Target& target) const;
  // Returns a text for people, such as "pond (unit=left) until ... by ada@home: defrosting".
  std::string describe() const;
};

}  // namespace dunlin::rules
