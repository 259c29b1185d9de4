#pragma once

#include <cstddef>

#include "common/series/catalog/rows.h"
#include "common/storage/history/unused_definitions.h"

namespace dunlin::series {

// Counts the definitions of one node against its quota (log/stream_quota.h). Compaction marks those
// without readings as unused, and they get only the room that the others leave.
class DefinitionQuota {
 public:
  // Reads the node's marks. `all_fit` promises that no definition exceeds the quota.
  static Result<DefinitionQuota> open(storage::Connection& db, const NodeId& node, bool all_fit);

  bool is_unused(const DefinitionRow& row) const {
    return storage::has_definition(unused_, row.epoch(), row.id());
  }
  bool is_purged(const DefinitionRow& row) const {
    return storage::has_definition(purged_, row.epoch(), row.id());
  }

  // What some definitions of one node have cost so far.
  struct Usage {
    std::size_t cost = 0;     // of the different schemas
    std::size_t repeats = 0;  // how many definitions have a schema that the node has had before
    bool fits() const;
  };

  // Returns what the used definitions, or the unused ones, are charged to.
  Usage& usage(bool unused) { return unused ? with_unused_ : used_; }

 private:
  Result<void> reserve_for_used(storage::Connection& db, const NodeId& node);

  storage::DefinitionIds unused_, purged_;
  Usage used_, with_unused_;  // the second begins with all used definitions
};

}  // namespace dunlin::series
