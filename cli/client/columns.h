#pragma once

#include <nlohmann/json_fwd.hpp>

#include "dunlin/result.h"
#include "dunlin/sql.h"

// Reads the tables that a node answers by the names of their columns. Another version of the node
// may have more columns, or another order.
namespace dunlin::cli {

// A column of one table. Pass its functions only the rows of that table.
class NamedColumn {
 public:
  NamedColumn(std::string_view name, std::size_t index) : name_(name), index_(index) {}

  std::size_t index() const { return index_; }
  const SqlValue& value(const SqlValues& row) const { return row[index_]; }
  // Returns the value as query::plain_text() prints it.
  std::string text(const SqlValues& row) const;
  // Returns `malformed` if the value is no integer.
  Result<std::int64_t> integer(const SqlValues& row) const;

 private:
  std::string name_;
  std::size_t index_;
};

// Returns `malformed` with a text for the user if the table lacks the column.
Result<NamedColumn> column_of(const SqlResult& table, std::string_view name);

// Returns a table with only the named columns, in this order. Fails as column_of() does.
Result<SqlResult> select_columns(const SqlResult& table, const std::vector<std::string>& names);

// One row of the member `nodes` of GET /v1/status. That answer names no columns, so only
// nodes_in_status() knows their order (docs/reference/http.md).
struct StatusRow {
  std::string node, name, role, condition;
};
// Returns `malformed` if the answer has another form.
Result<std::vector<StatusRow>> nodes_in_status(const nlohmann::json& status);

}  // namespace dunlin::cli
