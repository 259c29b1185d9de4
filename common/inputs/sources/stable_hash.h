#pragma once

#include <cstdint>
#include <string_view>

namespace dunlin::inputs {

// Adds a text to an FNV-1a hash. Unlike std::hash, it is equal in all builds, so files may keep it.
inline std::uint64_t stable_hash(std::string_view text, std::uint64_t hash = 0xcbf29ce484222325) {
  constexpr std::uint64_t kPrime = 0x100000001b3;
  for (const char c : text) hash = (hash ^ static_cast<unsigned char>(c)) * kPrime;
  return (hash ^ '\n') * kPrime;
}

}  // namespace dunlin::inputs
