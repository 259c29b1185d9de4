#include "common/tables/store.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/core/codec/log_state_codec.h"
#include "common/storage/file_version.h"
#include "common/storage/row_values.h"
#include "common/storage/sandbox/sandbox.h"
#include "common/storage/sandbox/views.h"
#include "common/tables/operator_mark.h"

namespace dunlin::tables {

using storage::Connection;
using storage::loaded;
using storage::Statement;
using storage::stored;

namespace {

constexpr char kCreate[] =
    "CREATE TABLE IF NOT EXISTS dunlin_definitions(number INTEGER PRIMARY KEY, id INTEGER UNIQUE,"
    " time INTEGER, definition BLOB);"
    "CREATE TABLE IF NOT EXISTS dunlin_logs(number INTEGER PRIMARY KEY, node BLOB, epoch INTEGER,"
    " track INTEGER, taken BLOB, rollbacks INTEGER, bytes INTEGER, used INTEGER, role INTEGER,"
    " replaced INTEGER, UNIQUE(node, epoch, track));"
    "CREATE TABLE IF NOT EXISTS dunlin_authors(log INTEGER, definition INTEGER,"
    " PRIMARY KEY(log, definition)) WITHOUT ROWID;"
    "CREATE TABLE IF NOT EXISTS dunlin_rows(\"table\" INTEGER, key BLOB, state BLOB,"
    " PRIMARY KEY(\"table\", key)) WITHOUT ROWID;"
    "CREATE TABLE IF NOT EXISTS conflicts(id INTEGER PRIMARY KEY, \"table\" TEXT, row TEXT,"
    " \"column\" TEXT, lost, lost_node TEXT, lost_time INTEGER, kept, kept_node TEXT,"
    " kept_time INTEGER);"
    "CREATE TABLE IF NOT EXISTS dunlin_changes(number INTEGER PRIMARY KEY, mark INTEGER,"
    " \"table\" TEXT, before BLOB, after BLOB, log INTEGER, time INTEGER);"
    "CREATE TABLE IF NOT EXISTS dunlin_hidden(\"table\" INTEGER, key BLOB, \"column\" INTEGER,"
    " value, PRIMARY KEY(\"table\", key, \"column\")) WITHOUT ROWID;"
    "CREATE TABLE IF NOT EXISTS dunlin_operator_names(name TEXT PRIMARY KEY) WITHOUT ROWID;"
    "CREATE TABLE dunlin_building AS SELECT 1";

// What each thing counts against its author's quota, besides keys, texts and blobs. Definitions
// count more than their size, because every connection keeps the whole schema in memory.
constexpr std::int64_t kCellCharge = 12, kLogCharge = 256, kColumnCharge = 8 << 10,
                       kTableCharge = 128 << 10;

constexpr const char* kConflictsMax = "10000";
constexpr std::size_t kConflictValueBytesMax = 1024;

std::string column_list(const Table& table) {
  std::string sql;
  for (std::size_t i = 0; i < table.shown; ++i)
    sql += (sql.empty() ? "\"" : ", \"") + table.sql_columns[i].name + '"';
  return sql.empty() ? "1" : sql;
}

// Converts the timestamp of a write to UTC. Gateways may add a large offset to their timestamps so
// that their writes win; this function removes it.
UtcMicros plain_time(UtcMicros time) {
  return time >= kGatewayStamps ? time - kGatewayStamps : time;
}

// Names what a definition changes if that needs the operator's rights, or else returns "". It reads
// only definitions for which Schema::add() waits, so the order of arrival does not matter.
std::string operators_part(const Schema& schema, const Definition& definition) {
  if (const auto* const change = std::get_if<Alteration>(&definition)) {
    const Definition* const target =
        change->kind == Alteration::Kind::drop ? schema.definition(change->ids[0]) : &definition;
    if (has_operator_mark(target))
      return (table_of(*target) == 0 ? "the view " : "the foreign key to ") +
             std::get<Alteration>(*target).name;
  }
  const DefinitionId id = table_of(definition);
  const auto* table = std::get_if<TableDefinition>(&definition);
  if (table == nullptr) table = std::get_if<TableDefinition>(schema.definition(id));
  if (table == nullptr) return "";
  // A built-in table takes only plain indexes. The schema refuses the rest from everybody.
  const auto* const index = std::get_if<IndexDefinition>(&definition);
  const bool reserved = schema.time_of(id) == 0 ? index != nullptr && !index->unique
                                                : table->writers == Writers::fleet_operator;
  return reserved ? "the table " + table->name : "";
}

}  // namespace

std::string key_text(const std::vector<Value>& key) {
  std::string text;
  for (const Value& value : key) text += (text.empty() ? "" : ", ") + to_text(value);
  return text;
}

Result<std::unique_ptr<Store>> Store::open(const std::string& path) {
  DUNLIN_ASSIGN(Connection file,
                Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  // Guard sets the rules for foreign statements.
  const storage::Sandbox::Rules rules{.value_bytes_max = INT32_MAX,
                                      .access = [] { return storage::Sandbox::Access::own; }};
  DUNLIN_ASSIGN(storage::Sandbox db, storage::Sandbox::enter(std::move(file), rules));
  std::unique_ptr<Store> store(new Store(std::move(db)));
  DUNLIN_TRY(store->create());
  DUNLIN_TRY(store->reload());
  DUNLIN_TRY(storage::create_views(store->db_, "main"));
  return store;
}

Result<void> Store::create() {
  // Only a new file gets auto_vacuum, because setting it writes, which fails on a full disk.
  DUNLIN_ASSIGN(const std::int64_t version,
                storage::read_version(db_, kTablesFile, storage::kTablesFormat));
  // Commits need not be durable. If a crash loses a transaction, it also loses the record that its
  // log entries were applied, so they are applied again.
  // Even one put changes four pages, so a new file gets small ones.
  if (version == 0)
    DUNLIN_TRY(db_.execute("PRAGMA page_size = 2048; PRAGMA auto_vacuum = INCREMENTAL"));
  // Debian's default writes zeros over freed pages, for which a full disk has no room in the WAL.
  DUNLIN_TRY(db_.execute("PRAGMA legacy_alter_table = ON; PRAGMA secure_delete = FAST"));
  DUNLIN_TRY(db_.query_text("PRAGMA journal_mode = WAL"));
  DUNLIN_TRY(
      db_.execute("PRAGMA synchronous = NORMAL; PRAGMA cache_size = -8000;"
                  // Writes modify the same pages repeatedly. With a longer WAL, checkpoints copy
                  // those pages into the database less often.
                  " PRAGMA wal_autocheckpoint = 4096; PRAGMA journal_size_limit = 8388608"));
  if (version == 0) {
    DUNLIN_ASSIGN(storage::Transaction transaction, storage::Transaction::begin(db_));
    DUNLIN_TRY(db_.execute(kCreate));
    DUNLIN_TRY(storage::write_version(db_, storage::kTablesFormat, storage::kTablesFormat.newest));
    DUNLIN_TRY(transaction.commit());
  }
  return prepare();
}

Result<void> Store::prepare() {
  DUNLIN_ASSIGN(
      select_cursor_,
      db_.prepare(
          "SELECT taken, rollbacks, bytes, role, replaced FROM dunlin_logs WHERE number = ?1"));
  DUNLIN_ASSIGN(update_cursor_,
                db_.prepare("UPDATE dunlin_logs SET taken = ?2, rollbacks = ?3,"
                            " bytes = ?4, role = ?5, replaced = ?6 WHERE number = ?1"));
  DUNLIN_ASSIGN(select_used_, db_.prepare("SELECT sum(used) FROM dunlin_logs WHERE node = ?1"));
  DUNLIN_ASSIGN(update_used_,
                db_.prepare("UPDATE dunlin_logs SET used = used + ?2 WHERE number = ?1"));
  DUNLIN_ASSIGN(select_state_, db_.prepare("SELECT state FROM dunlin_rows"
                                           " WHERE \"table\" = ?1 AND key = ?2"));
  DUNLIN_ASSIGN(upsert_state_, db_.prepare("REPLACE INTO dunlin_rows VALUES(?1, ?2, ?3)"));
  DUNLIN_ASSIGN(insert_conflict_,
                db_.prepare("INSERT INTO conflicts(\"table\", row, \"column\", lost, lost_node,"
                            " lost_time, kept, kept_node, kept_time)"
                            " VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)"));
  return {};
}

Result<void> Store::reload() {
  logs_.assign(1, LogId{});
  numbers_.clear();
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT number, node, epoch, track FROM dunlin_logs"
                                              " ORDER BY number"));
  DUNLIN_FOR_EACH_ROW(select) {
    if (loaded(select.integer(0)) != logs_.size()) return {Errc::corrupt, "a log is missing"};
    DUNLIN_ASSIGN(logs_.emplace_back(), storage::read_log_id(select, 1));
    numbers_[logs_.back()] = static_cast<std::uint32_t>(logs_.size() - 1);
  }
  return schema_.load();
}

