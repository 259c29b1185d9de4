#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/series/device_labels.h"
#include "dunlin/result.h"

namespace dunlin::gateway {

// A label that a device has now.
struct HeldLabel {
  std::string name;
  // The label describes the device's readings from this time on. That is 0, unless the device has
  // ever lost a label. Earlier readings may then belong to the lost one, such as a former site.
  UtcMicros since = 0;
  bool operator==(const HeldLabel&) const = default;
};

// The labels that a gateway tells other systems. Node ids are 32 hex digits.
struct FleetLabels {
  std::map<std::string, std::vector<HeldLabel>> by_node;  // only devices in service with a label
  std::map<std::string, std::string> successors;          // as in series::Replacements

  // `rows` are those of the table fleet_labels, the oldest first.
  static FleetLabels of(const std::vector<series::Label>& rows,
                        const std::map<std::string, std::string>& successors);
  // Reads the file tables.db beside the log at `log_path`. Fails while the gateway builds that
  // file, so that the caller can keep the labels that it knows.
  static Result<FleetLabels> beside(const std::string& log_path);
};

}  // namespace dunlin::gateway
