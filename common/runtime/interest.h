#pragma once

#include <string>

#include "common/log/stored.h"
#include "common/replication/interest.h"

namespace dunlin::runtime {

// Serialises an agent's cell (its group within the fleet) and interest (whose logs it replicates),
// so that the next startup can detect a change. `former` is the result from the previous startup,
// or ""; it is needed to compute the flag that has_left_backbone() reads.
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
