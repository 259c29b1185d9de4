#pragma once

#include <optional>
#include <string>

#include "gateway/corrections/correction_request.h"
#include "gateway/corrections/known_names.h"
#include "gateway/corrections/word_ranges.h"

namespace dunlin::corrections {

// Returns the value of the words from `first` up to `end`, cast to `type` if that is given. Returns
// nothing if they read a column of the stream.
std::optional<Value> constant_value(Reader& reader, const std::string& sql, const Words& words,
                                    std::size_t first, std::size_t end, const char* type = nullptr);

// Checks the correction's condition, and moves its parts that test tags, devices and the time into
// the members that the index can use.
Result<void> split_condition(Reader& reader, const KnownNames& names, Correction& correction);

}  // namespace dunlin::corrections
