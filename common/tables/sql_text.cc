#include "common/tables/sql_text.h"

#include <algorithm>

namespace dunlin::tables {

using storage::Word;
using storage::words_of;

std::vector<std::string_view> split_statements(std::string_view sql) {
  std::vector<std::string_view> statements;
  std::optional<std::size_t> begin;
  for (auto word = storage::next_word(sql); word; word = storage::next_word(sql, *word)) {
    if (!word->quoted && word->text == ";") {
      begin.reset();
      continue;
    }
    if (!begin) {
      begin = word->begin;
      statements.emplace_back();
    }
    statements.back() = sql.substr(*begin, word->end - *begin);
  }
  return statements;
}

std::optional<InsertForm> insert_form(std::string_view statement) {
  const std::vector<Word> words = words_of(statement);
  std::size_t at = 1;
  while (at < words.size() && !is(words, at, "into")) ++at;  // no other statement has this keyword
  if (at >= words.size()) return std::nullopt;
  InsertForm form{.or_ignore = is(words, at - 1, "ignore")};
  at += 2;
  while (is(words, at, ".") || is(words, at, "as")) at += 2;
  if (!is(words, at, "(")) {
    form.whole_row = !is(words, at, "default");
    return form;
  }
  for (++at; at < words.size() && !is(words, at - 1, ")"); at += 2)
    form.columns.push_back(words[at].text);
  return form;
}

Conditional split_condition(std::string_view statement) {
  const std::vector<Word> words = words_of(statement);
  for (std::size_t i = 1; i + 2 < words.size(); ++i) {
    if (is(words, i, "if") && is(words, i + 1, "revision"))
      return {statement.substr(0, words[i - 1].end), statement.substr(words[i + 2].begin)};
  }
  return {statement};
}

std::optional<std::string> consensus_command(std::string_view sql) {
  const std::optional<Word> verb = storage::next_word(sql);
  if (!verb || verb->quoted || verb->text != "consensus") return std::nullopt;
  const std::vector<Word> words = words_of(sql);
  std::string command;
  for (std::size_t i = 1; i < words.size(); ++i) command += (i == 1 ? "" : " ") + words[i].text;
  return command;
}

std::vector<std::string> checks_in(std::string_view sql) {
  const std::vector<Word> words = words_of(sql);
  std::vector<std::string> checks;
  for (std::size_t open = 1; open < words.size(); ++open) {
    if (!is(words, open - 1, "check")) continue;
    std::size_t close = open + 1;
    while (close < words.size() && words[close].depth > words[open].depth) ++close;
    const std::size_t begin = words[std::min(open + 1, close - 1)].begin;
    checks.emplace_back(sql.substr(begin, words[close - 1].end - begin));
  }
  return checks;
}

bool mentions(std::string_view sql, std::string_view name) {
  return std::ranges::any_of(words_of(sql), [&](const Word& word) {
    return word.text == name && sql[word.begin] != '\'';
  });
}

std::string_view text_of(std::string_view sql, const std::vector<Word>& words, std::size_t first,
                         std::size_t end) {
  if (first >= end) return {};
  return sql.substr(words[first].begin, words[end - 1].end - words[first].begin);
}

std::string sql_name(const std::string& name) {
  const bool keyword = sqlite3_keyword_check(name.data(), static_cast<int>(name.size())) != 0;
  return keyword || name == "true" || name == "false" ? '"' + name + '"' : name;
}

std::string quoted_list(const std::vector<std::string>& names) {
  std::string list;
  for (const std::string& name : names) list += (list.empty() ? "\"" : ", \"") + name + '"';
  return list;
}

}  // namespace dunlin::tables
