#include "cli/client/columns.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

Error unexpected_answer(const std::string& fault) {
  return {Errc::malformed,
          "the node's answer " + fault + "; compare the versions of both programs"};
}

}  // namespace

std::string NamedColumn::text(const SqlValues& row) const {
  return query::plain_text(value(row));
}

Result<std::int64_t> NamedColumn::integer(const SqlValues& row) const {
  if (const auto* const number = std::get_if<std::int64_t>(&value(row))) return *number;
  return unexpected_answer("has no integer in the column " + name_);
}

Result<NamedColumn> column_of(const SqlResult& table, std::string_view name) {
  const auto found = std::ranges::find(table.columns, name);
  if (found == table.columns.end())
    return unexpected_answer("lacks the column " + std::string(name));
  return NamedColumn(name, static_cast<std::size_t>(found - table.columns.begin()));
}

Result<SqlResult> select_columns(const SqlResult& table, const std::vector<std::string>& names) {
  SqlResult out{names, std::vector<SqlValues>(table.rows.size()), table.truncated, table.warnings};
  for (const std::string& name : names) {
    DUNLIN_ASSIGN(const NamedColumn column, column_of(table, name));
    for (std::size_t i = 0; i < table.rows.size(); ++i)
      out.rows[i].push_back(column.value(table.rows[i]));
  }
  return out;
}

Result<std::vector<StatusRow>> nodes_in_status(const nlohmann::json& status) try {
  enum : std::size_t { kNode, kName, kCell, kRole, kCondition };
  std::vector<StatusRow> nodes;
  for (const nlohmann::json& row : status.at("nodes"))
    nodes.push_back({row.at(kNode), row.at(kName), row.at(kRole), row.at(kCondition)});
  return nodes;
} catch (const nlohmann::json::exception&) {
  return unexpected_answer("has no list of nodes");
}

}  // namespace dunlin::cli
