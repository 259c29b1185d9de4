#pragma once

#include "common/table/schema.h"

namespace dunlin::table {

// Keeps the newest changes of rows in the table dunlin_changes of tables.db, for programs that
// watch tables. runtime::ChangeReader reads it. Use it inside the transaction that changes the
// rows.
class ChangeList {
 public:
  explicit ChangeList(storage::Connection& db) : db_(&db) {}

  // Lists all changes from now on. `mark` is a random number that identifies this session's lines.
  // Cursors need it because line numbers may be reused after a power failure.
  Result<void> begin(std::uint32_t mark, UtcMicros now);
  // Returns whether a change was made after the file was created. For earlier changes, which a new
  // node catches up on, call add_reset() instead of add().
  bool is_news(UtcMicros time) const { return time >= since_; }

  // Adds the change of a row; `before` or `after` is null if there was no row. `log` is the local
  // number of the author's log.
  Result<void> add(const Table& table, const std::vector<Value>& key,
                   const std::vector<Value>* before, const std::vector<Value>* after,
                   std::uint32_t log, UtcMicros time);
  // Tells readers to read the whole table again.
  Result<void> add_reset(const Table& table) { return insert(table.name, {}, {}, 0, 0); }

 private:
  Result<void> insert(std::string_view table, ByteView before, ByteView after, std::uint32_t log,
                      UtcMicros time);

  storage::Connection* db_;
  storage::Statement insert_;  // not prepared before begin()
  std::uint32_t mark_ = 0;
  UtcMicros since_ = 0;
  std::int64_t newest_ = 0;
  Bytes before_, after_;  // of the row that is being added
};

}  // namespace dunlin::table
