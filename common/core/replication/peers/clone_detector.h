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
  // Records the startup nonce and message counter that a node has announced. Returns true if they
  // show that two machines run with the node's key.
  bool heard(Nonce nonce, std::uint64_t counter);
  bool cloned() const { return turns_ >= kTurns; }

 private:
  static constexpr std::size_t kKnownMax = 4;
  static constexpr int kTurns = 3;
  struct Instance {
    Nonce nonce;
    std::uint64_t counter = 0;
  };
  // The runs of the node's process that we have heard from. The current run comes last.
  std::vector<Instance> known_;
  int turns_ = 0;
};

}  // namespace dunlin::replication
