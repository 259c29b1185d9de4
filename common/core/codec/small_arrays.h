#pragma once

#include <algorithm>
#include <cstring>
#include <span>

// Comparisons and copies for the codecs' inner loops. A call of the C library costs more than the
// work on a few elements, so these functions make it only for long arrays.
namespace dunlin {

// Returns whether all integers or enumerators of a span are equal. The span must not be empty.
template <typename T>
bool all_equal(std::span<const T> values) {
  if (values.front() != values.back()) return false;
  if (values.size() > 32)  // compare each element with the next one
    return std::memcmp(values.data(), values.data() + 1, values.size_bytes() - sizeof(T)) == 0;
  return std::ranges::all_of(values, [&](T each) { return each == values.front(); });
}

// Copies the first and the last kBytes bytes.
template <std::size_t kBytes>
void copy_ends(char* to, const char* from, std::size_t size) {
  std::memcpy(to, from, kBytes);
  std::memcpy(to + size - kBytes, from + size - kBytes, kBytes);
}

// Does what memcpy() does. The pointers may be null if `size` is 0.
// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
inline void copy_bytes(void* target, const void* source, std::size_t size) {
  char* const to = static_cast<char*>(target);
  const char* const from = static_cast<const char*>(source);
  if (size > 32) {
    std::memcpy(to, from, size);
  } else if (size >= 16) {
    copy_ends<16>(to, from, size);
  } else if (size >= 8) {
    copy_ends<8>(to, from, size);
  } else if (size >= 4) {
    copy_ends<4>(to, from, size);
  } else if (size > 0) {
    copy_ends<1>(to, from, size);
    to[size / 2] = from[size / 2];
  }
}

}  // namespace dunlin
