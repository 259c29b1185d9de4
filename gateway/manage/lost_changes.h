#pragma once

#include "common/fleet/problems.h"

namespace dunlin::gateway {

// Finds the changes of settings and rules that `dunlin server restore` has taken back. The devices
// have reported them between the backup and the restore, and send those reports again.
class LostChanges {
 public:
  explicit LostChanges(const std::string& data_dir);

  // Takes each report of each device, like fleet::Device::hear().
  void hear(const NodeId& node, const fleet::Report& report, std::uint64_t order,
            const Moment& now);
  // Returns a problem for each device with changes that the operator has not decided on since.
  std::vector<Problem> problems(const fleet::Plan& plan,
                                const std::map<NodeId, fleet::Device>& devices,
                                UtcMicros now) const;

 private:
  struct Past {
    fleet::Device at_backup, at_restore;
  };
  std::string lost_by(const Past& past, const fleet::Plan& plan, const fleet::Device& device,
                      UtcMicros now) const;

  const std::string path_;
  UtcMicros saved_ = 0, restored_ = 0;
  std::map<NodeId, Past> past_;
};

}  // namespace dunlin::gateway
