#include "common/query/sql/table_function.h"

#include <algorithm>
#include <cstring>

#include "common/query/query.h"
#include "common/query/sql/constraints.h"

namespace dunlin::query {

int plan_call(sqlite3_vtab* vtab, sqlite3_index_info* info, const CallShape& shape) {
  std::string plan;
  int given = 0;  // one bit for each required argument that the call has
  for (int i = 0; i < info->nConstraint; ++i) {
    const auto& constraint = info->aConstraint[i];
    const int column = constraint.iColumn;
    const char op = operator_of(constraint.op);
    const bool text =
        column == shape.node || column == shape.name || (column >= 0 && column == shape.tags);
    const bool argument = column >= shape.first_argument && column < shape.after_arguments;
    const bool useful =
        argument || text ? op == '=' : column >= 0 && column == shape.time && op != 0;
    if (!useful) continue;
    if (!constraint.usable) {
      // Reject this join order, because the function would run before the table that supplies its
      // argument is read.
      if (argument) return SQLITE_CONSTRAINT;
      continue;
    }
    if (text && std::strcmp(sqlite3_vtab_collation(info, i), "BINARY") != 0) continue;
    if (argument && column < shape.first_argument + shape.arguments_needed)
      given |= 1 << (column - shape.first_argument);
    plan += static_cast<char>('A' + column);
    plan += op;
    info->aConstraintUsage[i].argvIndex = static_cast<int>(plan.size() / 2);
    info->aConstraintUsage[i].omit = argument ? 1 : 0;
  }
  // SQLite also plans each side of an OR alone, without the arguments.
  if (given == 0 && (info->colUsed >> shape.first_argument & 1) != 0) return SQLITE_CONSTRAINT;
  if (given != (1 << shape.arguments_needed) - 1) {
    sqlite3_free(vtab->zErrMsg);
    vtab->zErrMsg = sqlite3_mprintf("%s", shape.usage);
    return SQLITE_ERROR;
  }
  info->estimatedRows = 1000;
  info->estimatedCost = 1e6;
  info->orderByConsumed = info->nOrderBy == 1 && shape.time >= 0 &&
                          info->aOrderBy[0].iColumn == shape.time && info->aOrderBy[0].desc == 0;
  info->idxStr = sqlite3_mprintf("%llu%s", info->colUsed, plan.c_str());
  info->needToFreeIdxStr = 1;
  return info->idxStr == nullptr ? SQLITE_NOMEM : SQLITE_OK;
}

void ShowValue::operator()(const std::string& value) const {
  sqlite3_result_text(out, value.data(), static_cast<int>(value.size()), SQLITE_TRANSIENT);
}

std::string text_of(sqlite3_value* value) {
  const auto* data = reinterpret_cast<const char*>(sqlite3_value_text(value));
  return data == nullptr ? std::string()
                         : std::string(data, static_cast<std::size_t>(sqlite3_value_bytes(value)));
}

std::vector<std::string> field_names(const std::string& text) {
  std::vector<std::string> names;
  if (text == "*") return names;
  for (std::size_t begin = 0; begin <= text.size();) {
    const std::size_t end = std::min(text.find(',', begin), text.size());
    const std::size_t first = text.find_first_not_of(' ', begin);
    const std::size_t last = end == 0 ? 0 : text.find_last_not_of(' ', end - 1);
    names.push_back(first >= end ? "" : text.substr(first, last - first + 1));
    begin = end + 1;
  }
  return names;
}

}  // namespace dunlin::query
