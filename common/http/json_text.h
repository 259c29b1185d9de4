#pragma once

#include <nlohmann/json.hpp>
#include <string>

namespace dunlin {

// Returns the string under a key of untrusted JSON; "" if the value is absent or not a string.
inline std::string text_of(const nlohmann::json& from, const char* key) {
  if (!from.is_object()) return {};
  const auto found = from.find(key);
  return found != from.end() && found->is_string() ? found->get<std::string>() : std::string();
}

}  // namespace dunlin
