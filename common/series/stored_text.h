#pragma once

#include <cmath>
#include <optional>
#include <string_view>

#include "common/base/text.h"

namespace dunlin::query {

// Returns the finite number that a stored text spells, such as "9.5". Returns nothing for a word.
inline std::optional<double> number_in_text(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  const std::optional<double> number = number_from<double>(text);
  return number && std::isfinite(*number) ? number : std::nullopt;
}

}  // namespace dunlin::query
