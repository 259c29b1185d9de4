#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "cli/authority/fleet_folder.h"

namespace dunlin::cli {

// A `report` has the form of GET /v1/nodes, and is untrusted. It describes the node to be revoked,
// and the gateways. Both functions return `malformed` for another form.

// Returns the last stored entry of each of a node's logs, and the entries before gaps: the first
// gap of each log, and 128 further ones. Returns none for an unknown node.
Result<std::vector<Revoke::End>> ends_in(const nlohmann::json& report, const NodeId& node);

// Revokes a node, and leaves valid what the reporting gateway has, or an earlier revocation has
// left valid. Does not publish. Changes nothing, and returns `timeout`, if a gateway that may have
// more is away, or `not_found` if the report has no log of the node.
Result<void> revoke_as_reported(Fleet& fleet, const NodeId& node, const nlohmann::json& report,
                                UtcMicros now);

}  // namespace dunlin::cli
