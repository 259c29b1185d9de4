#pragma once

#include <cstdint>

namespace dunlin {

// The SplitMix64 generator (Steele, Lea, Flood 2014). A seed yields the same sequence on every
// platform. Not cryptographically secure; use the generator in security/ for secrets.
class Random {
 public:
  explicit Random(std::uint64_t seed) : state_(seed) {}

  std::uint64_t next() {
    std::uint64_t z = (state_ += 0x9e3779b97f4a7c15ULL);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ULL;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebULL;
    return z ^ (z >> 31);
  }
  // Returns a uniform number in [0, bound); bound > 0. The bias is negligible for bounds far below
  // 2^64.
  std::uint64_t below(std::uint64_t bound) { return next() % bound; }
  // Returns a uniform number in [0, 1).
  double unit() { return static_cast<double>(next() >> 11) * 0x1.0p-53; }

 private:
  std::uint64_t state_;
};

}  // namespace dunlin
