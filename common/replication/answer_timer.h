#pragma once

#include <array>

#include "common/base/random.h"
#include "common/base/time.h"

namespace dunlin::replication {

// Draws the delay before a node answers a message that many nodes heard. The first answer cancels
// the others, so few nodes should be early. Each of N nodes waits
//
//   c * log(1 + u * (N - 1)) / log(N),  u uniform in [0, 1),  c = max(200 ms, 20 * p95 of the echo)
//
// The echo is the time in which the broker returns a node's own message. Gateways answer in the
// first tenth of c and agents after it. So agents answer only where no gateway is.
class AnswerTimer {
 public:
  // Records how long the broker took to echo one of this node's messages.
  void echoed(Duration after);
  // Returns a random delay. `nodes` is the number of nodes that could answer, including this one.
  Duration draw(Random& random, std::size_t nodes, bool gateway) const;
  Duration span() const;  // returns the longest delay that draw() can choose

 private:
  std::array<Duration, 32> echoes_{};  // ring buffer of the latest echo times
  std::size_t heard_ = 0;
};

// Returns log2(x), rounded down, for x >= 1. Argument and result are fixed-point numbers with 16
// fractional bits.
std::uint64_t log2_fixed(std::uint64_t x);

}  // namespace dunlin::replication
