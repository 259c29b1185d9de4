#pragma once

#include <string>
#include <utility>
#include <vector>

#include "common/storage/sandbox/sql_words.h"

namespace dunlin::corrections {

using Words = std::vector<storage::Word>;
using storage::is;

// Returns the text of the words from `first` up to `end`, without that one.
std::string text_between(const std::string& sql, const Words& words, std::size_t first,
                         std::size_t end);

// Splits the words from `first` up to `end` at the commas of the first word's level.
std::vector<std::pair<std::size_t, std::size_t>> items_of(const Words& words, std::size_t first,
                                                          std::size_t end);

}  // namespace dunlin::corrections
