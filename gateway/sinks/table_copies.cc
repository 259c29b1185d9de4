#include "gateway/sinks/table_copies.h"

#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/cbor.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kCopyBytesMax = 256 << 20;
// Stands for kLabelsTable among the replicated tables, none of which can have this name.
constexpr char kLabelsAmongTables[] = "dunlin_device_labels";

TableCopy::Type type_of_declared(std::string_view declared) {
  using enum TableCopy::Type;
  if (declared == "INTEGER" || declared == "INT") return integer;
  return declared == "REAL" ? real : declared == "TEXT" ? text : declared == "BLOB" ? blob : any;
}

SqlValue value_at(const storage::Statement& select, int column) {
  switch (sqlite3_column_type(select.raw(), column)) {
    case SQLITE_INTEGER:
      return select.integer(column);
    case SQLITE_FLOAT:
      return sqlite3_column_double(select.raw(), column);
    case SQLITE_TEXT:
      return std::string(select.text(column));
    case SQLITE_BLOB:
      return Bytes(select.blob(column).begin(), select.blob(column).end());
    default:
      return {};
  }
}

// Appends the rows of `select` to the copy, and adds their size to `bytes`.
Result<void> add_rows(storage::Statement& select, TableCopy& copy, std::size_t& bytes) {
  DUNLIN_FOR_EACH_ROW(select) {
    SqlValues& row = copy.rows.emplace_back();
    for (int i = 0; i < static_cast<int>(copy.columns.size()); ++i) {
      row.push_back(value_at(select, i));
      bytes += sizeof(SqlValue) + static_cast<std::size_t>(sqlite3_column_bytes(select.raw(), i));
    }
    if (bytes > kCopyBytesMax)
      return {Errc::invalid_argument, "it has more than 256 MiB; leave it out with the key tables"};
  }
  return {};
}

Result<SqlValue> next_value(CborReader& reader) {
  switch (reader.peek()) {
    case CborReader::Type::uint:
    case CborReader::Type::negative: {
      DUNLIN_ASSIGN(const std::int64_t value, reader.integer());
      return SqlValue(value);
    }
    case CborReader::Type::real: {
      DUNLIN_ASSIGN(const double value, reader.real());
      return SqlValue(value);
    }
    case CborReader::Type::text: {
      DUNLIN_ASSIGN(const std::string_view value, reader.text());
      return SqlValue(std::string(value));
    }
    case CborReader::Type::bytes: {
      DUNLIN_ASSIGN(const ByteView value, reader.bytes());
      return SqlValue(Bytes(value.begin(), value.end()));
    }
    default:
      DUNLIN_TRY(reader.null());
      return SqlValue();
  }
}

// Returns the primary key of a row of dunlin_changes, which is [name, value, name, value, ...].
Result<SqlValues> key_of_row(ByteView cbor, const TableCopy& table) {
  CborReader reader(cbor);
  std::map<std::string_view, SqlValue> row;
  DUNLIN_ASSIGN(const std::uint64_t items, reader.array());
  for (std::uint64_t i = 0; i < items; i += 2) {
    DUNLIN_ASSIGN(const std::string_view name, reader.text());
    DUNLIN_ASSIGN(row[name], next_value(reader));
  }
  SqlValues key;
  for (const TableCopy::Column& column : table.columns) {
    if (!column.key) continue;
    if (!row.contains(column.name)) return {Errc::stale, "the key has changed"};
    key.push_back(row[column.name]);
  }
  return key;
}

