#pragma once

#include "common/formats/parser.h"

namespace dunlin::formats {

// format = "regex": the named groups of regular expressions are the values of a reading. A line, or
// a telegram of the P1 port, gives one reading, unless no pattern matches.
// Reads the keys that docs/reference/configuration.md describes, and returns a maker of parsers.
std::function<std::unique_ptr<Parser>()> regex_parsers(config::Table& table);

}  // namespace dunlin::formats
