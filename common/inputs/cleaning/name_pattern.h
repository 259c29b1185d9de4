#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace dunlin::inputs {

// Matches `text` against a pattern in which `*` stands for any text and `?` for one digit. Returns
// what each wildcard has matched; an earlier `*` takes as little as it can.
std::optional<std::vector<std::string>> match_wildcards(std::string_view pattern,
                                                        std::string_view text);

// Replaces each {NAME} in `text` by value_of(NAME). Returns nothing if a value is empty, or if a
// brace is not closed.
std::optional<std::string> fill_placeholders(
    std::string_view text, const std::function<std::string(const std::string&)>& value_of);

}  // namespace dunlin::inputs
