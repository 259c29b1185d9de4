#pragma once

#include "common/query/history.h"
#include "gateway/sinks/pg_connection.h"
#include "gateway/sinks/pg_rows.h"

namespace dunlin::gateway {

// The table of one stream in PostgreSQL (common/doc/sinks.md, "PostgreSQL"). It caches the table's
// columns and partitions, so call forget() after an error. Errors are those of PgConnection.
class PgStreamTable {
 public:
  // `schema` is quoted. `db` must outlive this object.
  PgStreamTable(PgConnection& db, const std::string& schema, const std::string& stream)
      : db_(db), schema_(schema), stream_(stream), name_("stream_" + identifier(stream)) {}

  // Creates the table, columns and partitions that the blocks need, in a transaction of its own.
  Result<void> prepare(const std::vector<Block>& blocks);
  // Clears the cached columns, partitions and units. Keeps them if a change of the table has timed
  // out, because the sink then postpones further changes.
  void forget() {
    if (too_slow_.empty()) types_.clear(), months_.clear(), units_.clear();
  }
  // Inserts blocks with COPY. Pass the same blocks to prepare() first. Runs the SQL `before` first.
  Result<void> copy(const std::vector<Block>& blocks, const std::string& before);
  Result<std::vector<query::HistoryLine>> series(const query::HistoryQuestion& question);

 private:
  std::string quoted(const std::string& suffix = {}) const {
    return schema_ + "." + pg_name(name_ + suffix);
  }
  std::string type_of(const std::string& column) const;
  Result<void> read_columns();
  Result<void> change(const TableNeeds& needs);
  // Returns the SQL that adds or widens a field's columns and records its units; "" if none is due.
  std::string column_changes(const std::string& field, const ValueKinds& kinds,
                             bool was_wide) const;

  PgConnection& db_;
  const std::string schema_, stream_, name_;
  // The SQL type of each column. Empty if we have not read the table yet, or if it does not exist.
  std::map<std::string, std::string> types_;
  std::set<int> months_;
  std::set<std::pair<std::string, std::string>> units_;  // field and unit in dunlin_fields
  std::vector<CopyColumn> copy_columns_;
  std::string copy_names_;
  // Why a change of the table took too long. We do not try another one before `next_change_`.
  std::string too_slow_;
  Instant next_change_{};
};

}  // namespace dunlin::gateway
