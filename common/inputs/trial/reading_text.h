#pragma once

#include <string>
#include <string_view>

#include "dunlin/stream.h"

namespace dunlin::inputs {

// Returns one row for people, without its time: "meter{slave=1}  power=1500 W".
std::string reading_text(const StreamSchema& schema, const Rows& rows, std::size_t row);

// Makes foreign bytes safe to show. Writes control characters as \xNN, and also all bytes beyond
// ASCII if the text is not UTF-8. A result of more than `bytes_max` is cut, and ends with "...".
std::string shown_text(std::string_view bytes, std::size_t bytes_max);

}  // namespace dunlin::inputs
