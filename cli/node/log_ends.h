#pragma once

#include <string>
#include <vector>

#include "cli/node/target.h"
#include "common/log/entry.h"

namespace dunlin::cli {

// Asks a gateway (GET /v1/nodes) for the last stored entry of each of a node's logs. The result is
// empty for an unknown node, and limited to the 256 longest logs to fit in a revocation. The
// authority will sign it, so nobody may change it in transit: plain HTTP to another machine gives
// `invalid_argument`. Other errors are those of NodeClient.
Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node);

}  // namespace dunlin::cli
