#pragma once

#include "common/series/scan/archive.h"
#include "gateway/sinks/postgresql/connection.h"
#include "gateway/sinks/postgresql/rows.h"
#include "gateway/sinks/selection.h"

namespace dunlin::gateway {

// The table of one stream in PostgreSQL (docs/internals/sinks.md, "PostgreSQL"). It caches the
// table's columns and partitions, so call forget() after an error. Errors are those of
// PgConnection.
class PgStreamTable {
 public:
  // `schema` is quoted. `db` must outlive this object.
  PgStreamTable(PgConnection& db, const std::string& schema, const std::string& stream)
      : db_(db), schema_(schema), stream_(stream), name_("stream_" + identifier(stream)) {}

  // Creates the table, columns, indexes and partitions that the blocks need, and commits them.
  Result<void> prepare(const std::vector<Block>& blocks);
  // Clears the cached columns, partitions and units.
  void forget();
  // Says which numbers are in a second column because theirs cannot be widened; "" if none are.
  std::string problem() const;
  // Inserts blocks with COPY, and removes the values that later points replace. Pass the same
  // blocks to prepare() first. Runs the SQL `before` first, and must run in a transaction.
  Result<void> copy(const std::vector<Block>& blocks, const std::string& before);
  Result<std::vector<series::Archive::Line>> series(const series::Archive::Question& request);

  // In the next three functions, `of_entries` is a condition on the row `t`.

  // Returns SQL that deletes the rows whose time is in `times` or unknown; "" without a table.
  Result<std::string> removal(const std::string& of_entries, const TimeSpan& times);
  // These two do what Output::find() and Output::change() do.
  Result<std::optional<TimeSpan>> find(const Selection& selection, const std::string& of_entries);
  Result<bool> remove_rows(const Selection& selection, const std::string& of_entries,
                           const FieldNames& only);

 private:
  std::string quoted(const std::string& suffix = {}) const {
    return schema_ + "." + pg_name(name_ + suffix);
  }
  std::string type_of(const std::string& column) const;
  bool may_widen(const std::string& column) const;
  Result<void> read_columns();
  Result<void> change(const TableNeeds& needs);
  // Returns the SQL that adds or widens a field's columns and records its units; "" if none is due.
  std::string column_changes(const std::string& field, const ValueKinds& kinds,
                             bool was_wide) const;
  // Returns the column that takes the texts of a tag or field. It may not exist yet.
  std::string text_column(const std::string& field) const;
  // Gives the tags their indexes, and adds the columns for texts that are too long for an index.
  Result<void> index_tags(const TableNeeds& needs);
  Result<void> add_index(const std::string& column);
  void plan_copy(const TableNeeds& needs);
  Result<void> replace_points(const std::vector<Block>& blocks);
  // Returns the existing columns that hold the values of the field with this column.
  std::vector<std::string> columns_beside(const std::string& column) const;
  // Returns SQL for the value of a tag in the row `t`; NULL if the row has no such tag. `column` is
  // the result of column_of_field().
  std::string tag_sql(const std::string& column) const;
  std::string condition_sql(const series::TagCondition& condition) const;
  // Returns SQL for the number that a field has in the row `t`, or "" if no row has one.
  std::string number_sql(const std::string& field) const;
  std::string selection_sql(const Selection& selection) const;

  PgConnection& db_;
  const std::string schema_, stream_, name_;
  // The SQL type of each column. Empty if we have not read the table yet, or if it does not exist.
  std::map<std::string, std::string> types_;
  std::set<int> months_;
  std::set<std::pair<std::string, std::string>> units_;  // field and unit in dunlin_fields
  CopyLayout copy_;
  std::string copy_names_;
  std::set<std::string> indexed_;  // the first column of each index
  std::set<std::string> pinned_;   // the columns whose type a user's view or the like depends on
  Instant next_look_{};            // when to look again whether such a view has gone
  Instant next_widening_{};        // after a widening has timed out, we try none until then
};

}  // namespace dunlin::gateway
