#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/storage/sqlite.h"
#include "common/table/merge.h"

namespace dunlin::table {

// A replicated table in tables.db. In SQL, the key columns come first, followed by `columns`
// in the order of their creation times, which is the same on every node.
struct Table {
  struct Column {
    std::string name;  // the name in SQL; has the id appended if the name was taken
    DefinitionId id = 0;
    UtcMicros time = 0;
  };

  std::uint32_t number = 0;
  DefinitionId id = 0;
  UtcMicros time = 0;
  std::string name;  // the name in SQL; has the id appended if the name was taken
  TableDefinition definition;
  std::vector<MergeColumn> columns;
  std::vector<Column> sql_columns;  // one SQL column for each element of `columns`
  std::vector<IndexDefinition> indexes;
  std::vector<IndexDefinition> unique;  // those of `indexes` that are UNIQUE

  // These SQL statements are prepared on first use, and discarded when a column is added.
  storage::Statement select, replace, erase;
  // For each UNIQUE index, holds a query that finds rows with the same indexed values.
  std::vector<storage::Statement> twins;

  bool built_in() const { return time == 0; }
  // Returns whether each write replaces a whole row, and the later of a put and a delete wins.
  bool is_register() const;
  // Returns the track that logs the table's changes. Devices do not get the management track.
  Track track() const;

  // Returns the index of a column; nothing for an unknown one.
  std::optional<std::size_t> column(DefinitionId column) const;
  std::optional<std::size_t> column(std::string_view sql_name) const;
  // Returns the SQL condition that selects a row by its key, such as `"a" = ?1 AND "b" = ?2`.
  std::string key_condition() const;
  void forget_statements();
};

// Returns the name that a column has in SQL, unless an earlier definition has taken that name.
std::string_view wanted_name(const Table& table, const ColumnDefinition& column);

// Stores schema definitions and creates their SQLite tables, columns and indexes. Two offline nodes
// may define the same name differently. The earlier definition then gets the name on every node,
// and the later one has its id appended: stock_1a2b3c4d5e6f7081. So has a table that could hide
// a built-in one (storage::could_be_hidden()).
class Schema {
 public:
  explicit Schema(storage::Connection& db) : db_(&db) {}

  // Reads the definitions. Call it again after a transaction that was rolled back.
  Result<void> load();
  // Adds a definition created at `time`. For a duplicate, stores the earlier of the two times and
  // returns false. Returns `not_found` if it depends on a definition that has not arrived yet, and
  // `invalid_argument` if it is invalid. Other errors may roll back the caller's transaction.
  Result<bool> add(const Definition& definition, UtcMicros time);
  // Returns the earliest known creation time of a definition, or nothing if `id` is unknown.
  Result<std::optional<UtcMicros>> time_of(DefinitionId id);

  Table* find(DefinitionId id);
  Table* find_number(std::uint32_t number);
  Table* find_name(std::string_view sql_name);
  std::vector<KnownTable> known() const;
  const std::vector<std::unique_ptr<Table>>& tables() const { return tables_; }
  // Returns whether a definition is that of an agreed table, or belongs to a known agreed table.
  bool is_agreed(const Definition& definition);

 private:
  struct Named;
  enum class Ddl : bool { skip, run };  // whether to run CREATE and ALTER; loading skips them

  Result<void> check(const Definition& definition, UtcMicros time);
  Result<void> make(const Definition& definition, DefinitionId id, UtcMicros time);
  Result<void> place(const Definition& definition, std::uint32_t number, DefinitionId id,
                     UtcMicros time, Ddl ddl);
  Result<void> add_index(Table& table, const IndexDefinition& index, Ddl ddl);
  Result<void> name_tables(Ddl ddl);
  Result<void> name_columns(Table& table, Ddl ddl);
  Result<void> sort_columns(Table& table, Ddl ddl);
  Result<void> rebuild(Table& table);
  Result<void> set_time(DefinitionId id, UtcMicros time);

  storage::Connection* db_;
  std::vector<std::unique_ptr<Table>> tables_;
};

}  // namespace dunlin::table
