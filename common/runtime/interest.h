#pragma once

#include <string>

#include "common/log/stored.h"
#include "common/replication/interest.h"

namespace dunlin::runtime {

// Returns a text that records an agent's cell (group of nodes) and whose logs it replicates. The
// agent saves the text to detect a change at its next startup. `former` is the text saved before,
// or "". The new text inherits from it whether the agent once replicated the whole fleet.
std::string text_of(const replication::Interest& interest, const std::string& cell,
                    const std::string& former);
// Given a result of text_of(), returns whether the agent used to replicate the whole fleet but no
// longer does. Such an agent has left the "backbone", the MQTT topics that gateways share.
bool has_left_backbone(const std::string& text);

// Returns whether an agent with this replication setting should delete its copies of the logs of
// `node`. Does not apply to logs of table changes. An agent that replicates its cell (group of
// nodes) retains the logs of nodes without a certificate, because their cell is unknown.
bool is_unwanted(const replication::Interest& interest, const std::string& cell,
                 const KnownNode& node);

}  // namespace dunlin::runtime
