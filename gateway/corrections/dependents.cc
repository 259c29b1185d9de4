#include "gateway/corrections/dependents.h"

#include <algorithm>

#include "common/base/problems/problem.h"
#include "common/base/text/text.h"
#include "common/rules/condition.h"
#include "gateway/renames/unfollowed.h"
#include "gateway/rules/saved_condition.h"

namespace dunlin::gateway {

using series::Correction;

Result<std::string> breakage_warning(query::Reader& reader, const Correction& correction) {
  std::vector<std::string> former, broken;
  if (correction.action == Correction::Action::rename_stream) former = correction.streams;
  if (correction.action == Correction::Action::rename_field) former = {correction.old_name};
  for (const Correction::Assignment& each : correction.set) {
    const Correction::Column* const column = correction.column(each.column);
    for (const auto& [key, values] : correction.tags) {
      if (correction.is_standing() && column != nullptr && column->declared == key)
        former.insert(former.end(), values.begin(), values.end());
    }
  }
  std::erase(former, "");
  if (former.empty()) return std::string();
  DUNLIN_ASSIGN(const query::Table saved, reader.query(R"sql(
SELECT 'rule', name, CAST(ifnull(condition, '') AS TEXT) FROM tables.fleet_rules UNION ALL
SELECT 'panel', ifnull(title, ''), CAST(ifnull(query, '') AS TEXT) FROM tables.fleet_dashboards
  WHERE kind GLOB 'sql*' UNION ALL
SELECT type, name, sql FROM tables.dunlin_schema WHERE name NOT GLOB 'fleet_*' ORDER BY 1, 2)sql"));
  DUNLIN_ASSIGN(const auto texts, read_rule_texts(reader));
  // A limit finds its row by a former name.
  const auto is_only_for_limits = [&texts](const std::string& table) {
    bool is_named = false;
    for (const auto& [rule, each] : texts) {
      if (each.tables.contains(table) && !each.sql.empty()) return false;
      is_named = is_named || each.tables.contains(table);
    }
    return is_named;
  };
  for (const SqlValues& row : saved.rows) {
    const auto text = [&row](std::size_t column) {
      return std::holds_alternative<std::string>(row[column]) ? std::get<std::string>(row[column])
                                                              : "";
    };
    const std::string kind = text(0), name = text(1), sql = text(2);
    const auto is_in_sql = [&sql](const std::string& each) { return mentions(sql, each); };
    // A table follows nothing. One with prices has a column with the name of the tag.
    const auto is_in_table = [&](const series::TagCondition& tag) {
      return is_in_sql(tag.key) && std::ranges::any_of(former, [&](const std::string& value) {
               const auto found =
                   reader.query("SELECT 1 FROM tables." + double_quoted(name) + " t WHERE t." +
                                    double_quoted(tag.key) + " = ? LIMIT 1",
                                SqlValues{value});
               return found.ok() && !found->rows.empty();
             });
    };
    const bool follows =
        (kind == "rule" && (!rules::is_query(sql) || rules::formula_in(sql))) || kind == "index";
    if (kind == "table" && is_only_for_limits(name)) continue;
    if (kind == "table" ? std::ranges::any_of(correction.tags, is_in_table)
                        : !follows && std::ranges::any_of(former, is_in_sql) &&
                              std::ranges::any_of(correction.streams, is_in_sql))
      broken.push_back("the " + kind + " " + foreign_text(name, 80));
  }
  if (broken.empty()) return std::string();
  return "These keep the former name, and will break until you change them: " +
         joined(broken, ", ") + ".";
}

}  // namespace dunlin::gateway
