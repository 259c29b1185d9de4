#pragma once

#include <optional>

#include "common/core/log/entry.h"

namespace dunlin {

// Names an agent's entry, whichever log it moves to. A run is a stretch of entries that one start
// of the program has appended to one log.
struct EntryId {
  std::uint64_t run = 0;  // random
  Seq position = 0;       // the entry's number in the log where it was first written
  bool operator==(const EntryId&) const = default;
};

// An operation of track 0. The entries of `track` from `first` on have consecutive ids, up to the
// next such operation.
struct Lineage {
  static constexpr std::uint64_t kCode = 10;
  Track track;
  Seq first = 0;
  EntryId id;  // of the entry `first`
  bool operator==(const Lineage&) const = default;
};

Op lineage_op(const Lineage& lineage);
// Returns nothing for any other operation, or a malformed one.
std::optional<Lineage> lineage_in(const Op& op);

}  // namespace dunlin
