#pragma once

#include <string_view>

#include "common/api/guard.h"
#include "common/api/http_api.h"
#include "common/node/node_view.h"
#include "common/telemetry/snapshot.h"

namespace dunlin::api {

std::string_view name_of(Role role);
std::string_view name_of(replication::PeerState state);

// Returns whether to monitor a node's lag and silence. Returns false for this node, the authority
// and revoked nodes.
bool is_awaited(const replication::NodeStatus& node, const node::NodeReport& report);

// The log entries that are known to exist but have not reached this node.
struct Lag {
  std::uint64_t entries = 0;
  Duration age{};  // age of the oldest missing entry; 0 = none
};
Duration lag_of(const replication::LogStatus& log, const Moment& now);
Lag lag_of(const replication::NodeStatus& node, const Moment& now);

// Collects the values of /metrics: the state of the node, the process and its inputs. Reads files
// in /proc and the node's certificate.
telemetry::Snapshot make_snapshot(const node::NodeReport& report, const Guard& guard,
                                  const HttpApiOptions& options);

}  // namespace dunlin::api
