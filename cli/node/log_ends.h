#pragma once

#include <string>
#include <vector>

#include "cli/node/target.h"
#include "common/log/entry.h"

namespace dunlin::cli {

// Asks a gateway (GET /v1/nodes) for the last stored entry of each of a node's logs. Returns at
// most the 256 longest logs, which fit into a revocation, and none for an unknown node.
//
// Returns `invalid_argument` for plain HTTP to another machine, because the authority will sign the
// answer and nobody may alter it in transit. Other errors are those of NodeClient.
Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node);

}  // namespace dunlin::cli
