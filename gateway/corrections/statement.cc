#include "gateway/corrections/statement.h"

#include <algorithm>
#include <cctype>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <set>

#include "common/base/text/text.h"
#include "common/query/sql/case_check.h"
#include "common/query/sql/samples_table.h"
#include "common/query/sql/statement.h"
#include "common/query/sql/time_rewrite.h"
#include "gateway/corrections/word_ranges.h"

namespace dunlin::corrections {

namespace {

Result<std::string> literal_of(const Value& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value))
    return *integer < 0 ? "(" + std::to_string(*integer) + ")" : std::to_string(*integer);
  if (const auto* real = std::get_if<double>(&value); real != nullptr && std::isfinite(*real)) {
    char digits[40];
    std::snprintf(digits, sizeof digits, "(%.17e)", *real);
    return std::string(digits);
  }
  if (const auto* text = std::get_if<std::string>(&value)) return single_quoted(*text);
  if (std::holds_alternative<std::monostate>(value)) return std::string("NULL");
  return refusal("the parameters of a correction are numbers, texts or NULL");
}

// Puts the values in the places of ? and ?N, and removes the name of the table from its columns.
Result<std::string> plain_sql(const std::string& sql, std::span<const Value> parameters,
                              const std::string& table) {
  const Words words = storage::words_of(sql);
  std::string out;
  std::size_t copied = 0, highest = 0;
  for (std::size_t i = 0; i < words.size(); ++i) {
    if (words[i].text == table && is(words, i + 1, ".") && sql[words[i].begin] != '\'') {
      out += sql.substr(copied, words[i].begin - copied);
      copied = words[++i].end;
    }
    if (!is(words, i, "?")) continue;
    out += sql.substr(copied, words[i].begin - copied);
    const bool numbered = i + 1 < words.size() && words[i + 1].begin == words[i].end &&
                          !words[i + 1].quoted && std::isdigit(words[i + 1].text[0] & 0x7f) != 0;
    const std::size_t number =
        numbered ? std::strtoul(words[++i].text.c_str(), nullptr, 10) : highest + 1;
    highest = std::max(highest, number);
    copied = words[i].end;
    if (number == 0 || number > parameters.size()) continue;
    DUNLIN_ASSIGN(const std::string literal, literal_of(parameters[number - 1]));
    out += " " + literal + " ";
  }
  if (highest != parameters.size()) {
    return refusal("the statement has " + std::to_string(highest) + " parameters, but " +
                   std::to_string(parameters.size()) + " were given");
  }
  return out + sql.substr(copied);
}

// Reads what follows the table's name in ALTER TABLE.
Result<void> read_rename(const std::string& sql, const Words& words, std::size_t at,
                         CorrectionRequest& out) {
  Correction& correction = out.correction;
  const bool of_stream = is(words, at + 1, "to") && words.size() == at + 3;
  const std::size_t column = at + (is(words, at + 1, "column") ? 2 : 1);
  if (!is(words, at, "rename") ||
      (!of_stream && (!is(words, column + 1, "to") || words.size() != column + 3))) {
    return refusal(
        "ALTER TABLE can only rename a stream or its columns; to remove a field's values, use "
        "UPDATE with SET field = NULL");
  }
  correction.action =
      of_stream ? Correction::Action::rename_stream : Correction::Action::rename_field;
  correction.new_name = name_in(sql, words.back());
  if (!of_stream) correction.old_name = name_in(sql, words[column]);
  if (of_stream && out.prefixed && correction.new_name.starts_with("stream_"))
    correction.new_name.erase(0, std::string_view("stream_").size());
  return {};
}