// Returns the keys of the rows that changed after a record of dunlin_changes. Fails if that table
// does not list them all.
Result<std::set<SqlValues>> changed_keys(storage::Connection& db, const TableCopy& table,
                                         std::int64_t number, std::int64_t mark) {
  const Error unlisted{Errc::compacted, "the changes are not listed"};
  DUNLIN_ASSIGN(auto last, db.prepare("SELECT 1 FROM dunlin_changes WHERE number = ? AND mark = ?",
                                      number, mark));
  DUNLIN_ASSIGN(const bool listed, last.step());
  if (!listed || table.name == "conflicts") return unlisted;
  DUNLIN_ASSIGN(auto changes, db.prepare("SELECT before, after FROM dunlin_changes"
                                         " WHERE number > ? AND \"table\" = ?",
                                         number, table.name));
  std::set<SqlValues> keys;
  DUNLIN_FOR_EACH_ROW(changes) {
    const ByteView row = changes.blob(changes.blob(0).empty() ? 1 : 0);
    if (row.empty()) return unlisted;  // a reset
    DUNLIN_ASSIGN(SqlValues key, key_of_row(row, table));
    keys.insert(std::move(key));
  }
  return keys;
}

// Sends the present rows with these keys. Returns false if the output needs the whole table.
Result<bool> update_rows(storage::Connection& db, TableCopy copy, const std::set<SqlValues>& keys,
                         Output& output) {
  if (keys.empty()) return true;
  std::string sql = "SELECT * FROM " + double_quoted(copy.name) + " WHERE 1";
  for (const TableCopy::Column& column : copy.columns) {
    if (column.key) sql += " AND " + double_quoted(column.name) + " = ?";
  }
  DUNLIN_ASSIGN(auto select, db.prepare(sql));
  std::size_t bytes = 0;
  for (const SqlValues& key : keys) {
    for (int at = 1; const SqlValue& value : key) {
      if (const auto* integer = std::get_if<std::int64_t>(&value)) select.bind(at, *integer);
      if (const auto* real = std::get_if<double>(&value)) select.bind_real(at, *real);
      if (const auto* text = std::get_if<std::string>(&value))
        select.bind(at, std::string_view(*text));
      if (const auto* blob = std::get_if<Bytes>(&value)) select.bind(at, ByteView(*blob));
      ++at;
    }
    if (!add_rows(select, copy, bytes).ok()) return false;
  }
  return output.update_table(copy, keys);
}

}  // namespace

void TableCopies::copy_all() {
  cursors_.clear();
  changed("");
  if (labels_) changed(kLabelsAmongTables);
}

void TableCopies::set_labels(TableCopy labels) {
  labels_ = std::move(labels);
  changed(kLabelsAmongTables);
}

void TableCopies::changed(const std::string& table) {
  changed(table, steady_now());
}

void TableCopies::changed(const std::string& table, Instant since) {
  if (!table.empty() && !filter_.matches(table == kLabelsAmongTables ? kLabelsTable : table))
    return;
  const std::lock_guard lock(mutex_);
  Instant& earliest = changed_.try_emplace(table, since).first->second;
  earliest = std::min(earliest, since);
}

std::optional<Instant> TableCopies::waits_since() const {
  const std::lock_guard lock(mutex_);
  std::optional<Instant> earliest;
  for (const auto& [table, since] : changed_) {
    if (!table.empty()) earliest = std::min(earliest.value_or(since), since);
  }
  return earliest;
}

Result<std::pair<std::string, Instant>> TableCopies::next_table() {
  std::unique_lock lock(mutex_);
  if (changed_.contains("") && storage::database_exists(path_)) {
    changed_.erase("");
    lock.unlock();
    const auto list = [&]() -> Result<void> {
      DUNLIN_ASSIGN(auto db, storage::Connection::open(path_, SQLITE_OPEN_READONLY));
      // dunlin_changes also names the tables that were dropped or renamed lately.
      DUNLIN_ASSIGN(auto select,
                    db.prepare("SELECT name FROM sqlite_schema WHERE type = 'table' AND"
                               " name NOT GLOB 'dunlin_*' AND name NOT GLOB 'sqlite_*' UNION"
                               " SELECT \"table\" FROM dunlin_changes WHERE \"table\" <> ''"));
      DUNLIN_FOR_EACH_ROW(select) {
        changed(std::string(select.text(0)));
      }
      return {};
    };
    if (const Result<void> listed = list(); !listed.ok()) {
      changed("");
      return listed.error();
    }
    lock.lock();
  }
  auto next = changed_.upper_bound(last_);
  if (next == changed_.end()) next = changed_.upper_bound("");
  if (next == changed_.end()) return std::pair<std::string, Instant>();
  last_ = next->first;
  return std::pair(last_, changed_.extract(next).mapped());
}

