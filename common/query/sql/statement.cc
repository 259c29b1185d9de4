#include "common/query/sql/statement.h"

#include <algorithm>

#include "common/storage/sql_words.h"

namespace dunlin::query {

namespace {

bool is_one_of(const storage::Word& word, std::initializer_list<std::string_view> texts) {
  return !word.quoted && word.depth == 0 && std::ranges::find(texts, word.text) != texts.end();
}

}  // namespace

StatementKind kind_of_statement(std::string_view sql) {
  std::optional<storage::Word> word = storage::next_word(sql);
  while (word && is_one_of(*word, {";"})) word = storage::next_word(sql, *word);
  // After WITH, the verb is the first word that follows a parenthesis and does not go on with the
  // list of common tables.
  for (bool in_list = word && is_one_of(*word, {"with"}); in_list;) {
    const bool closed = is_one_of(*word, {")"});
    word = storage::next_word(sql, *word);
    in_list = word && (!closed || is_one_of(*word, {"as", ","}));
  }
  if (!word) return StatementKind::reads;
  const auto defines = [&] { return is_one_of(*word, {"create", "alter", "drop", "migration"}); };
  if (defines()) return StatementKind::defines;
  bool writes = is_one_of(*word, {"insert", "update", "delete", "replace", "consensus", "begin"});
  if (!writes && !is_one_of(*word, {"pragma"})) return StatementKind::reads;
  for (bool first = false; word && sql.find(';') != sql.npos;
       word = storage::next_word(sql, *word)) {
    if (first && defines()) return StatementKind::defines;
    writes = writes || (first && !is_one_of(*word, {";"}));
    first = is_one_of(*word, {";"});
  }
  return writes ? StatementKind::writes : StatementKind::reads;
}

std::optional<std::string> from_both_ends(
    std::string_view sql, const std::function<bool(const std::string&)>& has_readings) {
  const std::vector<storage::Word> words = storage::words_of(sql);
  std::size_t at = 0;
  const auto eat = [&](std::string_view token) { return is(words, at, token) && ++at > 0; };
  const auto is_min = [](const storage::Word& word) { return word.text == "min"; };
  if (!eat("select") || std::ranges::none_of(words, is_min)) return std::nullopt;
  do {
    const bool as_text = eat("time_text");
    if (!((!as_text || eat("(")) && (eat("min") || eat("max")) && eat("(") && eat("time") &&
          eat(")") && (!as_text || eat(")"))))
      return std::nullopt;
    if (eat("as")) ++at;
  } while (eat(","));
  if (!eat("from") || at == words.size()) return std::nullopt;
  const storage::Word& table = words[at++];
  if (table.quoted || !has_readings(table.text) || (at < words.size() && !eat("where")))
    return std::nullopt;
  for (const std::string_view clause :
       {"group", "having", "order", "limit", "union", "except", "intersect", "window", ";"}) {
    if (std::ranges::count(words, clause, &storage::Word::text) > 0) return std::nullopt;
  }
  const std::string head(sql.substr(0, table.begin));
  const std::string source(sql.substr(table.begin, words.back().end - table.begin));
  // The comparison `time >= ...` filters out NULL times, which ORDER BY would put first.
  return "WITH all_times AS NOT MATERIALIZED (SELECT time FROM " + source + ") " + head +
         "(SELECT (SELECT time FROM all_times WHERE time >= -9223372036854775807 ORDER BY time "
         "LIMIT 1) AS time"
         " UNION ALL SELECT max(time) FROM all_times)";
}

}  // namespace dunlin::query
