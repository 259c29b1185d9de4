#include "common/table/describe.h"

#include "common/table/store.h"

namespace dunlin::table {

namespace {

RowText describe_definition(const Definition& definition, Schema& schema) {
  if (const auto* table = std::get_if<TableDefinition>(&definition))
    return {table->name, "", "new table"};
  const auto* const column = std::get_if<ColumnDefinition>(&definition);
  const Table* const table =
      schema.find(column != nullptr ? column->table : std::get<IndexDefinition>(definition).table);
  return {table != nullptr ? table->name : "", "",
          column != nullptr ? "new column " + column->name : "new index"};
}

std::string describe_row(const Table& table, const Change::Part& part, const Change::Row& row) {
  if (row.cells.empty()) return row.generation % 2 == 0 ? "deleted" : "inserted";
  std::string text;
  for (const Change::Cell& cell : row.cells) {
    const std::optional<std::size_t> column = table.column(part.columns[cell.column]);
    const bool counter = column && table.columns[*column].definition.rule == Rule::counter;
    text += (text.empty() ? "" : ", ") + (column ? table.sql_columns[*column].name : "?") +
            (counter ? " += " : " = ") + to_text(cell.added != 0 ? Value(cell.added) : cell.value);
  }
  return text;
}

}  // namespace

std::vector<RowText> describe(const Change& change, const Author& author, Schema& schema) {
  std::vector<RowText> rows;
  for (const Change::Defined& each : change.definitions)
    rows.push_back(describe_definition(each.definition, schema));
  for (const Change::Part& part : change.parts) {
    const Table* const table = schema.find(part.table);
    for (const Change::Row& row : part.rows) {
      if (table == nullptr || row.key.size() != table->definition.key.size()) continue;
      const bool allowed = may_write(table->definition, author, author.log.node, row.key).ok();
      const char* const mark = !allowed ? "refused: " : change.snapshot_of ? "snapshot: " : "";
      rows.push_back({table->name, key_text(row.key), mark + describe_row(*table, part, row)});
    }
  }
  return rows;
}

}  // namespace dunlin::table
