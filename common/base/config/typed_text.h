#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/config/tree.h"

// Reads settings as people type, paste and save them: in configuration files, and on a card.
namespace dunlin::config {

// Parses a file like parse_toml(), with the same line numbers. The file is UTF-8, unless it has a
// byte-order mark. It may have any line ends, curly quotes, no-break spaces and the fences of a
// code block. An [[input]] may have single brackets, and capitals in its keys, booleans, `type`,
// `preset` and `format`. All other valid TOML keeps its meaning.
Result<Tree> parse_typed_toml(std::string_view bytes, const std::string& name,
                              Mistake* syntax_error = nullptr);

// Splits a text at LF, CRLF or CR.
std::vector<std::string> split_lines(std::string_view text);
// Replaces typographic quotes and apostrophes by those of ASCII.
std::string straight_quotes(std::string text);
// Replaces no-break spaces by plain ones, and removes spaces without a width.
std::string plain_spaces(std::string text);
// Returns whether a line begins or ends a code block of Markdown.
bool is_code_fence(std::string_view line);

}  // namespace dunlin::config
