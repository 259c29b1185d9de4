#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "gateway/server/authority/fleet_folder.h"

namespace dunlin::server {

// A `report` has the form of GET /v1/nodes, and is untrusted. It describes the node to be revoked,
// and the gateways. All functions return `malformed` for another form.

// Returns the last stored entry of each of a node's logs, and the entries before gaps: the first
// gap of each log, and 128 further ones. Returns none for an unknown node.
Result<std::vector<Revoke::End>> ends_in(const nlohmann::json& report, const NodeId& node);

// Revokes a node, and leaves valid what the reporting gateway has, or an earlier revocation has
// left valid. Does not publish. Changes nothing, and returns `timeout`, if a gateway that may have
// more is away, or `not_found` if the report has no log of the node.
Result<void> revoke_as_reported(Fleet& fleet, const NodeId& node, const nlohmann::json& report,
                                UtcMicros now);

// Revokes a node whose card has moved to another board. Leaves valid what an earlier revocation or
// else the report does, and the later entries `on_card`. Never takes back an invalidation. Waits
// for no gateway, because one that has more than the card says so in its status.
Result<void> revoke_with_card(Fleet& fleet, const NodeId& node, const nlohmann::json& report,
                              std::vector<Revoke::End> on_card, UtcMicros now);

}  // namespace dunlin::server