Result<std::uint32_t> Store::number_of(const LogId& log) {
  const auto known = numbers_.find(log);
  if (known != numbers_.end()) return known->second;
  DUNLIN_ASSIGN(Statement insert, db_.prepare("INSERT INTO dunlin_logs VALUES(?1, ?2, ?3, ?4,"
                                              " x'80', 0, 0, ?5, 0, 0)"));
  const auto number = static_cast<std::uint32_t>(logs_.size());
  insert.bind(1, std::int64_t{number}).bind(2, ByteView(log.node.bytes)).bind(5, kLogCharge);
  DUNLIN_TRY(insert.bind(3, stored(log.epoch.value)).bind(4, stored(log.track.value)).run());
  logs_.push_back(log);
  numbers_[log] = number;
  return number;
}

Result<LogCursor> Store::cursor(const LogId& log) {
  const auto known = numbers_.find(log);
  if (known == numbers_.end()) return LogCursor();
  Statement& select = select_cursor_;
  DUNLIN_ASSIGN(const bool found, select.with(known->second).step());
  if (!found) return {Errc::corrupt, "a log is missing"};
  CborReader reader(select.blob(0));
  Result<IntervalSet> taken = decode_intervals(reader);
  const std::uint64_t rollbacks = loaded(select.integer(1)), bytes = loaded(select.integer(2));
  const auto role = static_cast<Role>(select.integer(3));
  const Seq replaced = loaded(select.integer(4));
  select.reset();
  if (!taken.ok()) return storage::as_corrupt(taken.error());
  return LogCursor{{*std::move(taken), rollbacks}, bytes, role, replaced};
}

