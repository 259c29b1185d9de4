#pragma once

#include <string>
#include <string_view>

namespace dunlin {

// Returns whether a text is well-formed UTF-8 (RFC 3629): no overlong forms, no surrogates, nothing
// above U+10FFFF.
bool is_utf8(std::string_view text);

// Shortens a text to `bytes_max` without cutting a character. If the result is not UTF-8, replaces
// all bytes beyond ASCII by '?'.
std::string fitted_utf8(std::string_view text, std::size_t bytes_max);

}  // namespace dunlin
