#pragma once

#include <nlohmann/json.hpp>
#include <set>

#include "cli/client/target.h"
#include "common/base/ids.h"

namespace dunlin::cli {

// Asks a gateway (GET /v1/nodes) where the logs of these nodes end, and whether it hears the nodes.
// Returns the report that gateway/server/authority/revocation.h needs.
//
// Returns `invalid_argument` for plain HTTP to another machine, because the authority will sign the
// answer and nobody may alter it in transit. Other errors are those of NodeClient.
Result<nlohmann::json> report_about(const Target& gateway, const std::set<NodeId>& nodes);

}  // namespace dunlin::cli