Result<void> Store::set_cursor(const LogId& log, const LogCursor& cursor) {
  DUNLIN_ASSIGN(const std::uint32_t number, number_of(log));
  for (const auto& [charged, bytes] : std::exchange(charges_, {})) {
    if (bytes != 0) DUNLIN_TRY(update_used_.run(charged, bytes));
  }
  Bytes taken;
  CborWriter writer(taken);
  encode_intervals(writer, cursor.taken);
  update_cursor_.bind(1, std::int64_t{number}).bind(2, ByteView(taken));
  update_cursor_.bind(5, static_cast<std::int64_t>(cursor.role)).bind(6, stored(cursor.replaced));
  return update_cursor_.bind(3, stored(cursor.rollbacks)).bind(4, stored(cursor.bytes)).run();
}

Result<bool> Store::define(const Definition& definition, UtcMicros time, const Author& author) {
  if (author.role != Role::fleet_operator) {
    if (const std::string what = operators_part(schema_, definition); !what.empty())
      return Error{Errc::untrusted, "only the operator changes " + what, kOperatorOnly};
  }
  DUNLIN_ASSIGN(const std::uint32_t log, number_of(author.log));
  const std::optional<UtcMicros> known = schema_.time_of(id_of(definition));
  DUNLIN_ASSIGN(const bool added, schema_.add(definition, time));
  if (known && time < *known) charges_[log] += kTableCharge;  // this may have moved a column
  DUNLIN_TRY(
      db_.run("INSERT OR IGNORE INTO dunlin_authors VALUES(?1, ?2)", log, id_of(definition)));
  if (const std::string name = table_name_in(definition);
      !name.empty() && author.role == Role::fleet_operator &&
      (table_of(definition) != 0 || has_operator_mark(&definition)))
    DUNLIN_TRY(db_.run("INSERT OR IGNORE INTO dunlin_operator_names VALUES(?1)", name));
  if (added)
    charges_[log] +=
        std::holds_alternative<TableDefinition>(definition) ? kTableCharge : kColumnCharge;
  return added;
}

void Store::charge(const Table& table, ByteView key, const RowState& state,
                   const std::vector<Value>& values, std::int64_t sign) {
  if (state.cells.empty()) return;
  charges_[state.cells.front().stamp.log] += sign * static_cast<std::int64_t>(key.size());
  for (const CellState& cell : state.cells) charges_[cell.stamp.log] += sign * kCellCharge;
  for (std::size_t i = 0; i < values.size() && state.exists(); ++i) {
    if (values[i].bytes.empty()) continue;
    const auto cell = std::ranges::find(state.cells, table.columns[i].number, &CellState::column);
    if (cell != state.cells.end())
      charges_[cell->stamp.log] += sign * static_cast<std::int64_t>(values[i].bytes.size());
  }
}

