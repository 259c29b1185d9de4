#include "common/table/schema.h"

#include <algorithm>
#include <functional>
#include <numeric>
#include <tuple>

#include "common/base/big_endian.h"
#include "common/manage/fleet_schema.h"
#include "common/storage/row_values.h"
#include "common/storage/sandbox.h"

namespace dunlin::table {

using storage::loaded;
using storage::Statement;
using storage::stored;

namespace {

// Maximum number of columns per table, below SQLite's limit of 2,000. Nodes that reach this limit
// could disagree on which columns they keep, so local statements have a much lower limit.
constexpr std::size_t kColumnsMax = 1900;

std::string hex_id(DefinitionId id) {
  std::uint8_t bytes[8];
  put_be64(bytes, id);
  return to_hex(bytes);
}

std::string in_quotes(std::string_view name) {
  return '"' + std::string(name) + '"';
}

// Returns the SQL that declares a column, with its DEFAULT as a literal that loses no precision.
Result<std::string> declare_column(storage::Connection& db, const std::string& name,
                                   const ColumnDefinition& column) {
  DUNLIN_ASSIGN(Statement quote, db.prepare("SELECT quote(?1)"));
  bind_value(quote.raw(), 1, column.fallback);
  DUNLIN_TRY(quote.step());
  return in_quotes(name) + " " + std::string(to_string(column.type)) +
         (column.required ? " NOT NULL" : "") + " DEFAULT " + std::string(quote.text(0));
}

// `others` declares the columns outside the key, each with a comma after it.
std::string create_table(const std::string& name, const Table& table,
                         const std::string& others = {}) {
  // If an INSERT omits an integer key or sets it to NULL, generate one that is unique in the fleet.
  const char* const id =
      table.definition.has_id() ? " ON CONFLICT REPLACE DEFAULT (dunlin_id())" : "";
  std::string columns, key;
  for (const TableDefinition::Key& part : table.definition.key) {
    columns +=
        in_quotes(part.name) + " " + std::string(to_string(part.type)) + " NOT NULL" + id + ", ";
    key += (key.empty() ? "" : ", ") + in_quotes(part.name);
  }
  return "CREATE TABLE " + in_quotes(name) + "(" + columns + others + "PRIMARY KEY(" + key +
         ")) STRICT, WITHOUT ROWID;";
}

// INSERT OR IGNORE would silently skip a row whose id is NULL, so a trigger reports such ids.
std::string create_trigger(const std::string& name, const Table& table) {
  if (!table.definition.has_id()) return {};
  return "CREATE TRIGGER dunlin_id_" + hex_id(table.id) + " BEFORE INSERT ON " + in_quotes(name) +
         " WHEN NEW." + in_quotes(table.definition.key[0].name) +
         " IS NULL BEGIN SELECT dunlin_null_id(); END;";
}

// Creates a plain SQLite index even for UNIQUE, because rows from other nodes must never be
// refused. We check uniqueness ourselves, for local writes only.
std::string create_index(const Table& table, const IndexDefinition& index) {
  std::string columns;
  for (const std::string& column : index.columns)
    columns += (columns.empty() ? "" : ", ") + in_quotes(column);
  return "CREATE INDEX dunlin_index_" + hex_id(id_of(index)) + " ON " + in_quotes(table.name) +
         "(" + columns + ");";
}

// Returns null unless the table is one of those that manage the fleet.
const manage::FleetTable* as_fleet_table(const Table& table) {
  for (const manage::FleetTable& each : manage::kFleetTables) {
    if (table.built_in() && each.name == table.name) return &each;
  }
  return nullptr;
}

}  // namespace

std::string_view wanted_name(const Table& table, const ColumnDefinition& column) {
  for (const auto& [defined, renamed] : manage::kRenamedColumns) {
    if (column.name == defined && as_fleet_table(table) != nullptr) return renamed;
  }
  return column.name;
}

bool Table::is_register() const {
  if (const manage::FleetTable* const fleet = as_fleet_table(*this)) return fleet->replaces_rows;
  return built_in() && name == "kv" && columns.size() == 1;
}

Track Table::track() const {
  const manage::FleetTable* const fleet = as_fleet_table(*this);
  return fleet != nullptr && !fleet->reaches_devices ? kManagementTrack : kTablesTrack;
}

std::optional<std::size_t> Table::column(DefinitionId wanted) const {
  for (std::size_t i = 0; i < sql_columns.size(); ++i) {
    if (sql_columns[i].id == wanted) return i;
  }
  return std::nullopt;
}

std::optional<std::size_t> Table::column(std::string_view sql_name) const {
  for (std::size_t i = 0; i < sql_columns.size(); ++i) {
    if (sql_columns[i].name == sql_name) return i;
  }
  return std::nullopt;
}

std::string Table::key_condition() const {
  std::string sql;
  for (std::size_t i = 0; i < definition.key.size(); ++i) {
    sql += (i == 0 ? "" : " AND ") + in_quotes(definition.key[i].name) + " = ?" +
           std::to_string(i + 1);
  }
  return sql;
}

void Table::forget_statements() {
  for (Statement* statement : {&select, &replace, &erase}) *statement = Statement();
  for (Statement& each : twins) each = Statement();
}

Table* Schema::find(DefinitionId id) {
  for (const auto& table : tables_) {
    if (table->id == id) return table.get();
  }
  return nullptr;
}

Table* Schema::find_number(std::uint32_t number) {
  for (const auto& table : tables_) {
    if (table->number == number) return table.get();
  }
  return nullptr;
}

Table* Schema::find_name(std::string_view sql_name) {
  for (const auto& table : tables_) {
    if (table->name == sql_name) return table.get();
  }
  return nullptr;
}

bool Schema::is_agreed(const Definition& definition) {
  if (const auto* table = std::get_if<TableDefinition>(&definition)) return table->agreed();
  const auto* column = std::get_if<ColumnDefinition>(&definition);
  const Table* table =
      find(column != nullptr ? column->table : std::get<IndexDefinition>(definition).table);
  return table != nullptr && table->definition.agreed();
}

std::vector<KnownTable> Schema::known() const {
  std::vector<KnownTable> out;
  for (const auto& table : tables_) {
    KnownTable& known = out.emplace_back(KnownTable{table->id, table->name, {}});
    for (const TableDefinition::Key& key : table->definition.key) known.columns.push_back(key.name);
    for (const Table::Column& column : table->sql_columns) known.columns.push_back(column.name);
  }
  return out;
}

Result<void> Schema::load() {
  tables_.clear();
  DUNLIN_ASSIGN(Statement select, db_->prepare("SELECT number, id, time, definition"
                                               " FROM dunlin_definitions ORDER BY number"));
  DUNLIN_FOR_EACH_ROW(select) {
    CborReader reader(select.blob(3));
    const Result<Definition> definition = decode_definition(reader);
    if (!definition.ok()) return storage::as_corrupt(definition.error());
    DUNLIN_TRY(place(*definition, static_cast<std::uint32_t>(select.integer(0)),
                     loaded(select.integer(1)), select.integer(2), Ddl::skip));
  }
  return {};
}

// Checks a column or index definition against its table.
Result<void> Schema::check(const Definition& definition, UtcMicros time) {
  const auto* column = std::get_if<ColumnDefinition>(&definition);
  const auto* index = std::get_if<IndexDefinition>(&definition);
  if (column == nullptr && index == nullptr) return {};
  const Table* table = find(column != nullptr ? column->table : index->table);
  if (table == nullptr) return {Errc::not_found, "a definition of an unknown table"};
  const auto is_key = [&](const std::string& name) {
    return std::any_of(table->definition.key.begin(), table->definition.key.end(),
                       [&](const TableDefinition::Key& key) { return key.name == name; });
  };
  // Any gateway may define a column, which could break the management of the fleet.
  if (column != nullptr && table->built_in() && time > 0 && table->name != "kv")
    return {Errc::invalid_argument, table->name + " is built in, and takes no further columns"};
  if (column != nullptr && is_key(column->name)) {
    return {Errc::invalid_argument, table->name + "." + column->name + " is in the key"};
  }
  if (column != nullptr && column->rule != Rule::latest &&
      (table->definition.rule == RowRule::versions || table->definition.agreed())) {
    return {Errc::invalid_argument, table->name + "." + column->name + ": MERGE " +
                                        (table->definition.agreed() ? "agreed" : "versions") +
                                        " decides whole rows, so a column has no rule of its own"};
  }
  if (column != nullptr && table->columns.size() >= kColumnsMax) {
    return {Errc::invalid_argument, table->name + " has 1900 columns already"};
  }
  if (index == nullptr) return {};
  // Any gateway may define an index, and a UNIQUE one would let it block the operator's writes.
  if (index->unique && table->built_in() && table->name != "kv")
    return {Errc::invalid_argument, table->name + " is built in, and takes no UNIQUE index"};
  for (const std::string& name : index->columns) {
    if (!is_key(name) && !table->column(name)) {
      return {Errc::not_found, "an index of an unknown column"};
    }
  }
  return {};
}

Result<std::optional<UtcMicros>> Schema::time_of(DefinitionId id) {
  DUNLIN_ASSIGN(Statement select,
                db_->prepare("SELECT time FROM dunlin_definitions WHERE id = ?1"));
  DUNLIN_ASSIGN(const bool found, select.with(id).step());
  return found ? std::optional<UtcMicros>(select.integer(0)) : std::nullopt;
}

Result<bool> Schema::add(const Definition& definition, UtcMicros time) {
  const DefinitionId id = id_of(definition);
  DUNLIN_ASSIGN(const std::optional<UtcMicros> known, time_of(id));
  if (known && *known <= time) return false;
  if (!known) DUNLIN_TRY(check(definition, time));
  // SQLite may still refuse the definition. The savepoint then undoes all its effects.
  DUNLIN_TRY(db_->execute("SAVEPOINT definition"));
  const Result<void> done = known ? set_time(id, time) : make(definition, id, time);
  if (done.ok()) {
    DUNLIN_TRY(db_->execute("RELEASE definition"));
    return !known;
  }
  // After a full disk or an I/O error, SQLite may have rolled back the whole transaction.
  if (sqlite3_get_autocommit(db_->raw()) == 0) {
    DUNLIN_TRY(db_->execute("ROLLBACK TO definition; RELEASE definition"));
    DUNLIN_TRY(load());
  }
  return done.error();
}

Result<void> Schema::make(const Definition& definition, DefinitionId id, UtcMicros time) {
  Bytes canonical;
  CborWriter writer(canonical);
  encode_definition(writer, definition);
  DUNLIN_TRY(
      db_->run("INSERT INTO dunlin_definitions(id, time, definition)"
               " VALUES(?1, ?2, ?3)",
               id, time, canonical));
  const auto number = static_cast<std::uint32_t>(sqlite3_last_insert_rowid(db_->raw()));
  return place(definition, number, id, time, Ddl::run);
}

Result<void> Schema::set_time(DefinitionId id, UtcMicros time) {
  DUNLIN_TRY(db_->run("UPDATE dunlin_definitions SET time = ?2 WHERE id = ?1", id, time));
  for (const auto& table : tables_) {
    if (table->id == id) {
      table->time = time;
      return name_tables(Ddl::run);
    }
    if (const auto column = table->column(id)) {
      table->sql_columns[*column].time = time;
      return name_columns(*table, Ddl::run);
    }
  }
  return {};
}

Result<void> Schema::place(const Definition& definition, std::uint32_t number, DefinitionId id,
                           UtcMicros time, Ddl ddl) {
  if (const auto* made = std::get_if<TableDefinition>(&definition)) {
    auto table = std::make_unique<Table>();
    table->number = number;
    table->id = id;
    table->time = time;
    table->definition = *made;
    tables_.push_back(std::move(table));
    return name_tables(ddl);
  }
  const auto* column = std::get_if<ColumnDefinition>(&definition);
  const auto* index = std::get_if<IndexDefinition>(&definition);
  Table* table = find(column != nullptr ? column->table : index->table);
  if (table == nullptr) return {Errc::corrupt, "a definition without its table"};
  if (column == nullptr) return add_index(*table, *index, ddl);
  table->columns.push_back({number, *column});
  table->sql_columns.push_back({"", id, time});
  return name_columns(*table, ddl);
}

Result<void> Schema::add_index(Table& table, const IndexDefinition& index, Ddl ddl) {
  table.indexes.push_back(index);
  if (index.unique) {
    table.unique.push_back(index);
    table.twins.emplace_back();
  }
  return ddl == Ddl::skip ? Result<void>() : db_->execute(create_index(table, index).c_str());
}

struct Schema::Named {
  std::string_view wanted;
  UtcMicros time;
  DefinitionId id;
  std::string* name;
  bool preferred = false;  // this definition wins a name collision, even against older ones
  bool reserved = false;   // no definition gets this name

