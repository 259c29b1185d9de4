#pragma once

#include <string>
#include <vector>

#include "common/log/entry.h"

namespace dunlin::cli {

// Asks a gateway (GET /v1/nodes) for the last stored entry of each of a node's logs. The result is
// empty for an unknown node, and limited to the 256 longest logs to fit in a revocation. The
// authority will sign it, so `url` must be http://127.0.0.1:PORT to rule out tampering in transit.
// Returns `invalid_argument` for other URLs, `io` if the gateway does not respond.
Result<std::vector<Revoke::End>> ends_of(const std::string& url, const NodeId& node);

}  // namespace dunlin::cli
