#pragma once

#include <optional>
#include <vector>

#include "common/core/codec/cbor.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"

namespace dunlin {

// Says which runs of an agent have written a log. A run lasts from a start of the program to its
// end. Two branches of a log share an entry exactly if the same run wrote it in both.
struct Lineage {
  static constexpr std::uint64_t kCode = 10;  // of its operation
  static constexpr std::size_t kRunsMax = 32;
  // An agent adds the operation to each entry whose number is a multiple of this, and to the entry
  // that follows so many canonical bytes without one. The tail that gateways keep is longer.
  static constexpr Seq kEveryEntries = 256;
  static constexpr std::size_t kEveryBytes = 64 * 1024;

  struct Run {
    Seq first = 0;         // it wrote all entries from here to the next run
    std::uint32_t id = 0;  // random
    bool operator==(const Run&) const = default;
  };
  std::vector<Run> runs;  // the newest ones, in ascending order

  // Appends a run, and forgets the oldest one beyond kRunsMax.
  void add(Run run);
  // Returns the least and the greatest number that the last entry shared with another branch can
  // have; 0 stands for none. Looks only up to entry `last`, which both lineages must describe.
  Interval last_shared(const Lineage& other, Seq last) const;
  bool operator==(const Lineage&) const = default;
};

void encode_lineage(CborWriter& writer, const Lineage& lineage);
Result<Lineage> decode_lineage(CborReader& reader);  // takes any input

// Builds the operation, which stands last in its entry and describes the entries before that one.
Op lineage_op(const Lineage& lineage);
bool is_lineage(const Op& op);
// Returns nothing for an entry without the operation, or with a malformed one.
std::optional<Lineage> lineage_in(const Entry& entry);

}  // namespace dunlin
