#pragma once

#include <string>

#include "common/log/stored.h"
#include "common/replication/interest.h"

namespace dunlin::runtime {

// Returns a text that identifies an interest in a cell, to notice a change at the next start.
// `former` is the text of the previous start, or "". Once an agent has stopped keeping the logs of
// the whole fleet, all later texts say that it left the backbone.
std::string text_of(const replication::Interest& interest, const std::string& cell,
                    const std::string& former);
// Returns whether the text says that the agent left the backbone.
bool has_left_backbone(const std::string& text);

// Returns whether an agent that keeps logs of others no longer wants those of `node`. The node's
// logs depend on its track 0, so one answer covers them all, except its logs for tables. Without an
// authority a node's cell is unknown. Logs from a former, wider interest then stay until retention
// deletes them.
bool is_unwanted(const replication::Interest& interest, const std::string& cell,
                 const KnownNode& node);

}  // namespace dunlin::runtime
