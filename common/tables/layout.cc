#include "common/tables/layout.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/storage/sandbox/views.h"

namespace dunlin::tables {

namespace {

std::string in_quotes(std::string_view name) {
  return '"' + std::string(name) + '"';
}

std::string list_of(const std::vector<std::string>& names) {
  std::string list;
  for (const std::string& name : names) list += (list.empty() ? "" : ", ") + sql_name(name);
  return list;
}

// Whether SQL is for the file, or shows what the user has defined.
enum class Form : bool { stored, shown };

// Returns the declaration of each column, with the key first.
std::vector<std::string> declare_columns(const Table& table, Form form) {
  const bool stored = form == Form::stored;
  const auto head = [&](const std::string& name, Type type) {
    return sql_name(name) + (stored || type != Type::any ? " " + std::string(to_string(type)) : "");
  };
  std::vector<std::string> all;
  for (const TableDefinition::Key& key : table.definition.key) {
    const std::string& computed = table.key_defaults[all.size()];
    std::string& sql = all.emplace_back(head(key.name, key.type) + (stored ? " NOT NULL" : ""));
    if (!computed.empty()) {
      sql += " DEFAULT (" + computed + ")";
    } else if (stored && table.definition.has_id()) {
      // If an INSERT omits an integer key or sets it to NULL, generate one that is unique.
      sql += " ON CONFLICT REPLACE DEFAULT (dunlin_id())";
    }
  }
  for (std::size_t i = 0; i < table.shown; ++i) {
    const ColumnDefinition& column = table.columns[i].definition;
    const Table::Column& named = table.sql_columns[i];
    if (!stored && table.definition.agreed() && named.name == kRevisionColumn) continue;
    std::string& sql = all.emplace_back(head(named.name, column.type));
    constexpr const char* kRules[] = {"", " COUNTER", " MAX", " MIN"};
    if (!stored) sql += kRules[static_cast<int>(column.rule)];
    if (!stored && column.rule == Rule::counter) continue;
    if (column.required || (!stored && named.not_null)) sql += " NOT NULL";
    if (!named.collation.empty()) sql += " COLLATE " + named.collation;
    if (!named.default_sql.empty()) {
      sql += " DEFAULT (" + named.default_sql + ")";
    } else if (stored || !column.fallback.is_null()) {
      sql += " DEFAULT " + literal_of(column.fallback);
    }
  }
  return all;
}

std::vector<std::string> key_names(const Table& table) {
  std::vector<std::string> names;
  for (const TableDefinition::Key& key : table.definition.key) names.push_back(key.name);
  return names;
}

// SQLite checks foreign keys only while a local write runs, and the rest is checked by LocalChange.
std::vector<std::string> declare_constraints(const Table& table, Form form) {
  std::vector<std::string> all{"PRIMARY KEY(" + list_of(key_names(table)) + ")"};
  for (const Table::ForeignKey& key : table.foreign_keys) {
    if (!key.valid) continue;
    std::string& sql = all.emplace_back("FOREIGN KEY(" + list_of(key.columns) + ") REFERENCES " +
                                        sql_name(key.parent));
    if (key.on_delete > 0) sql += " ON DELETE " + std::string(kActions[key.on_delete]);
    if (key.on_update > 0) sql += " ON UPDATE " + std::string(kActions[key.on_update]);
    if (form == Form::stored) sql += " DEFERRABLE INITIALLY DEFERRED";
  }
  if (form == Form::stored) return all;
  for (const std::string& check : table.definition.checks) all.push_back("CHECK(" + check + ")");
  for (const Expression& check : table.checks) all.push_back("CHECK(" + table.text_of(check) + ")");
  return all;
}

std::string create_table(const std::string& name, const Table& table, Form form) {
  std::string sql = "CREATE TABLE " + sql_name(name) + "(";
  for (const auto& lines : {declare_columns(table, form), declare_constraints(table, form)}) {
    for (const std::string& line : lines) sql += "\n  " + line + ",";
  }
  sql.back() = '\n';
  if (form == Form::stored) return sql + ") STRICT, WITHOUT ROWID;";
  constexpr const char* kWriters[] = {"", " WRITERS gateways", " WRITERS operator",
                                      " WRITERS owner"};
  constexpr const char* kMerges[] = {"", " MERGE versions", " MERGE gateways", " MERGE agreed"};
  const TableDefinition& definition = table.definition;
  return sql + ")" + (definition.agreed() ? "" : kWriters[static_cast<int>(definition.writers)]) +
         kMerges[static_cast<int>(definition.rule)];
}

// Table definitions contain expressions of other nodes, so each statement is compiled alone.
using Statements = std::vector<std::string>;

// Returns the columns of each SQLite index by its name. These are plain indexes even for UNIQUE,
// because rows from other nodes must never be refused.
std::map<std::string, std::string> stored_indexes(const Table& table) {
  std::map<std::string, std::string> all;
  for (const Table::Index& index : table.indexes) {
    const DefinitionId id = id_of(IndexDefinition{table.id, false, index.columns});
    all["dunlin_index_" + hex_id(id)] = quoted_list(index.columns);
  }
  return all;
}

// Returns the statements that append the new columns. Returns nothing if the table must be copied.
std::optional<Statements> append_columns(const Table& former, const Table& table) {
  const NamedIds before = former.named_ids(), after = table.named_ids();
  const std::vector<std::string> was = declare_columns(former, Form::stored);
  const std::vector<std::string> is = declare_columns(table, Form::stored);
  if (is.size() < was.size() || !std::equal(was.begin(), was.end(), is.begin()) ||
      !std::equal(before.begin(), before.end(), after.begin()) ||
      declare_constraints(former, Form::stored) != declare_constraints(table, Form::stored))
    return std::nullopt;
  Statements sql;
  for (std::size_t i = was.size(); i < is.size(); ++i) {
    if (!table.sql_columns[i - table.definition.key.size()].default_sql.empty()) return {};
    sql.push_back("ALTER TABLE " + in_quotes(table.name) + " ADD COLUMN " + is[i]);
  }
  return sql;
}

Statements copy_table(const Table& former, const Table& table) {
  const NamedIds before = former.named_ids();
  std::string values;
  for (const auto& [name, id] : table.named_ids()) {
    const auto found = std::ranges::find(before, id, &NamedIds::value_type::second);
    values += values.empty() ? "" : ", ";
    values += found != before.end()
                  ? in_quotes(found->first)
                  : literal_of(table.columns[*table.column(id)].definition.fallback);
  }
  const std::string name = in_quotes(table.name);
  return {create_table("dunlin_copy", table, Form::stored),
          "INSERT INTO dunlin_copy SELECT " + values + " FROM main." + name,
          "DROP TABLE main." + name, "ALTER TABLE dunlin_copy RENAME TO " + name};
}

// `former` is null for a new table. Otherwise the SQLite table has its new name already.
Statements change_table(const Table* former, const Table& table) {
  const std::optional<Statements> appended =
      former != nullptr ? append_columns(*former, table) : std::nullopt;
  Statements sql = former == nullptr ? Statements{create_table(table.name, table, Form::stored)}
                   : appended        ? *appended
                                     : copy_table(*former, table);
  auto existing = appended ? stored_indexes(*former) : std::map<std::string, std::string>();
  for (const auto& [name, columns] : stored_indexes(table)) {
    if (existing.erase(name) == 0)
      sql.push_back("CREATE INDEX " + name + " ON " + in_quotes(table.name) + "(" + columns + ")");
  }
  for (const auto& [name, columns] : existing) sql.push_back("DROP INDEX " + name);
  return sql;
}

Result<void> show_schema(storage::Sandbox& db, const Schema& schema) {
  // Readers notice new views by SQLite's schema version, which DROP TABLE raises.
  DUNLIN_TRY(
      db.execute("DROP TABLE IF EXISTS dunlin_schema;"
                 "CREATE TABLE dunlin_schema(type TEXT, name TEXT, sql TEXT, version INT)"));
  DUNLIN_ASSIGN(storage::Statement insert,
                db.prepare("INSERT INTO dunlin_schema VALUES(?1, ?2, ?3, NULL)"));
  std::string orphans;
  for (const auto& table : schema.tables()) {
    if (table->built_in()) continue;
    DUNLIN_TRY(insert.run("table", table->name, create_table(table->name, *table, Form::shown)));
    for (const Table::Index& index : table->indexes) {
      DUNLIN_TRY(insert.run("index", index.name,
                            std::string(index.unique ? "CREATE UNIQUE" : "CREATE") + " INDEX " +
                                sql_name(index.name) + " ON " + sql_name(table->name) + "(" +
                                list_of(index.columns) + ")"));
    }
    const std::string query = orphans_query(*table, schema);
    if (!query.empty()) orphans += " UNION ALL SELECT * FROM (" + query + ")";
  }
  for (const View& view : schema.views())
    DUNLIN_TRY(
        insert.run("view", view.name, "CREATE VIEW " + sql_name(view.name) + " " + view.text));
  for (const Alteration& migration : schema.migrations()) {
    DUNLIN_TRY(db.run("INSERT INTO dunlin_schema VALUES('migration', ?1, NULL, ?2)", migration.name,
                      migration.number));
  }
  DUNLIN_TRY(
      db.execute("DROP TABLE IF EXISTS dunlin_views; CREATE TABLE dunlin_views(name, text)"));
  for (const View& view : schema.views()) {
    if (view.fits)
      DUNLIN_TRY(db.run("INSERT INTO dunlin_views VALUES(?1, ?2)", view.name, view.text));
  }
  if (orphans.empty()) return {};
  return db.run("INSERT INTO dunlin_views VALUES('orphans', ?1)",
                "(\"table\", row, \"column\", parent) AS" + orphans.substr(sizeof "UNION ALL"));
}

}  // namespace

std::string orphans_query(const Table& table, const Table::ForeignKey& key, const Schema& schema) {
  const Table* const parent = schema.find_name(key.parent);
  std::string row, names, set, same;
  for (const std::string& name : key_names(table))
    row += (row.empty() ? "" : " || ', ' || ") + ("child." + in_quotes(name));
  for (std::size_t i = 0; i < key.columns.size(); ++i) {
    const std::string column = "child." + in_quotes(key.columns[i]);
    names += (i == 0 ? "" : ", ") + key.columns[i];
    set += " AND " + column + " NOT NULL";
    if (parent != nullptr)
      same += " AND parent." + in_quotes(parent->definition.key[i].name) + " = +" + column;
  }
  if (parent != nullptr)
    set += " AND NOT EXISTS (SELECT 1 FROM " + in_quotes(key.parent) + " parent WHERE true" + same +
           ")";
  return "SELECT '" + table.name + "', " + row + ", '" + names + "', '" + key.parent + "' FROM " +
         in_quotes(table.name) + " child WHERE true" + set;
}

std::string orphans_query(const Table& table, const Schema& schema) {
  std::string all;
  for (const Table::ForeignKey& key : table.foreign_keys) {
    if (key.valid) all += (all.empty() ? "" : " UNION ALL ") + orphans_query(table, key, schema);
  }
  return all;
}

Result<void> add_triggers(storage::Sandbox& db, const Schema& schema) {
  for (const auto& table : schema.tables()) {
    const std::string id = hex_id(table->id), name = in_quotes(table->name);
    // These name a function that only our own connection has, so SQLite refuses to compile a write
    // on any other. RAISE() would be clearer, but would also stop 0.4.0 after a failed update.
    for (const std::string verb : {"INSERT", "UPDATE", "DELETE"}) {
      DUNLIN_TRY(db.run("CREATE TRIGGER IF NOT EXISTS main.dunlin_only_" + verb + id + " AFTER " +
                        verb + " ON " + name + " WHEN 0 BEGIN SELECT dunlin_null_id(); END"));
    }
    // INSERT OR IGNORE would silently skip a row whose id is NULL, so a trigger reports such ids.
    if (!table->definition.has_id()) continue;
    DUNLIN_TRY(db.run("CREATE TEMP TRIGGER IF NOT EXISTS dunlin_null_" + id +
                      " BEFORE INSERT ON main." + name + " WHEN NEW." +
                      in_quotes(table->definition.key[0].name) +
                      " IS NULL BEGIN SELECT dunlin_null_id(); END"));
  }
  // We run only the temporary ones. With a trigger, INSERT first collects all rows of its SELECT.
  sqlite3_db_config(db.raw(), SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, nullptr);
  return {};
}

Result<void> lay_out(storage::Sandbox& db, const TableList& former, const Schema& schema) {
  // A view could hide a table from the following statements.
  DUNLIN_TRY(storage::drop_views(db));
  // Tables may trade names, so each renamed one first gets a name that nobody has.
  Statements leave, arrive;
  std::map<DefinitionId, const Table*> kept;
  for (const auto& table : former) {
    const Table* const now = schema.find(table->id);
    const std::string name = in_quotes(table->name), between = "dunlin_" + hex_id(table->id);
    kept[table->id] = table.get();
    if (now == nullptr) {
      leave.push_back("DROP TABLE " + name);
    } else if (now->name != table->name) {
      leave.push_back("ALTER TABLE " + name + " RENAME TO " + between);
      arrive.push_back("ALTER TABLE " + between + " RENAME TO " + in_quotes(now->name));
    }
  }
  for (const std::string& sql : leave) DUNLIN_TRY(db.run(sql));
  for (const std::string& sql : arrive) DUNLIN_TRY(db.run(sql));
  for (const auto& table : schema.tables()) {
    for (const std::string& sql : change_table(kept[table->id], *table)) DUNLIN_TRY(db.run(sql));
  }
  DUNLIN_TRY(add_triggers(db, schema));
  DUNLIN_TRY(show_schema(db, schema));
  DUNLIN_TRY(storage::create_views(db, "main"));
  return {};
}

}  // namespace dunlin::tables
