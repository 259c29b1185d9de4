#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/storage/sqlite.h"
#include "common/tables/expression.h"
#include "common/tables/merge.h"
#include "common/tables/sql_text.h"

namespace dunlin::tables {

// A replicated table as all known definitions shape it. In SQL, the key columns come first. The
// other columns follow in the order of their creation times, which is the same on every node.
struct Table {
  struct Column {
    std::string name;    // the name in SQL; has the id appended if `wanted` was taken
    std::string wanted;  // the name from the definition or the last rename
    DefinitionId id = 0;
    UtcMicros time = 0;
    UtcMicros seen = 0;     // of a dropped column: the newest stamp that the drop's author saw
    bool not_null = false;  // NOT NULL without a constant DEFAULT, which only local writes check
    std::string default_sql = {}, collation = {};
  };
  struct Index {
    DefinitionId id = 0;
    std::string name;
    bool unique = false;
    std::vector<std::string> columns;
  };
  struct ForeignKey {
    std::vector<std::string> columns;
    std::string parent;  // the present name of the parent, which need not exist
    std::size_t on_delete = 0, on_update = 0;  // indexes into kActions
    // False if the parent has another key, is built in, is agreed, or is not the author's to bind.
    bool valid = true;
  };

  std::uint32_t number = 0;
  DefinitionId id = 0;
  UtcMicros time = 0;
  std::string name, wanted;               // as for a column
  TableDefinition definition;             // has the present names of the key columns
  std::vector<std::string> key_defaults;  // the DEFAULT of each key column as SQL, or ""
  std::optional<UtcMicros> dropped_seen;  // set if the table was dropped; see Column::seen
  // The first `shown` columns are those in SQL. The others were dropped, but fills still read them.
  std::vector<MergeColumn> columns;
  std::vector<Column> sql_columns;  // one for each element of `columns`
  std::size_t shown = 0;
  std::vector<std::pair<MergeColumn, Column>> dropped;  // the columns whose values are gone
  std::vector<Index> indexes;
  std::vector<IndexDefinition> unique;  // the UNIQUE indexes, each list of present names once
  std::vector<ForeignKey> foreign_keys;
  std::vector<Expression> checks, fills;  // fills apply in this order

  // These SQL statements are prepared on first use.
  storage::Statement select, replace, erase;
  // For each UNIQUE index, holds a query that finds rows with the same indexed values.
  std::vector<storage::Statement> twins;

  bool built_in() const { return time == 0; }
  // Returns whether each write replaces a whole row, and the later of a put and a delete wins.
  bool is_register() const;
  bool is_administered() const;  // see FleetTable::administered
  // Returns the track that logs the table's changes. Devices do not get the management track.
  Track track() const;

  // Returns an index into `columns`; nothing for an unknown column. A name finds only shown ones.
  std::optional<std::size_t> column(DefinitionId column) const;
  std::optional<std::size_t> column(std::string_view sql_name) const;
  // Returns the column that a fill writes, as an index into `columns`.
  std::size_t target(const Expression& fill) const {
    return *fill.operands[0].place - definition.key.size();
  }
  // Returns the key columns and the shown columns, in their order in SQL.
  NamedIds named_ids() const;
  // Returns the present or last name of any column, or "?".
  std::string name_of(DefinitionId column) const;
  // Returns an expression with the names of its columns.
  std::string text_of(const Expression& expression) const;
  // Returns the SQL condition that selects a row by its key, such as `"a" = ?1 AND "b" = ?2`.
  std::string key_condition() const;
};
using TableList = std::vector<std::unique_ptr<Table>>;

struct View {
  DefinitionId id = 0;
  std::string name, wanted;  // as for a column
  std::string text;          // what follows the name in CREATE VIEW
  // False once this view and those before it exceed 128 KiB. SQL does not know such a view. SQLite
  // expands views by recursion without a limit, so a longer chain could overflow the stack.
  bool fits = true;
};

// Stores definitions, and derives the schema from them. The result depends only on the set of
// definitions and their times, so all nodes reach the same one.
//
// Two offline nodes may give one name to different things. The earlier definition then gets the
// name, and the later one has its id appended: stock_1a2b3c4d5e6f7081. So has a table that could
// hide a built-in one (storage::could_be_hidden()).
class Schema {
 public:
  explicit Schema(storage::Connection& db) : db_(&db) {}

  // Reads the definitions. Call it again after a transaction that was rolled back.
  Result<void> load();
  // Stores a definition created at `time`, which takes effect with the next derive(). For a
  // duplicate, stores the earlier of the two times and returns false. Returns `not_found` if it
  // depends on a definition that has not arrived yet, and `invalid_argument` if it is invalid.
  Result<bool> add(const Definition& definition, UtcMicros time);
  // Makes all tables anew if add() has changed anything, and returns the former ones. The caller
  // must then bring the file into line (Store::settle()).
  std::optional<TableList> derive();

  // These two return nothing if `id` is unknown.
  std::optional<UtcMicros> time_of(DefinitionId id) const;
  const Definition* definition(DefinitionId id) const;
  // Returns the `number` that a further rename of something needs in order to win.
  std::uint64_t next_rename(DefinitionId id) const;

  Table* find(DefinitionId id) const;
  Table* find_even_dropped(DefinitionId id) const;
  Table* find_number(std::uint32_t number) const;
  Table* find_name(std::string_view sql_name) const;
  const View* find_view(std::string_view name) const;
  const TableList& tables() const { return tables_; }
  const std::vector<View>& views() const { return views_; }
  const std::vector<Alteration>& migrations() const { return migrations_; }  // sorted by number
  bool has_foreign_keys() const;
  // Returns whether a definition is that of an agreed table, or belongs to a known agreed table.
  bool is_agreed(const Definition& definition) const;

 private:
  struct Stored {
    std::uint32_t number = 0;  // this node's number for the definition
    DefinitionId id = 0;
    UtcMicros time = 0;
    Definition definition;
  };
  class Builder;

  Result<void> check(const Definition& definition, UtcMicros time) const;
  Result<void> check(const Alteration& change) const;

  storage::Connection* db_;
  std::map<DefinitionId, Stored> stored_;
  std::map<DefinitionId, std::size_t> widths_;  // how many columns each table has ever had
  bool changed_ = false;
  TableList tables_, dropped_;
  std::vector<View> views_;
  std::vector<Alteration> migrations_;
};

}  // namespace dunlin::tables
