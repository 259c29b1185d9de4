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

// Returns `timeout` if the gateway knows one of the `others`, but does not hear it now.
Result<void> check_hears(const Target& gateway, const std::vector<NodeId>& others);

// Returns the ends that leave valid whatever one of the two lists does.
std::vector<Revoke::End> merge_ends(std::vector<Revoke::End> ends,
                                    const std::vector<Revoke::End>& more);

}  // namespace dunlin::cli
