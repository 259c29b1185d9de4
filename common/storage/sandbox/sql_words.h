#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace dunlin::storage {

// A token of SQL: a word, a quoted text or a single character.
struct Word {
  std::string text;       // the word in lower case, without quotes
  std::size_t begin = 0;  // offset in the SQL text
  std::size_t end = 0;
  int depth = 0;  // number of parentheses around the word
  bool quoted = false;
};

// Returns the token after `previous`, or nothing at the end. Skips blanks and comments.
std::optional<Word> next_word(std::string_view sql, const Word& previous = {});
// Returns all tokens except final semicolons.
std::vector<Word> words_of(std::string_view sql);

// Returns whether `words` has this text without quotes at an index, which may be out of range.
inline bool is(const std::vector<Word>& words, std::size_t at, std::string_view text) {
  return at < words.size() && !words[at].quoted && words[at].text == text;
}

}  // namespace dunlin::storage
