#pragma once

#include <string>

#include "common/core/log/stored.h"
#include "common/core/replication/receive/interest.h"

namespace dunlin::node {

// Returns an agent's replication setting as text, which the agent saves to detect a change at its
// next startup. Pass the previously saved text, or "", as `former`. The result also remembers
// whether the agent has ever replicated the whole fleet.
std::string text_of(const replication::Interest& interest, const std::string& cell,
                    const std::string& former);
// Returns whether the saved setting `text` says that the agent used to replicate the whole fleet
// but no longer does. Such an agent stops using the MQTT topics that gateways share (the backbone).
bool has_left_backbone(const std::string& text);

// Returns whether an agent with this replication setting should delete its copies of the logs of
// `node`. Does not apply to logs of table changes. An agent that replicates its cell (group of
// nodes) retains the logs of nodes without a certificate, because their cell is unknown.
bool is_unwanted(const replication::Interest& interest, const std::string& cell,
                 const KnownNode& node);

}  // namespace dunlin::node
