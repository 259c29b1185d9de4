#pragma once

#include <map>
#include <span>

#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/storage/sqlite.h"

// A gateway marks the stream definitions that none of its readings or rollups use. These take no
// quota (docs/internals/history.md#definitions). A mark may be missing, but is never wrong.
namespace dunlin::storage {

using DefinitionIds = std::map<Epoch, IntervalSet>;  // of one node

inline bool has_definition(const DefinitionIds& ids, Epoch epoch, std::uint64_t id) {
  const auto found = ids.find(epoch);
  return found != ids.end() && found->second.contains(id);
}

// Returns the marked definitions.
Result<DefinitionIds> unused_definitions(Connection& db, const NodeId& node);
// Returns those of them that are also marked as purged. No catalog loads these.
Result<DefinitionIds> purged_definitions(Connection& db, const NodeId& node);

// Reads the index of all chunks of the node. The result has every epoch with definitions.
Result<DefinitionIds> definitions_without_chunks(Connection& db, const NodeId& node);
// Marks those of these that the head does not use. No chunk may have been added in between.
Result<void> mark_unused(Connection& db, const NodeId& node, DefinitionIds without_chunks);
// Marks those of these as purged that are still marked as unused.
Result<void> mark_purged(Connection& db, const NodeId& node, const DefinitionIds& ids);
// Removes both marks. Call it in each transaction that adds readings.
Result<void> mark_used(Connection& db, const LogId& log, std::span<const std::uint64_t> ids);

}  // namespace dunlin::storage
