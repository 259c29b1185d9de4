#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/feature/context.h"
#include "common/series/device_labels.h"

namespace dunlin::api {

// The problems and notices of the status, by node. `report` must outlive this object.
class StatusProblems {
 public:
  StatusProblems(const node::NodeReport& report, const feature::Status& features);
  // `node` is one of the report.
  std::vector<Problem> of(const replication::NodeStatus& node) const;

 private:
  const node::NodeReport& report_;
  std::map<NodeId, std::vector<Problem>> listed_;  // by the ProblemList and the features
};

// Says how the fleet is doing: counts, the most urgent problems, and one short row for each node
// (docs/reference/http.md, "Status").
class FleetStatus {
 public:
  static constexpr std::size_t kProblemsMax = 100;

  // With `only`, the status covers that one node. With a limited `scope`, it has only those
  // devices, and of their problems only that they are offline.
  explicit FleetStatus(const node::NodeReport& report, const std::optional<NodeId>& only = {},
                       const feature::Status& features = {}, const series::DeviceScope& scope = {});

  std::string to_json() const;
  // Returns JSON that lists only the nodes that differ from `before`; nothing if all is the same.
  std::optional<std::string> changes_since(const FleetStatus& before) const;

 private:
  std::string json_with(const std::vector<std::string>& rows, bool complete) const;

  UtcMicros time_;
  std::string summary_;            // the status as a JSON object, without its time and node list
  std::vector<std::string> rows_;  // one JSON array for each node, sorted by node id
};

}  // namespace dunlin::api
