#pragma once

#include <string>
#include <string_view>

namespace dunlin {

// Returns `text` in double quotes for a message: at most 60 bytes, with '?' for anything but
// printable ASCII.
std::string excerpt(std::string_view text);

// Turns any text into a stream name: keeps UTF-8 letters, digits and _.:/- and replaces every other
// byte by '_'. Cuts it to 128 bytes. Returns "" for an empty text.
std::string stream_name_from(std::string_view text);

}  // namespace dunlin
