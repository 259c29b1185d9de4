#pragma once

#include <array>

#include "common/base/random.h"
#include "common/base/time/time.h"

namespace dunlin::replication {

// Chooses a random delay before this node answers a broadcast that many nodes could answer. The
// first answer cancels all others, so the distribution lets only a few of the N nodes be early:
//
//   delay = c * log(1 + u * (N - 1)) / log(N),  u uniform in [0, 1)
//
// c is 20 times the round-trip time to the broker (95th percentile), between 200 ms and 20 s.
// Gateways use the first tenth of c and agents the rest, so that gateways answer first.
class AnswerTimer {
 public:
  // Records a round-trip time: how long the broker took to deliver our own message back to us.
  void echoed(Duration after);
  // Returns a random delay. `nodes` is the number of nodes that could answer, including this one.
  Duration draw(Random& random, std::size_t nodes, bool gateway) const;
  Duration span() const;  // returns the longest delay that draw() can choose

 private:
  std::array<Duration, 32> echoes_{};  // ring buffer of the latest round-trip times
  std::size_t heard_ = 0;
};

// Returns log2(x), rounded down, for x >= 1. Argument and result are fixed-point numbers with 16
// fractional bits.
std::uint64_t log2_fixed(std::uint64_t x);

}  // namespace dunlin::replication
