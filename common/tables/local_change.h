#pragma once

#include "common/tables/access.h"
#include "common/tables/recorder.h"
#include "common/tables/store.h"

namespace dunlin::tables {

// Converts the rows modified by local SQL statements into a Change for replication. Also stores the
// timestamps that resolve later conflicts on these rows.
class LocalChange {
 public:
  // `log` is the store's number for the log of `self`.
  LocalChange(Store& store, const Author& self, std::uint32_t log)
      : store_(store), self_(self), log_(log) {}

  // Reads the present values of the recorded rows, and checks them.
  Result<void> read(Recorder::Rows recorded);
  // Refuses rows that make an orphan. SQLite only counts orphans, so it misses a new one if the
  // write also removes one that a merge has made. Call it after read().
  Result<void> check_foreign_keys();
  // Writes `user` into the column `requested_by` of each row that was written to a table fleet_*,
  // whatever the statement put there. Does nothing if `user` is empty. Call it after read().
  Result<void> record_user(const std::string& user);
  Result<Change> build(UtcMicros now);

 private:
  struct Row {
    Table* table = nullptr;
    int action = 0;  // SQLITE_INSERT, SQLITE_UPDATE or SQLITE_DELETE
    std::vector<Value> key;
    Bytes key_cbor;
    std::vector<std::size_t> writes;  // the written columns, as indexes into Table::columns
    // The values of all non-key columns. A row that does not exist has the default values.
    std::vector<Value> before, after;
    RowState state;

    bool changes(std::size_t column) const { return before[column] != after[column]; }
    // Returns whether the write inserts the row, or changes one of these columns.
    bool sets_any(const std::vector<std::string>& names) const;
  };

  Result<void> read_row(Recorder::Row recorded, Bytes key_cbor);
  // Returns whether a column that a statement has set to its former value gets a new timestamp.
  bool renews(Row& row, std::size_t column) const;
  Result<void> check(const Row& row) const;
  Result<void> check_unique(const Row& row);
  Result<void> check_constraints(const Row& row);
  // Logs the filled values of a row, if other nodes would compute different ones after this write.
  Result<void> keep_filled(Row& row, Change::Row& out);
  // Timestamps a modified row and stores its merge state. Returns false if the row has no change to
  // replicate.
  Result<bool> stamp(Row& row, UtcMicros now, Change::Row& out);
  // Records the timestamp of a write to one cell and returns the value to replicate. Returns
  // nothing if the write does not replace the stored value.
  std::optional<Value> stamp_cell(Row& row, std::size_t column, const Stamp& stamp, UtcMicros seen);

  Store& store_;
  const Author& self_;
  std::uint32_t log_;
  std::vector<Row> rows_;
};

}  // namespace dunlin::tables
