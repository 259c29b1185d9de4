#pragma once

#include <nlohmann/json.hpp>
#include <string_view>

namespace dunlin {

// Returns whether JSON has more than 100 levels of arrays and objects. The library copies, compares
// and writes values by recursion, so a deep value would overflow the stack.
inline bool nests_too_deeply(std::string_view json) {
  constexpr int kDepthMax = 100;
  int depth = 0;
  bool quoted = false;
  for (std::size_t i = 0; i < json.size() && depth <= kDepthMax; ++i) {
    const char c = json[i];
    if (quoted && c == '\\') ++i;
    if (c == '"') quoted = !quoted;
    if (!quoted) depth += (c == '[' || c == '{') - (c == ']' || c == '}');
  }
  return depth > kDepthMax;
}

// Parses JSON from any source. The result `is_discarded()` if the text is malformed or nests too
// deeply. Its at(), value() and get() then throw, as they do for any value of the wrong type.
template <typename Json = nlohmann::json>
Json parse_json(std::string_view text) {
  if (nests_too_deeply(text)) return Json(Json::value_t::discarded);
  return Json::parse(text, nullptr, false);
}

}  // namespace dunlin