std::int64_t Store::charged() const {
  std::int64_t all = 0;
  for (const auto& [log, bytes] : charges_) all += bytes;
  return all;
}

Result<std::int64_t> Store::used_by(const NodeId& node) {
  DUNLIN_TRY(select_used_.with(node.bytes).step());
  std::int64_t used = select_used_.integer(0);
  select_used_.reset();
  for (const auto& [log, bytes] : charges_) used += logs_[log].node == node ? bytes : 0;
  return used;
}

Result<RowState> Store::read_state(const Table& table, ByteView key) {
  DUNLIN_ASSIGN(const bool found, select_state_.with(table.number, key).step());
  if (!found) return RowState();
  Result<RowState> state = decode_row_state(select_state_.blob(0));
  select_state_.reset();
  if (!state.ok()) return storage::as_corrupt(state.error());
  return state;
}

Result<void> Store::write_state(const Table& table, ByteView key, const RowState& state) {
  const Bytes bytes = encode_row_state(state);
  return upsert_state_.run(table.number, key, bytes);
}

Result<std::vector<Value>> Store::read_values(Table& table, const std::vector<Value>& key) {
  if (!table.select.prepared()) {
    DUNLIN_ASSIGN(table.select, db_.prepare("SELECT " + column_list(table) + " FROM \"" +
                                            table.name + "\" WHERE " + table.key_condition()));
  }
  for (std::size_t i = 0; i < key.size(); ++i) {
    bind_value(table.select, static_cast<int>(i + 1), key[i]);
  }
  DUNLIN_ASSIGN(const bool found, table.select.step());
  std::vector<Value> values;
  values.reserve(table.columns.size());
  for (std::size_t i = 0; i < table.columns.size(); ++i) {
    values.push_back(found && i < table.shown
                         ? read_value(sqlite3_column_value(table.select.raw(), static_cast<int>(i)))
                         : table.columns[i].definition.fallback);
  }
  table.select.reset();
  if (table.shown == table.columns.size()) return values;
  const Bytes cbor = encode_key(key);
  DUNLIN_ASSIGN(Statement hidden, db_.cached("SELECT \"column\", value FROM dunlin_hidden"
                                             " WHERE \"table\" = ?1 AND key = ?2"));
  hidden.with(table.number, cbor);
  DUNLIN_FOR_EACH_ROW(hidden) {
    for (std::size_t i = table.shown; i < values.size(); ++i) {
      if (table.columns[i].number == hidden.integer(0))
        values[i] = read_value(sqlite3_column_value(hidden.raw(), 1));
    }
  }
  return values;
}

Result<void> Store::write_values(Table& table, const std::vector<Value>& key,
                                 const std::vector<Value>& values, const RowState& state) {
  Statement& statement = state.exists() ? table.replace : table.erase;
  if (!statement.prepared() && !state.exists()) {
    DUNLIN_ASSIGN(statement,
                  db_.prepare("DELETE FROM \"" + table.name + "\" WHERE " + table.key_condition()));
  } else if (!statement.prepared()) {
    std::string names, places;
    for (const TableDefinition::Key& part : table.definition.key) names += '"' + part.name + "\", ";
    for (std::size_t i = 0; i < table.shown; ++i) names += '"' + table.sql_columns[i].name + "\", ";
    for (std::size_t i = 0; i < key.size() + table.shown; ++i) places += "?, ";
    names.resize(names.size() - 2);
    places.resize(places.size() - 2);
    std::string update;
    for (std::size_t i = 0; i < table.shown; ++i) {
      update += (i == 0 ? "UPDATE SET \"" : ", \"") + table.sql_columns[i].name + "\" = ?" +
                std::to_string(key.size() + i + 1);
    }
    // REPLACE would compile the DEFAULT of each NOT NULL column, which is foreign SQL and may fail.
    DUNLIN_ASSIGN(statement, db_.prepare("INSERT OR ABORT INTO \"" + table.name + "\"(" + names +
                                         ") VALUES(" + places + ") ON CONFLICT DO " +
                                         (update.empty() ? "NOTHING" : update)));
  }
  int index = 0;
  for (const Value& value : key) bind_value(statement, ++index, value);
  for (std::size_t i = 0; state.exists() && i < table.shown; ++i)
    bind_value(statement, ++index, values[i]);
  for (std::size_t i = table.shown; i < table.columns.size(); ++i) {
    DUNLIN_TRY(write_hidden(table, encode_key(key), i,
                            state.exists() ? values[i] : table.columns[i].definition.fallback));
  }
  return statement.run();
}