// Reads what follows the table's name in DELETE, DROP TABLE and UPDATE.
Result<void> read_clauses(const std::string& sql, const Words& words, std::size_t at,
                          Correction& out) {
  std::size_t where = at;
  while (where < words.size() && !(is(words, where, "where") && words[where].depth == 0)) ++where;
  for (std::size_t i = at; i < words.size(); ++i) {
    for (const char* const clause : {"returning", "limit", "order", "from", ";"}) {
      if (!is(words, i, clause) || words[i].depth != 0 || is(words, i - 1, "distinct")) continue;
      return refusal(
          std::string("a correction of readings is one statement without RETURNING, "
                      "FROM, ORDER BY and LIMIT"));
    }
  }
  const bool updates = is(words, 0, "update");
  if (where + 1 == words.size() || (is(words, 0, "drop") && at < words.size()) ||
      (updates ? !is(words, at, "set") || at + 1 == where : where != at))
    return refusal(
        "write DELETE FROM stream WHERE ..., or UPDATE stream SET field = ... WHERE ...");
  out.condition = text_between(sql, words, where + 1, words.size());
  if (!updates) return {};
  out.action = Correction::Action::update;
  for (const auto& [first, end] : items_of(words, at + 1, where)) {
    if (end < first + 3 || !is(words, first + 1, "="))
      return refusal("write each assignment of UPDATE as field = value");
    out.set.push_back({name_in(sql, words[first]), text_between(sql, words, first + 2, end)});
  }
  return {};
}

}  // namespace

Result<std::optional<CorrectionRequest>> correction_in_sql(Reader& reader, const std::string& sql,
                                                           std::span<const Value> parameters) {
  Words words = storage::words_of(sql);
  const std::size_t place = corrected_table_place(words);
  if (place == 0) return {std::nullopt};
  const std::string table = lower(name_in(sql, words[place]));
  const Value name[] = {table};
  // An ordinary table hides the stream of its name.
  for (const std::string schema : {"main", "temp", "tables"}) {
    const Result<Table> found =
        reader.query("SELECT 1 FROM " + schema + ".sqlite_schema WHERE lower(name) = ?", name);
    if (!found.ok()) return found.error();
    if (!found->rows.empty()) return {std::nullopt};
  }
  CorrectionRequest out{{}, table.starts_with("stream_")};
  const auto find_stream = [&](Snapshot& context) -> Result<void> {
    if (!out.prefixed && !has_plain_table(table)) return {};
    DUNLIN_TRY(check_prefix(words[place], *context.catalog));
    const std::string prefix = out.prefixed ? "stream_" : "";
    const std::string written = name_in(sql, words[place]).substr(prefix.size());
    std::set<std::string> similar;
    for (const auto& [stream, columns] : context.catalog->streams()) {
      if (stream == written || Catalog::mark_capitals(stream) == written)
        out.correction.streams = {stream};
      if (prefix + lower(stream) == table) similar.insert(prefix + stream);
    }
    if (out.correction.streams.empty() && !similar.empty())
      return wrong_case(prefix + written, similar);
    return {};
  };
  DUNLIN_TRY(reader.scan(kCountTimeMax, find_stream));
  if (out.correction.streams.empty()) return {std::nullopt};
  if (is(words, place + 1, ".")) {
    return refusal(
        "name the stream without a dot; to remove a field's values, use UPDATE with "
        "SET field = NULL");
  }
  DUNLIN_ASSIGN(const std::string plain, plain_sql(sql, parameters, table));
  words = storage::words_of(plain);
  DUNLIN_TRY(is(words, 0, "alter") ? read_rename(plain, words, place + 1, out)
                                   : read_clauses(plain, words, place + 1, out.correction));
  return {std::move(out)};
}

Warnings warnings_of_zones(const std::string& sql, std::span<const Value> parameters,
                           const std::string& zone) {
  const query::SqlOutline outline(query::without_interval_keywords(sql));
  query::Operands operands(outline, parameters,
                           [](const auto&, const auto&, const std::string& name) {
                             return name == "time" ? query::Operand::time_in("") : query::Operand();
                           });
  series::ReadSet found;
  (void)query::rewrite_times(outline, operands, &found, false, zone);
  return found.warnings();
}

}  // namespace dunlin::corrections
