#pragma once

#include "common/fleet/plan.h"
#include "common/series/metadata.h"
#include "common/series/overrides.h"

namespace dunlin::gateway {

// Knows which corrections and kinds concern the streams of each device.
class DeviceOverrides {
 public:
  // Returns whether find_devices() is due.
  bool set(const query::Corrections& corrections, const query::Metadata::Rows& metadata);
  // Looks up which nodes other than `self` have these streams. Errors are those of SQLite.
  Result<void> find_devices(const std::string& log_path, const NodeId& self);

  // Returns whether a node is concerned, or was so before an undo.
  bool has_devices() const { return !streams_of_.empty(); }
  query::Overrides of(const fleet::Device& device) const;

 private:
  struct Corrected {
    TimeSpan times;
    std::set<std::string> new_names;  // of the stream
  };
  // In both maps, "" stands for all devices.
  struct Stream {
    std::map<std::string, Corrected> corrected;                                // by the node's id
    std::map<std::string, std::set<std::pair<std::string, FieldKind>>> kinds;  // by its name

    void add(const query::Correction& correction);
  };
  std::map<std::string, Stream, std::less<>> streams_;
  std::map<NodeId, std::set<std::string>> streams_of_;
  bool in_force_ = false;     // a kind exists, or a correction that is not undone
  std::size_t searched_ = 0;  // the size of `streams_` at the last find_devices()
};

}  // namespace dunlin::gateway
