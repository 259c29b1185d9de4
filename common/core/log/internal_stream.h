#pragma once

#include <string_view>

namespace dunlin {

// Returns whether Dunlin writes a stream for its own use, such as "@reports". Lists of streams
// leave such a stream out, but users can read it by its name.
inline bool is_internal_stream(std::string_view name) {
  return name.starts_with('@');
}

}  // namespace dunlin
