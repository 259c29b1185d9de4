#pragma once

#include <string>
#include <vector>

#include "cli/client/target.h"
#include "common/core/log/entry.h"

namespace dunlin::cli {

// All revocations share one message, so one that lists more logs than this is expensive.
inline constexpr std::size_t kRevokedLogsUsual = 256;

// Asks a gateway (GET /v1/nodes) for the last stored entry of each of a node's logs, and for the
// last one before each gap. Returns the longest logs first, and none for an unknown node. If there
// are over 256, leaves out the metadata logs that no reading needs.
//
// Returns `invalid_argument` for plain HTTP to another machine, because the authority will sign the
// answer and nobody may alter it in transit. Other errors are those of NodeClient.
Result<std::vector<Revoke::End>> ends_of(const Target& gateway, const NodeId& node);

}  // namespace dunlin::cli
