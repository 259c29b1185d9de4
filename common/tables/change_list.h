#pragma once

#include "common/tables/schema.h"

namespace dunlin::tables {

// Records recent row changes in the table dunlin_changes, so that programs can watch tables through
// tables::ChangeReader. Call its methods inside the transaction that changes the rows.
class ChangeList {
 public:
  explicit ChangeList(storage::Connection& db) : db_(&db) {}

  // Starts recording. `mark` is a random session id that is stored with each record. It lets
  // readers detect record numbers that were reused after a power failure.
  Result<void> begin(std::uint32_t mark, UtcMicros now);
  // Returns whether a change made at `time` should be reported to watchers row by row, with add().
  // That is false for changes from before tables.db was created; call add_reset() for those.
  bool is_news(UtcMicros time) const { return time >= since_; }

  // Records a row change. `before` is null for an insert, and `after` for a delete. `log`
  // identifies the author's log (Store::number_of()).
  Result<void> add(const Table& table, const std::vector<Value>& key,
                   const std::vector<Value>* before, const std::vector<Value>* after,
                   std::uint32_t log, UtcMicros time);
  // Tells readers to read the whole table again.
  Result<void> add_reset(const Table& table) { return insert(table.name, {}, {}, 0, 0); }

 private:
  Result<void> insert(std::string_view table, ByteView before, ByteView after, std::uint32_t log,
                      UtcMicros time);

  storage::Connection* db_;
  storage::Statement insert_;  // empty until recording starts
  std::uint32_t mark_ = 0;
  UtcMicros since_ = 0;
  std::int64_t newest_ = 0;
  Bytes before_, after_;  // the encoded row before and after the current change
};

}  // namespace dunlin::tables