  // Assigns each definition its SQL name, resolving collisions. Calls `apply(definition, new_name)`
  // for each definition that is renamed, or named for the first time.
  static Result<void> settle(
      std::vector<Named> all,
      const std::function<Result<void>(const Named&, const std::string&)>& apply) {
    std::sort(all.begin(), all.end(), [](const Named& a, const Named& b) {
      return std::tie(a.wanted, b.preferred, a.time, a.id) <
             std::tie(b.wanted, a.preferred, b.time, b.id);
    });
    // If several definitions want the same name, the first gets it and the others get NAME_ID.
    // Rename those others before it, because one of them may still hold the name.
    for (const bool plain : {false, true}) {
      for (std::size_t i = 0; i < all.size(); ++i) {
        const bool first = !all[i].reserved && (i == 0 || all[i - 1].wanted != all[i].wanted);
        if (first != plain) continue;
        const std::string name =
            std::string(all[i].wanted) + (first ? "" : "_" + hex_id(all[i].id));
        if (*all[i].name == name) continue;
        DUNLIN_TRY(apply(all[i], name));
        *all[i].name = name;
      }
    }
    return {};
  }
};

Result<void> Schema::name_tables(Ddl ddl) {
  std::vector<Named> all;
  for (const auto& table : tables_) {
    // If an ordinary table took the name of an agreed one, writes to that name would bypass etcd.
    // Built-in tables have the time 0, so they come before both.
    all.push_back({table->definition.name, table->time, table->id, &table->name,
                   table->built_in() || table->definition.agreed(),
                   storage::could_be_hidden(table->definition.name)});
  }
  return Named::settle(all, [&](const Named& named, const std::string& name) -> Result<void> {
    Table& table = *find(named.id);
    table.forget_statements();
    if (ddl == Ddl::skip) return {};
    const std::string sql =
        table.name.empty()
            ? create_table(name, table) + create_trigger(name, table)
            : "ALTER TABLE " + in_quotes(table.name) + " RENAME TO " + in_quotes(name);
    return db_->execute(sql.c_str());
  });
}

Result<void> Schema::name_columns(Table& table, Ddl ddl) {
  std::vector<Named> all;
  for (std::size_t i = 0; i < table.columns.size(); ++i) {
    Table::Column& column = table.sql_columns[i];
    all.push_back(
        {wanted_name(table, table.columns[i].definition), column.time, column.id, &column.name});
  }
  table.forget_statements();
  const auto apply = [&](const Named& named, const std::string& name) -> Result<void> {
    if (ddl == Ddl::skip) return {};
    std::string sql = "ALTER TABLE " + in_quotes(table.name);
    if (named.name->empty()) {
      const ColumnDefinition& column = table.columns[*table.column(named.id)].definition;
      DUNLIN_ASSIGN(const std::string declared, declare_column(*db_, name, column));
      sql += " ADD COLUMN " + declared;
    } else {
      sql += " RENAME COLUMN " + in_quotes(*named.name) + " TO " + in_quotes(name);
    }
    return db_->execute(sql.c_str());
  };
  DUNLIN_TRY(Named::settle(all, apply));
  return sort_columns(table, ddl);
}

// Definitions arrive in any order, but `SELECT *` and `INSERT ... VALUES` must mean the same on
// every node. Built-in columns all have the time 0, and keep their order.
Result<void> Schema::sort_columns(Table& table, Ddl ddl) {
  std::vector<std::size_t> order(table.columns.size());
  std::iota(order.begin(), order.end(), 0);
  const auto place = [&](std::size_t i) {
    const Table::Column& column = table.sql_columns[i];
    return std::pair(column.time, column.time == 0 ? DefinitionId{i} : column.id);
  };
  if (std::ranges::is_sorted(order, {}, place)) return {};
  std::ranges::sort(order, {}, place);
  const std::vector<MergeColumn> columns = std::exchange(table.columns, {});
  const std::vector<Table::Column> sql_columns = std::exchange(table.sql_columns, {});
  for (const std::size_t i : order) {
    table.columns.push_back(columns[i]);
    table.sql_columns.push_back(sql_columns[i]);
  }
  return ddl == Ddl::skip ? Result<void>() : rebuild(table);
}

// Copies the rows into a new SQLite table, because SQLite cannot move a column.
Result<void> Schema::rebuild(Table& table) {
  std::string declared, names;
  for (const TableDefinition::Key& key : table.definition.key)
    names += (names.empty() ? "" : ", ") + in_quotes(key.name);
  for (std::size_t i = 0; i < table.columns.size(); ++i) {
    DUNLIN_ASSIGN(const std::string column,
                  declare_column(*db_, table.sql_columns[i].name, table.columns[i].definition));
    declared += column + ", ";
    names += ", " + in_quotes(table.sql_columns[i].name);
  }
  const std::string name = in_quotes(table.name);
  std::string sql = create_table("dunlin_copy", table, declared) +
                    "INSERT INTO dunlin_copy SELECT " + names + " FROM " + name + "; DROP TABLE " +
                    name + "; ALTER TABLE dunlin_copy RENAME TO " + name + ";" +
                    create_trigger(table.name, table);
  for (const IndexDefinition& index : table.indexes) sql += create_index(table, index);
  return db_->execute(sql.c_str());
}

}  // namespace dunlin::table
