#pragma once

#include <string>

#include "common/log/stored.h"
#include "common/replication/interest.h"

namespace dunlin::runtime {

// Encodes the agent's cell and its interest (whose logs it replicates) as text, so that the next
// start can detect a change. `former` is the text of the previous start, or "". The new text
// carries over from `former` the flag for has_left_backbone().
std::string text_of(const replication::Interest& interest, const std::string& cell,
                    const std::string& former);
// Returns whether a result of text_of() says that the agent once replicated the whole fleet and no
// longer does. Such an agent has left the backbone, the topics that gateways share.
bool has_left_backbone(const std::string& text);

// Returns whether an agent with this `interest` should delete its copies of the logs of `node`. The
// answer covers all of the node's logs except those with table changes. Only a certificate tells a
// node's cell, so an agent that replicates its cell keeps the logs of uncertified nodes.
bool is_unwanted(const replication::Interest& interest, const std::string& cell,
                 const KnownNode& node);

}  // namespace dunlin::runtime
