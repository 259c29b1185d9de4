#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace dunlin::config {

// Returns the name in `known` that `word` probably meant: the one with the smallest edit distance
// (insert, delete, replace or swap of neighbours). The largest allowed distance is a third of the
// word's length, clamped to between 1 and 2. Returns "" if no name is near.
std::string nearest(std::string_view word, const std::vector<std::string>& known);

// Returns `; did you mean "x"?` for the nearest name, or "".
std::string did_you_mean(std::string_view word, const std::vector<std::string>& known);

}  // namespace dunlin::config
