#pragma once

#include "gateway/history/job.h"

// Keeps definitions, which stay in the log for good, from taking memory and columns
// (docs/internals/history.md#definitions).
namespace dunlin::gateway::history {

// Marks the unused definitions of a node's purged streams, if they are many.
Result<void> mark_purged_definitions(Job& job, const NodeId& node);

}  // namespace dunlin::gateway::history
