#include "gateway/sinks/table_copies.h"

#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/storage/sqlite.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kCopyBytesMax = 256 << 20;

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

}  // namespace

void TableCopies::changed(const std::string& table) {
  changed(table, steady_now());
}

void TableCopies::changed(const std::string& table, Instant since) {
  if (!table.empty() && !filter_.matches(table)) return;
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
      DUNLIN_ASSIGN(auto select,
                    db.prepare("SELECT name FROM sqlite_schema WHERE type = 'table' AND"
                               " name NOT GLOB 'dunlin_*' AND name NOT GLOB 'sqlite_*'"));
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

// Opens the file each time, because the gateway replaces it when it rebuilds the tables. Returns a
// copy without columns if the table does not exist.
Result<TableCopy> TableCopies::read(const std::string& table) const {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(path_, SQLITE_OPEN_READONLY));
  DUNLIN_TRY(db.execute("BEGIN"));
  TableCopy copy{.name = table};
  DUNLIN_ASSIGN(const auto building, db.query_integer("SELECT count(*) FROM dunlin_building"));
  if (building > 0) return {Errc::backpressure, "the gateway is building its tables"};
  DUNLIN_ASSIGN(auto columns, db.prepare("SELECT name, type, pk FROM pragma_table_info(?)", table));
  DUNLIN_FOR_EACH_ROW(columns) {
    copy.columns.push_back(
        {std::string(columns.text(0)), type_of_declared(columns.text(1)), columns.integer(2) > 0});
  }
  if (copy.columns.empty()) return copy;
  DUNLIN_ASSIGN(auto select, db.prepare("SELECT * FROM " + double_quoted(table)));
  for (std::size_t bytes = 0; bytes <= kCopyBytesMax;) {
    DUNLIN_ASSIGN(const bool more, select.step());
    if (!more) return copy;
    SqlValues& row = copy.rows.emplace_back();
    for (int i = 0; i < static_cast<int>(copy.columns.size()); ++i) {
      row.push_back(value_at(select, i));
      bytes += sizeof(SqlValue) + static_cast<std::size_t>(sqlite3_column_bytes(select.raw(), i));
    }
  }
  return {Errc::invalid_argument, "it has more than 256 MiB; leave it out with the key tables"};
}

Result<bool> TableCopies::copy_one(Output& output,
                                   const std::function<bool(const std::string&)>& owns) {
  std::string table;
  Instant since;
  do {
    DUNLIN_ASSIGN(std::tie(table, since), next_table());
    if (table.empty()) return false;
  } while (!owns(table));
  const Result<TableCopy> copy = read(table);
  if (copy.ok() && copy->columns.empty()) return true;
  const Result<void> written = copy.ok() ? output.write_table(*copy) : copy.error();
  if (written.ok()) return true;
  changed(table, since);
  if (!copy.ok() && copy.error().code == Errc::backpressure) return false;
  return {copy.ok() ? written.error().code : Errc::invalid_argument,
          "cannot copy the table " + table + ": " + written.error().context};
}

}  // namespace dunlin::gateway
