#pragma once

#include <string>
#include <string_view>

namespace dunlin::formats {

// Returns `text` in double quotes for a message: at most 60 bytes, with '?' for control characters.
// A text that is not UTF-8 keeps only its ASCII.
std::string excerpt(std::string_view text);

// Returns `text` without the spaces and tabs at both ends.
inline std::string_view without_blanks(std::string_view text) {
  while (text.starts_with(' ') || text.starts_with('\t')) text.remove_prefix(1);
  while (text.ends_with(' ') || text.ends_with('\t')) text.remove_suffix(1);
  return text;
}

// Turns any text into a stream name: keeps UTF-8 letters, digits and _.:/- and replaces every other
// byte by '_'. Cuts it to 128 bytes. Returns "" for an empty text.
std::string stream_name_from(std::string_view text);

}  // namespace dunlin::formats
