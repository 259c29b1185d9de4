// Replaces the agent's ECDSA, which would take most of the time of tests.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>

namespace dunlin::test {

// While this is set, the agent uses its real ECDSA.
inline bool micro_uses_ecdsa = false;

// Returns the hash, followed by the end of the key. Both forms of a key end with the public point.
inline std::array<uint8_t, 64> fast_signature(std::span<const uint8_t> key,
                                              std::span<const uint8_t, 32> hash) {
  std::array<uint8_t, 64> signature;
  std::copy(key.end() - 32, key.end(), std::copy(hash.begin(), hash.end(), signature.begin()));
  return signature;
}

}  // namespace dunlin::test
