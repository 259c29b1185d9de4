#include "common/tables/describe.h"

#include <map>

#include "common/tables/store.h"

namespace dunlin::tables {

namespace {

std::string describe_alteration(const Alteration& change, const Table* table) {
  using enum Alteration::Kind;
  std::vector<std::string> names;
  for (const DefinitionId id : change.ids) names.push_back(table ? table->name_of(id) : "?");
  const std::string first = names.empty() ? "" : names[0];
  const bool whole = !names.empty() && change.ids[0] == change.table;
  switch (change.kind) {
    case drop:
    case hide:
      if (whole) return "drop the table and all its rows";
      return first != "?" ? "drop the column " + first : table ? "drop an index" : "drop a view";
    case rename:
      return (whole ? "rename the table to " : "rename a column to ") + change.name;
    case fill:
      return "fill " + first + " = " + with_names(change.text, names) + ", also in late rows";
    case index:
    case unique:
      return "new index";
    case check:
      return "CHECK(" + with_names(change.text, names) + ")";
    case not_null:
      return first + " NOT NULL";
    case default_value:
      return first + " DEFAULT " + change.text;
    case collate:
      return first + " COLLATE " + change.name;
    case foreign_key:
      return first + " REFERENCES " + change.name;
    case view:
      return "new view " + change.name;
    case migration:
      break;
  }
  return "migration " + std::to_string(change.number) + " " + change.name;
}

RowText describe_definition(const Definition& definition, Schema& schema) {
  if (const auto* table = std::get_if<TableDefinition>(&definition))
    return {table->name, "", "new table"};
  const Table* const table = schema.find_even_dropped(table_of(definition));
  const auto* const column = std::get_if<ColumnDefinition>(&definition);
  const auto* const change = std::get_if<Alteration>(&definition);
  return {table != nullptr ? table->name : "", "",
          column != nullptr   ? "new column " + column->name
          : change != nullptr ? describe_alteration(*change, table)
                              : "new index"};
}

std::string describe_row(const Table& table, const Change::Part& part, const Change::Row& row) {
  if (row.cells.empty()) return row.generation % 2 == 0 ? "deleted" : "inserted";
  std::string text;
  for (const Change::Cell& cell : row.cells) {
    DefinitionId id = part.columns[cell.column];
    if (table.name_of(id) == "?") id = weak_id(id);
    const std::optional<std::size_t> column = table.column(id);
    const bool counter = column && table.columns[*column].definition.rule == Rule::counter;
    text += (text.empty() ? "" : ", ") + table.name_of(id) + (counter ? " += " : " = ") +
            to_text(cell.added != 0 ? Value(cell.added) : cell.value);
  }
  return text;
}

}  // namespace

std::vector<RowText> describe(const Change& change, const Author& author, Schema& schema) {
  std::vector<RowText> rows;
  std::map<DefinitionId, std::string> names;  // of new tables, as the statements so far left them
  for (const Change::Defined& each : change.definitions) {
    RowText& row = rows.emplace_back(describe_definition(each.definition, schema));
    if (std::holds_alternative<TableDefinition>(each.definition))
      names[id_of(each.definition)] = row.table;
    const auto name = names.find(table_of(each.definition));
    if (name == names.end()) continue;
    row.table = name->second;
    const auto* const rename = std::get_if<Alteration>(&each.definition);
    if (rename != nullptr && rename->kind == Alteration::Kind::rename &&
        rename->ids[0] == rename->table)
      name->second = rename->name;
  }
  for (const Change::Part& part : change.parts) {
    const Table* const table = schema.find_even_dropped(part.table);
    for (const Change::Row& row : part.rows) {
      if (table == nullptr || row.key.size() != table->definition.key.size()) continue;
      const bool allowed = may_write(table->definition, author, author.log.node, row.key).ok();
      const char* const again = change.time > 0 ? "repeat: " : "snapshot: ";
      const char* const mark = !allowed ? "refused: " : change.snapshot_of ? again : "";
      rows.push_back({table->name, key_text(row.key), mark + describe_row(*table, part, row)});
    }
  }
  return rows;
}

}  // namespace dunlin::tables