Result<void> TableCopies::copy(storage::Connection& db, const std::string& table, Output& output) {
  const auto last = cursors_.extract(table);  // so that a whole copy follows an error
  DUNLIN_ASSIGN(auto found, db.prepare("SELECT rootpage || sql FROM sqlite_schema"
                                       " WHERE type = 'table' AND name = ?",
                                       table));
  DUNLIN_ASSIGN(const bool exists, found.step());
  if (!exists) return output.remove_table(table);
  Cursor cursor{std::string(found.text(0))};
  DUNLIN_ASSIGN(auto newest, db.prepare("SELECT max(number), mark FROM dunlin_changes"));
  DUNLIN_TRY(newest.step());
  cursor.number = newest.integer(0);
  cursor.mark = newest.integer(1);
  TableCopy copy{.name = table};
  DUNLIN_ASSIGN(auto columns, db.prepare("SELECT name, type, pk FROM pragma_table_info(?)", table));
  DUNLIN_FOR_EACH_ROW(columns) {
    copy.columns.push_back(
        {std::string(columns.text(0)), type_of_declared(columns.text(1)), columns.integer(2) > 0});
  }
  bool updated = false;
  if (last && last.mapped().definition == cursor.definition) {
    const auto keys = changed_keys(db, copy, last.mapped().number, last.mapped().mark);
    if (keys.ok()) {
      DUNLIN_ASSIGN(updated, update_rows(db, copy, *keys, output));
    }
  }
  if (!updated) {
    std::size_t bytes = 0;
    DUNLIN_ASSIGN(auto select, db.prepare("SELECT * FROM " + double_quoted(table)));
    if (const Result<void> read = add_rows(select, copy, bytes); !read.ok())
      return {Errc::invalid_argument, read.error().context};
    // End the read before the slow write, because a reader keeps SQLite from reusing its WAL.
    found = {};
    newest = {};
    DUNLIN_TRY(db.execute("COMMIT"));
    DUNLIN_TRY(output.write_table(copy));
  }
  cursors_[table] = std::move(cursor);
  return {};
}

Result<bool> TableCopies::copy_one(Output& output,
                                   const std::function<bool(const std::string&)>& owns) {
  std::string table;
  Instant since;
  while (true) {
    DUNLIN_ASSIGN(std::tie(table, since), next_table());
    if (table.empty()) return false;
    if (owns(table)) break;
    cursors_.erase(table);
  }
  if (labels_ && table == kLabelsAmongTables) {
    const Result<void> written = output.write_table(*labels_);
    if (written.ok()) return true;
    changed(table, since);
    return {written.error().code,
            "cannot write the table " + labels_->name + ": " + written.error().context};
  }
  // Open the file each time, because the gateway replaces it when it rebuilds the tables.
  Result<storage::Connection> db = storage::Connection::open(path_, SQLITE_OPEN_READONLY);
  const Result<void> begun = db.ok() ? db->execute("BEGIN") : db.error();
  const Result<std::int64_t> building =
      begun.ok() ? db->query_integer("SELECT count(*) FROM dunlin_building") : begun.error();
  if (building.ok() && *building > 0) {
    changed(table, since);
    return false;
  }
  const Result<void> copied = building.ok()
                                  ? copy(*db, table, output)
                                  : Error{Errc::invalid_argument, building.error().context};
  if (copied.ok()) return true;
  changed(table, since);
  return {copied.error().code, "cannot copy the table " + table + ": " + copied.error().context};
}

}  // namespace dunlin::gateway
