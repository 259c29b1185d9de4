#pragma once

#include "common/core/log/writer.h"
#include "gateway/history/job.h"

// Keeps definitions, which stay in the log for good, from taking the memory and the room of
// readings (docs/internals/history.md#definitions).
namespace dunlin::gateway::history {

// Marks the unused definitions of a node's purged streams, if they are many.
Result<void> mark_purged_definitions(Job& job, const NodeId& node);

// The definitions that do not count against max_bytes.
struct ExemptDefinitions {
  std::uint64_t bytes = 0;            // an estimate of their room in the file
  std::optional<Writer> writer = {};  // the one that is furthest beyond its share
};
// Reads all definitions.
Result<ExemptDefinitions> find_exempt_definitions(storage::Connection& db, const Catalog& catalog,
                                                  std::uint64_t bytes_max);

}  // namespace dunlin::gateway::history