Result<void> Store::write_hidden(const Table& table, ByteView key, std::size_t column,
                                 const Value& value) {
  const bool erases = value == table.columns[column].definition.fallback;
  DUNLIN_ASSIGN(Statement write,
                db_.cached(erases ? "DELETE FROM dunlin_hidden WHERE \"table\" = ?1 AND key = ?2"
                                    " AND \"column\" = ?3"
                                  : "REPLACE INTO dunlin_hidden VALUES(?1, ?2, ?3, ?4)"));
  if (!erases) bind_value(write, 4, value);
  return write.run(table.number, key, table.columns[column].number);
}

Result<std::vector<std::vector<Value>>> Store::twins(Table& table, std::size_t unique,
                                                     const std::vector<Value>& key) {
  constexpr const char* kTwinsMax = "10";
  Statement& select = table.twins[unique];
  if (!select.prepared()) {
    std::string keys, same;
    for (const TableDefinition::Key& part : table.definition.key) {
      keys += (keys.empty() ? "other.\"" : ", other.\"") + part.name + '"';
    }
    for (const std::string& column : table.unique[unique].columns) {
      same += (same.empty() ? "other.\"" : " AND other.\"") + column + "\" = own.\"" + column + '"';
    }
    DUNLIN_ASSIGN(select, db_.prepare("SELECT " + keys + " FROM (SELECT * FROM \"" + table.name +
                                      "\" WHERE " + table.key_condition() + ") own JOIN \"" +
                                      table.name + "\" other ON " + same + " LIMIT " + kTwinsMax));
  }
  for (std::size_t i = 0; i < key.size(); ++i) {
    bind_value(select, static_cast<int>(i + 1), key[i]);
  }
  std::vector<std::vector<Value>> twins;
  DUNLIN_FOR_EACH_ROW(select) {
    std::vector<Value> twin;
    for (std::size_t i = 0; i < key.size(); ++i) {
      twin.push_back(read_value(sqlite3_column_value(select.raw(), static_cast<int>(i))));
    }
    if (twin != key) twins.push_back(std::move(twin));
  }
  return twins;
}

void Store::note(Event::Kind kind, const std::string& subject, const std::string& detail) {
  // Only this many events of a transaction keep their `detail` text.
  constexpr std::size_t kDetailsMax = 100;
  Event event{kind, subject, events_.size() < kDetailsMax ? detail : ""};
  if (std::find(events_.rbegin(), events_.rend(), event) == events_.rend())
    events_.push_back(std::move(event));
}

Result<void> Store::add_conflict(const Conflict& conflict) {
  note(Event::Kind::conflict, conflict.table, "[" + conflict.row + "] " + conflict.column);
  const std::string lost_node = logs_[conflict.lost_stamp.log].node.to_string();
  // Against a drop, no node has won.
  const std::uint32_t kept_log = conflict.kept_stamp.log;
  const std::string kept_node = kept_log == 0 ? "" : logs_[kept_log].node.to_string();
  const Value lost = shortened(conflict.lost, kConflictValueBytesMax);
  const Value kept = shortened(conflict.kept, kConflictValueBytesMax);
  Statement& insert = insert_conflict_;
  insert.with(conflict.table, conflict.row, conflict.column);
  bind_value(insert, 4, lost);
  insert.bind(5, std::string_view(lost_node)).bind(6, plain_time(conflict.lost_stamp.time));
  bind_value(insert, 7, kept);
  insert.bind(8, std::string_view(kept_node)).bind(9, plain_time(conflict.kept_stamp.time));
  DUNLIN_TRY(insert.run());
  const std::int64_t newest = sqlite3_last_insert_rowid(db_.raw());
  if (newest % 100 != 0) return {};
  const std::string trim =
      "DELETE FROM conflicts WHERE id <= " + std::to_string(newest) + " - " + kConflictsMax;
  return db_.run(trim);
}

}  // namespace dunlin::tables
