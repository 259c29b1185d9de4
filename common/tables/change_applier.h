#pragma once

#include <deque>
#include <set>

#include "common/tables/access.h"
#include "common/tables/repeats.h"
#include "common/tables/store.h"

namespace dunlin::tables {

// Applies the changes of one log to the tables, inside a transaction of the caller.
class ChangeApplier {
 public:
  enum class Outcome {
    applied,
    refused,  // the change is malformed or breaks the rules, so every node refuses it
    waits,    // the change needs a schema definition that has not arrived, or a newer Dunlin
  };

  // Pass this node as `self` if the log may be that of another one.
  ChangeApplier(Store& store, Repeats& repeats, const Author& author,
                std::optional<NodeId> self = {})
      : store_(store), repeats_(repeats), author_(author), self_(self) {}

  // Applies all rows of a change or none. Returns an error only if the storage fails.
  Result<Outcome> apply(const ChangeBytes& bytes);
  std::uint64_t rows() const { return rows_; }  // number of rows changed so far
  // Measures the work so far: the number of changes, definitions and rows examined, applied or not.
  std::uint64_t looked_at() const { return looked_at_; }
  bool defined() const { return defined_; }  // whether the schema has changed
  bool freed() const { return freed_; }      // whether a drop has removed values

 private:
  struct Target {  // the table and columns that a Change::Part refers to
    Table* table = nullptr;
    struct Column {
      std::optional<std::size_t> place;  // an index into Table::columns; empty if it was dropped
      const ColumnDefinition* definition = nullptr;
      const Table::Column* named = nullptr;
      bool weak = false;
    };
    std::vector<Column> columns;
  };

  Outcome refuse(const std::string& reason);
  Result<Outcome> define(const Change& change);
  Result<Outcome> add_definitions(const Change& change);
  // Lists in `conflicts` what a row writes to a dropped table or column.
  Result<void> list_dropped(const Change& change, const Change::Row& row, const Target& target,
                            RowState& state);
  // Looks up the tables and columns that a change refers to. Checks write permissions and types.
  Result<Outcome> resolve(const Change& change, std::vector<Target>& targets);
  bool is_valid(const Change& change, const Change::Row& row, const Target& target) const;
  // Converts a row to the input of merge_row(). The result points into `row` and `totals_`. A
  // `late` row has lost to a delete and only goes to `conflicts`, so its counters get their
  // additions.
  Result<IncomingRow> incoming(const Change& change, const Change::Row& row, const Target& target,
                               bool late);
  Result<void> apply_row(const Change& change, const Change::Row& row, const Target& target);
  // Records a row change for programs that watch the table, unless no visible value changed.
  Result<void> list_change(const Change& change, const Change::Row& row, const Table& table,
                           const std::vector<Value>* before, const std::vector<Value>* after);
  Result<void> list_losses(const Table& table, const std::vector<Value>& key,
                           const std::vector<Loss>& losses);
  Result<void> list_twins(Table& table, const std::vector<Value>& key, RowState& state);

  Store& store_;
  Repeats& repeats_;
  const Author& author_;
  const std::optional<NodeId> self_;
  std::uint32_t log_ = 0;  // our number for the log whose changes are being applied
  // If the current change was copied from an earlier log of its author, this identifies that log.
  std::optional<Epoch> moved_from_;
  // Keeps computed counter totals alive while the current row is merged, because merge_row() gets
  // only pointers to them.
  std::deque<Value> totals_;
  std::uint64_t rows_ = 0, looked_at_ = 0;
  bool defined_ = false, freed_ = false;
  std::set<std::uint32_t> outdated_;  // tables whose watchers were told to read them again
};

}  // namespace dunlin::tables
