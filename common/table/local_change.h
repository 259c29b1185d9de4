#pragma once

#include "common/table/access.h"
#include "common/table/store.h"

struct sqlite3_changeset_iter;

namespace dunlin::table {

// Converts the rows modified by local SQL statements into a Change for replication. Also stores the
// timestamps that resolve later conflicts on these rows.
class LocalChange {
 public:
  LocalChange(Store& store, const Author& self, std::uint32_t log)
      : store_(store), self_(self), log_(log) {}

  // Reads a changeset of SQLite's session extension, and checks its rows.
  Result<void> read(ByteView changeset);
  // Writes `user` into the column `asked_by` of each row that was written to a table fleet_*,
  // whatever the statement put there. Does nothing if `user` is empty. Call it after read().
  Result<void> record_user(const std::string& user);
  Result<Change> build(UtcMicros now);

 private:
  struct Write {
    std::size_t column = 0;  // an index into Table::columns
    Value before, after;
  };
  struct Row {
    Table* table = nullptr;
    int action = 0;  // SQLITE_INSERT, SQLITE_UPDATE or SQLITE_DELETE
    std::vector<Value> key;
    Bytes key_cbor;
    std::vector<Write> writes;         // the written columns; empty for a delete
    std::vector<Value> before, after;  // all columns; empty if there was no row
    RowState state;
  };

  Result<void> read_row(sqlite3_changeset_iter* iterator);
  Result<void> check(const Row& row) const;
  Result<void> check_unique(const Row& row);
  // Timestamps a modified row and stores its merge state. Returns false if the row has no change to
  // replicate.
  Result<bool> stamp(Row& row, UtcMicros now, Change::Row& out);
  // Records the timestamp of a write to one cell and returns the value to replicate. Returns
  // nothing if the write does not replace the stored value.
  std::optional<Value> stamp_cell(Row& row, const Write& write, const Stamp& stamp, UtcMicros seen);
  Result<void> put_back(Row& row, const std::vector<const Write*>& writes);

  Store& store_;
  const Author& self_;
  std::uint32_t log_;
  std::vector<Row> rows_;
};

}  // namespace dunlin::table
