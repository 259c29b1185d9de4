#pragma once

#include <string>
#include <vector>

#include "common/base/problems/problem.h"
#include "common/node/node_view.h"

namespace dunlin::api {

// The status names a stream that has had no reading for longer.
inline constexpr std::uint64_t kSilentSecondsMax = 3600;

// Returns the problems of the node that made the report: with its broker, disk and quarantine.
std::vector<Problem> own_problems(const node::NodeReport& report);

// Returns the problems of any node of the report. `offline` says that the node does not report.
std::vector<Problem> problems_of(const replication::NodeStatus& node, bool offline,
                                 const node::NodeReport& report);

}  // namespace dunlin::api
