#include "common/query/statement.h"

#include <algorithm>
#include <cctype>
#include <string>
#include <vector>

#include "common/base/text.h"

namespace dunlin::query {

namespace {

constexpr std::string_view kBlank = " \t\r\n;";

std::string_view without_comments_before(std::string_view sql) {
  while (true) {
    sql.remove_prefix(std::min(sql.find_first_not_of(kBlank), sql.size()));
    const bool line = sql.starts_with("--");
    if (!line && !sql.starts_with("/*")) return sql;
    const std::size_t end = sql.find(line ? "\n" : "*/", 2);
    if (end == std::string_view::npos) return {};
    sql.remove_prefix(end + (line ? 1 : 2));
  }
}

// Splits SQL into words and single characters.
std::vector<std::string_view> tokens_of(std::string_view sql) {
  constexpr std::string_view kWord = "abcdefghijklmnopqrstuvwxyz0123456789_";
  std::vector<std::string_view> tokens;
  for (std::size_t at = 0; (at = sql.find_first_not_of(" \t\r\n", at)) != sql.npos;
       at += tokens.back().size())
    tokens.push_back(
        sql.substr(at, std::max<std::size_t>(1, sql.find_first_not_of(kWord, at) - at)));
  return tokens;
}

}  // namespace

Statement statement_of(std::string_view sql) {
  Statement out{.text = without_comments_before(sql)};
  out.text = out.text.substr(0, out.text.find_last_not_of(kBlank) + 1);
  std::string word;
  for (const char c : out.text) {
    if (std::isalpha(static_cast<unsigned char>(c)) == 0) break;
    word += static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  }
  const auto is_one_of = [&](std::initializer_list<std::string_view> words) {
    return std::ranges::find(words, word) != words.end();
  };
  if (is_one_of({"insert", "update", "delete", "replace", "consensus"}))
    out.kind = Statement::Kind::writes;
  if (is_one_of({"create", "alter", "drop"})) out.kind = Statement::Kind::defines;
  return out;
}

std::optional<std::string> from_both_ends(std::string_view sql) {
  const std::string text(statement_of(sql).text);
  const std::string lowered = lower(text);
  const auto has = [&](std::string_view part) { return lowered.find(part) != lowered.npos; };
  if (!has("min") || has("--") || has("/*") || has(";")) return std::nullopt;
  const std::vector<std::string_view> tokens = tokens_of(lowered);
  std::size_t at = 0;
  const auto eat = [&](std::string_view token) {
    return at < tokens.size() && tokens[at] == token && ++at > 0;
  };
  if (!eat("select")) return std::nullopt;
  do {
    const bool as_text = eat("time_text");
    if (!((!as_text || eat("(")) && (eat("min") || eat("max")) && eat("(") && eat("time") &&
          eat(")") && (!as_text || eat(")"))))
      return std::nullopt;
    if (eat("as")) ++at;
  } while (eat(","));
  if (!eat("from") || at == tokens.size()) return std::nullopt;
  const std::string_view table = tokens[at++];
  if ((!table.starts_with("stream_") && table != "samples") ||
      (at < tokens.size() && !eat("where")))
    return std::nullopt;
  for (const std::string_view clause :
       {"group", "having", "order", "limit", "union", "except", "intersect", "window"}) {
    if (std::ranges::find(tokens, clause) != tokens.end()) return std::nullopt;
  }
  const auto split = static_cast<std::size_t>(table.data() - lowered.data());
  // The comparison `time >= ...` filters out NULL times, which ORDER BY would put first.
  return "WITH all_times AS NOT MATERIALIZED (SELECT time FROM " + text.substr(split) + ") " +
         text.substr(0, split) +
         "(SELECT (SELECT time FROM all_times WHERE time >= -9223372036854775807 ORDER BY time "
         "LIMIT 1) AS time"
         " UNION ALL SELECT max(time) FROM all_times)";
}

}  // namespace dunlin::query
