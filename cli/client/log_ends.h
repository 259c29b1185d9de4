#pragma once

#include <string>
#include <vector>

#include "cli/client/target.h"
#include "common/core/log/entry.h"

namespace dunlin::cli {

// Asks a gateway (GET /v1/nodes) for the last stored entry of each of a node's logs, and for the
// entries before gaps: the first gap of each log, and 128 further ones. Returns none for an unknown
// node.
//
// Returns `invalid_argument` for plain HTTP to another machine, because the authority will sign the
// answer and nobody may alter it in transit. Other errors are those of NodeClient.
Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node);

}  // namespace dunlin::cli
