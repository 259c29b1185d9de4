#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/expression/expression.h"

// How people spell durations and numbers, beside the way in which nodes store them. Thread-safe.
namespace dunlin::expression {

struct DurationInWords {
  std::size_t size = 0;  // of the words
  std::string brief;     // such as "5m"
};
// Reads a duration such as "5 minutes" or "5 min" at the start of a text. Returns nothing for one
// that is brief already.
std::optional<DurationInWords> duration_in_words(std::string_view text);

// Returns an expression with brief durations in place of those in words, which nodes of 0.5.0 do
// not read. Returns nothing for a text that parse() refuses.
std::optional<std::string> with_brief_durations(std::string_view source, Place place);

// Returns advice if a text begins like "21,5", or with a typographic minus.
std::optional<Error> misspelt_number(std::string_view text);

}  // namespace dunlin::expression
