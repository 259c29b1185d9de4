#include "gateway/renames/unfollowed.h"

#include <algorithm>
#include <cctype>
#include <nlohmann/json.hpp>

#include "common/base/problems/problem.h"
#include "common/base/text/text.h"
#include "common/query/computed.h"
#include "common/rules/condition.h"

namespace dunlin::gateway {

namespace {

std::string text_in_cell(const SqlValue& cell) {
  const auto* const text = std::get_if<std::string>(&cell);
  return text == nullptr ? "" : *text;
}

// A table that cannot be searched may have the name.
bool table_has(query::Reader& reader, const std::string& table, const SqlValue& name) {
  const std::string from = " FROM tables." + double_quoted(table) + " t";
  const Result<query::Table> head = reader.query("SELECT *" + from + " LIMIT 0");
  if (!head.ok()) return true;
  std::string tests = "0";
  for (const std::string& column : head->columns)
    tests += " OR t." + double_quoted(column) + " = ?1";
  const Result<query::Table> found =
      reader.query("SELECT 1" + from + " WHERE " + tests + " LIMIT 1", SqlValues{name});
  return !found.ok() || !found->rows.empty();
}

// Leaves out the comparisons `device = 'NAME'`, which find a device by its former names, too.
std::string without_device_tests(std::string sql, const DeviceRename& rename) {
  sql = lower(sql);
  for (const char* const sign : {"device = ", "device="}) {
    const std::string test = sign + single_quoted(lower(rename.former));
    for (std::size_t at = 0; (at = sql.find(test, at)) != std::string::npos;)
      sql.erase(at, test.size());
  }
  return sql;
}

}  // namespace

std::string Unfollowed::text() const {
  constexpr std::size_t kNamedMax = 20;
  std::vector<std::string> names;
  for (const auto& [kind, all] : {std::pair("the rule ", &rules), std::pair("the table ", &tables),
                                  std::pair("the silence ", &silences)}) {
    for (const std::string& each : *all) names.push_back(kind + foreign_text(each, 120));
  }
  if (names.empty()) return "";
  const std::size_t more = names.size() - std::min(names.size(), kNamedMax);
  names.resize(names.size() - more);
  return "Alerts may begin, end or lose their silence, because these cannot follow the rename: " +
         joined(names, ", ") + (more == 0 ? "" : " and " + std::to_string(more) + " more");
}

Result<void> Unfollowed::require_none() const {
  if (empty()) return {};
  const nlohmann::json lists{{"rules", rules}, {"tables", tables}, {"silences", silences}};
  return Error{Errc::invalid_argument, text(), "needs_confirmation",
               lists.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

bool mentions(const std::string& sql, const std::string& name) {
  const std::string text = " " + lower(sql) + " ", word = lower(name);
  if (word.empty() || word.size() > sql.size()) return false;
  const auto joins = [](unsigned char c) { return std::isalnum(c) != 0 || c == '_' || c >= 0x80; };
  for (std::size_t at = 0; (at = text.find(word, at + 1)) < text.size() - word.size();) {
    const bool begins = !joins(static_cast<unsigned char>(text[at - 1])) ||
                        std::string_view(text).substr(0, at).ends_with("stream_");
    if (begins && !joins(static_cast<unsigned char>(text[at + word.size()]))) return true;
  }
  return false;
}

bool RuleTexts::has_patterns() const {
  return mentions(sql, "like") || mentions(sql, "glob") || mentions(sql, "regexp");
}

void RuleTexts::check_tables(query::Reader& reader, const std::string& rule,
                             const std::vector<std::string>& names, Unfollowed& found) const {
  for (const std::string& table : tables) {
    const auto has = [&](const std::string& name) {
      return !name.empty() && table_has(reader, table, name);
    };
    if (std::ranges::none_of(names, has)) continue;
    found.rules.insert(rule);
    found.tables.insert(table);
  }
}

Result<std::map<std::string, RuleTexts>> read_rule_texts(query::Reader& reader) {
  DUNLIN_ASSIGN(const query::Table saved, reader.query(R"sql(
SELECT 'rule', name, CAST(ifnull(condition, '') AS TEXT) FROM tables.fleet_rules UNION ALL
SELECT 'formula', key, CAST(value AS TEXT) FROM tables.fleet_settings
  WHERE scope = 'formulas' AND value NOT NULL UNION ALL
SELECT type, name, sql FROM tables.dunlin_schema WHERE name NOT GLOB 'fleet_*')sql"));
  std::map<std::string, RuleTexts> all;
  for (const SqlValues& rule : saved.rows) {
    if (text_in_cell(rule[0]) != "rule") continue;
    const std::string condition = text_in_cell(rule[2]);
    RuleTexts& texts = all[text_in_cell(rule[1])];
    if (const Result<rules::Condition> plain = rules::Condition::parse(condition); plain.ok()) {
      for (const rules::Condition::Comparison& each : plain->comparisons) {
        if (each.limit) texts.tables.insert(each.limit->table);
      }
    }
    if (!rules::is_query(condition)) continue;
    (condition.starts_with(query::kFormulaSign) ? texts.formulas : texts.sql) = condition;
    std::set<const SqlValues*> taken;
    for (std::size_t before = 1; std::exchange(before, taken.size()) != taken.size();) {
      for (const SqlValues& each : saved.rows) {
        const std::string kind = text_in_cell(each[0]), name = text_in_cell(each[1]);
        const bool is_named = mentions(texts.sql, name) || mentions(texts.formulas, name);
        if (!is_named || !taken.insert(&each).second) continue;
        if (kind == "table") texts.tables.insert(name);
        if (kind == "view") texts.sql += "\n" + text_in_cell(each[2]);
        if (kind == "formula") texts.formulas += "\n" + text_in_cell(each[2]);
      }
    }
  }
  return all;
}

Result<Unfollowed> unfollowed_by(query::Reader& reader, const DeviceRename& rename) {
  DUNLIN_ASSIGN(const auto all, read_rule_texts(reader));
  Unfollowed found;
  std::vector<std::string> other_names = rename.earlier;
  const bool returns = std::erase(other_names, rename.name) > 0;
  other_names.push_back(rename.former);
  for (const auto& [rule, texts] : all) {
    // A limit follows a former name, unless the new name has a row that did not count before.
    if (texts.sql.empty()) {
      Unfollowed others;
      texts.check_tables(reader, rule, other_names, others);
      if (!returns || !others.empty()) texts.check_tables(reader, rule, {rename.name}, found);
      continue;
    }
    texts.check_tables(reader, rule, {rename.former, rename.name}, found);
    const std::string sql = without_device_tests(texts.sql, rename);
    if (mentions(sql, rename.former) || mentions(sql, rename.name) ||
        (texts.has_patterns() && mentions(sql, "device")))
      found.rules.insert(rule);
  }
  if (rename.former.empty()) return found;
  // A query may have the name in another column than `device`, where it identifies the alert.
  DUNLIN_ASSIGN(const query::Table named, reader.query(R"sql(
SELECT rule, '' FROM tables.fleet_alerts WHERE state = 'query:firing' AND instr(node, ?1) > 32
UNION SELECT rule, tags FROM tables.fleet_silences WHERE instr(tags, ?1) > 0
  AND ifnull(expires > unixepoch() * 1000000, 1))sql",
                                                       SqlValues{rename.former}));
  for (const SqlValues& row : named.rows) {
    const auto rule = all.find(text_in_cell(row[0]));
    if (rule == all.end() || rule->second.sql.empty()) continue;
    found.rules.insert(rule->first);
    if (const std::string tags = text_in_cell(row[1]); !tags.empty())
      found.silences.insert(rule->first + " " + tags);
  }
  return found;
}

}  // namespace dunlin::gateway
