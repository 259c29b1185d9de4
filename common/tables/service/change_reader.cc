#include "common/tables/service/change_reader.h"

#include <sys/stat.h>

#include <cstdlib>

#include "common/core/codec/cbor.h"
#include "common/storage/tables_off.h"
#include "common/tables/value.h"

namespace dunlin::tables {

namespace {

constexpr std::size_t kBytesMax = 256 << 10;  // approximate limit for one read

// Decodes a row of the form [name, value, ...]. Empty input stands for no row.
Result<SqlValues> row_of(ByteView cbor, std::vector<std::string>& columns) {
  SqlValues row;
  if (cbor.empty()) return row;
  CborReader reader(cbor);
  columns.clear();
  DUNLIN_ASSIGN(const std::uint64_t items, reader.array());
  for (std::uint64_t i = 0; i < items; i += 2) {
    DUNLIN_ASSIGN(const std::string_view name, reader.text());
    DUNLIN_ASSIGN(Value value, decode_value(reader));
    columns.emplace_back(name);
    row.push_back(to_sql_value(std::move(value)));
  }
  return row;
}

// Returns the cursor with which a client resumes after this change. It has the form "N-ID". N is
// the row number in dunlin_changes, and ID is the random id of the program run that wrote the row.
std::string cursor_of(const storage::Statement& line) {
  return std::to_string(line.integer(0)) + "-" + std::to_string(line.integer(1));
}

RowEvent reset_of(const std::string& table, const std::string& cursor) {
  return {RowEvent::Kind::reset, cursor, table};
}

// Converts a row of dunlin_changes to an event. `line` must select number, mark, before, after,
// time and node, in this order.
Result<RowEvent> event_of(const std::string& table, const storage::Statement& line) {
  using enum RowEvent::Kind;
  RowEvent event = reset_of(table, cursor_of(line));
  DUNLIN_ASSIGN(event.before, row_of(line.blob(2), event.columns));
  DUNLIN_ASSIGN(event.after, row_of(line.blob(3), event.columns));
  if (event.columns.empty()) return event;
  event.kind = event.before.empty() ? insert : event.after.empty() ? remove : update;
  event.node = to_hex(line.blob(5));
  event.time_us = line.integer(4);
  return event;
}

}  // namespace

Result<void> ChangeReader::open() {
  struct stat info{};
  const ino_t now = ::stat(path_.c_str(), &info) == 0 ? info.st_ino : 0;
  if (db_ && now == file_) return {};
  db_.reset();
  if (!storage::database_exists(path_) || storage::tables_are_off(path_))
    return {Errc::not_found, "this node has no tables (" + path_ + ")"};
  DUNLIN_ASSIGN(db_, storage::Connection::open(path_, SQLITE_OPEN_READONLY));
  file_ = now;
  return {};
}

Result<RowEvents> ChangeReader::read(const std::string& table, const std::string& cursor) {
  DUNLIN_TRY(open());
  DUNLIN_TRY(db_->execute("BEGIN"));
  Result<RowEvents> events = read_lines(table, cursor);
  (void)db_->execute("COMMIT");
  return events;
}

Result<RowEvents> ChangeReader::read_lines(const std::string& table, const std::string& cursor) {
  DUNLIN_ASSIGN(storage::Statement known,
                db_->prepare("SELECT name FROM sqlite_schema WHERE type = 'table' AND name = ?1"
                             " COLLATE NOCASE AND name <> 'conflicts'"
                             " AND substr(name, 1, 7) <> 'dunlin_'"));
  DUNLIN_ASSIGN(const bool exists, known.with(table).step());
  if (!exists) return {Errc::not_found, "no replicated table has the name " + table};
  const std::string name(known.text(0));
  DUNLIN_ASSIGN(storage::Statement newest,
                db_->prepare("SELECT number, mark FROM dunlin_changes WHERE number > 0"
                             " ORDER BY number DESC"));
  DUNLIN_ASSIGN(const bool ready, newest.step());
  if (!ready) return {Errc::backpressure, "the tables are being rebuilt; try again"};
  RowEvents read{{}, cursor_of(newest)};
  if (cursor.empty()) {
    read.events.push_back(reset_of(name, read.cursor));
    return read;
  }

  DUNLIN_ASSIGN(
      storage::Statement last,
      db_->prepare("SELECT number, mark FROM dunlin_changes WHERE number = ?1 AND number > 0"));
  DUNLIN_ASSIGN(const bool listed, last.with(std::strtoll(cursor.c_str(), nullptr, 10)).step());
  if (!listed || cursor_of(last) != cursor)
    return {Errc::compacted,
            "the changes after " + cursor +
                " are not listed any more; read the table again, and go on without a cursor"};
  DUNLIN_ASSIGN(
      storage::Statement line,
      db_->prepare("SELECT c.number, mark, before, after, time, node FROM dunlin_changes c"
                   " LEFT JOIN dunlin_logs l ON l.number = log"
                   " WHERE c.number > ?1 AND \"table\" = ?2 ORDER BY c.number",
                   last.integer(0), name));
  for (std::size_t bytes = 0; bytes < kBytesMax;) {
    DUNLIN_ASSIGN(const bool more, line.step());
    if (!more) return read;
    DUNLIN_ASSIGN(RowEvent event, event_of(name, line));
    bytes += sizeof event + line.blob(2).size() + line.blob(3).size();
    // A reset event tells the client to read the whole table again, so collapse consecutive resets.
    if (event.kind == RowEvent::Kind::reset && !read.events.empty() &&
        read.events.back().kind == RowEvent::Kind::reset)
      read.events.pop_back();
    read.events.push_back(std::move(event));
  }
  read.cursor = read.events.back().cursor;
  return read;
}

}  // namespace dunlin::tables
