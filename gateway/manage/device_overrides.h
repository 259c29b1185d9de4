#pragma once

#include "common/fleet/plan.h"
#include "common/series/metadata.h"
#include "common/series/overrides.h"

namespace dunlin::gateway {

// Knows which corrections and kinds concern the streams of each device.
class DeviceOverrides {
 public:
  // Returns whether they name a further stream, so that find_devices() is due.
  bool set(const query::Corrections& corrections, const query::Metadata::Rows& metadata);
  // Looks up which nodes other than `self` have these streams. Errors are those of SQLite.
  Result<void> find_devices(const std::string& log_path, const NodeId& self);

  // Returns whether a node is concerned, or was so before an undo.
  bool has_devices() const { return !streams_of_.empty(); }
  query::Overrides of(const fleet::Device& device) const;

 private:
  struct Stream {
    query::Corrections corrections;                                   // those in force
    std::set<std::tuple<std::string, std::string, FieldKind>> kinds;  // device, field and kind
  };
  std::map<std::string, Stream, std::less<>> streams_;
  std::map<NodeId, std::set<std::string>> streams_of_;
};

}  // namespace dunlin::gateway
