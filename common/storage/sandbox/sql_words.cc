#include "common/storage/sandbox/sql_words.h"

#include "common/base/text/text.h"

namespace dunlin::storage {

namespace {

bool is_word_character(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
         static_cast<unsigned char>(c) >= 0x80;
}

// Returns the offset just past the SQL comment at `at`, or `at` if no comment starts there.
std::size_t skip_comment(std::string_view sql, std::size_t at) {
  const std::string_view rest = sql.substr(at);
  if (!rest.starts_with("--") && !rest.starts_with("/*")) return at;
  const std::string_view close = rest.starts_with("--") ? "\n" : "*/";
  const std::size_t end = sql.find(close, at + 2);
  return end == std::string_view::npos ? sql.size() : end + close.size();
}

// Returns the offset just past the quoted string or identifier at `at`. Skips escaped quotes.
std::size_t end_of_quote(std::string_view sql, std::size_t at) {
  const char close = sql[at] == '[' ? ']' : sql[at];
  while (true) {
    at = sql.find(close, at + 1);
    if (at == std::string_view::npos) return sql.size();
    if (at + 1 == sql.size() || sql[at + 1] != close || close == ']') return at + 1;
    ++at;
  }
}

}  // namespace

std::optional<Word> next_word(std::string_view sql, const Word& previous) {
  std::size_t at = previous.end;
  while (true) {
    at = sql.find_first_not_of(" \t\r\n", at);
    if (at == std::string_view::npos) return std::nullopt;
    const std::size_t after = skip_comment(sql, at);
    if (after == at) break;
    at = after;
  }
  const char c = sql[at];
  const bool quoted = c == '\'' || c == '"' || c == '`' || c == '[';
  std::size_t end = quoted ? end_of_quote(sql, at) : at + 1;
  while (is_word_character(c) && end < sql.size() && is_word_character(sql[end])) ++end;
  const bool opened = !previous.quoted && previous.text == "(";
  const int depth = previous.depth + (opened ? 1 : 0) - (c == ')' ? 1 : 0);
  const std::string_view text =
      quoted && end - at >= 2 ? sql.substr(at + 1, end - at - 2) : sql.substr(at, end - at);
  return Word{lower(text), at, end, depth, quoted};
}

std::vector<Word> words_of(std::string_view sql) {
  std::vector<Word> words;
  for (auto word = next_word(sql); word; word = next_word(sql, *word)) words.push_back(*word);
  while (is(words, words.size() - 1, ";")) words.pop_back();
  return words;
}

}  // namespace dunlin::storage
