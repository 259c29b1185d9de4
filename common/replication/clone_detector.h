#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/ids.h"

namespace dunlin::replication {

// Detects two machines that run with the key of one node. Each Hello carries a counter and a nonce
// that the node draws at startup, so a single machine never goes back to an earlier nonce. The
// detector reports a clone when an earlier nonce has reappeared three times with a greater counter.
// A single reappearance may just be a delayed message.
class CloneDetector {
 public:
  // Records a Hello's nonce and counter. Returns true if this Hello reveals a clone.
  bool heard(Nonce nonce, std::uint64_t counter);
  bool cloned() const { return turns_ >= kTurns; }

 private:
  static constexpr std::size_t kKnownMax = 4;
  static constexpr int kTurns = 3;
  struct Instance {
    Nonce nonce;
    std::uint64_t counter = 0;
  };
  std::vector<Instance> known_;  // the known runs of the node; the current one is last
  int turns_ = 0;
};

}  // namespace dunlin::replication
