#pragma once

#include <set>

#include "common/table/tables.h"
#include "common/telemetry/rate_limit.h"

namespace dunlin::gateway {

// A whole row of an agreed table, or its deletion.
struct AgreedRow {
  table::Table* table = nullptr;
  std::vector<table::Value> key;
  std::vector<table::Value> values = {};  // one for each column; empty for a deleted row
  bool exists = true;
  std::uint64_t revision = 0;

  // Reads a row of tables.db. A row that never existed has the revision 0.
  static Result<AgreedRow> read(table::Store& store, table::Table& table,
                                std::vector<table::Value> key);
  // The generation grows with the revision, so the usual merge lets the later write win as a whole.
  std::uint64_t generation() const { return 2 * revision + (exists ? 1 : 0); }
  void set_revision(std::uint64_t number);
};

// Returns a change with these rows. Of several rows with one key, it has the last one.
table::Change change_with(const std::vector<AgreedRow>& rows);

// The agreed tables in one open tables.db. Rows also arrive there through the logs of other
// gateways. Such a row is "unconfirmed" until etcd shows it or a later state of it. If etcd cannot
// show it, then etcd has lost writes. Only the thread that owns the tables may use this class.
class LocalCopy {
 public:
  // Returns the copy of `tables`, which lives as long as they do.
  static LocalCopy& of(table::Tables& tables);
  explicit LocalCopy(table::Tables& tables);
  table::Tables& tables() { return tables_; }
  // Returns a random number. It changes when tables.db is opened again, which may have lost rows.
  std::uint64_t id() const { return id_; }

  // Returns whether etcd has confirmed every row and definition.
  bool confirmed();
  // Call it before reading etcd, which must then confirm all that is unconfirmed now. With `all`,
  // earlier confirmations no longer count.
  Result<void> begin_check(bool all);
  // Confirms the first few changes of etcd, and applies those that are new. Handle the result as
  // for Tables::write(). `taken` receives the number of these changes, which is at least 1.
  Result<table::Written> adopt(std::span<const table::Change> changes, std::size_t& taken);
  // Names a row or table that etcd has not confirmed since begin_check(). Returns "" for none.
  std::string first_missing();
  // Returns the highest revision of those rows, or `malformed` if it is too high to be real.
  Result<std::uint64_t> revision_of_missing();
  // Returns some of those definitions or rows as the write `revision`. Logs each of these rows that
  // breaks a UNIQUE.
  Result<table::Change> restate_missing(std::uint64_t revision);
  // A row that arrives in a log loses against a row that was written after a later recovery. The
  // copy logs that if the two differ, and if the loser has at least this revision.
  void report_dropped_rows_from(std::uint64_t revision) { lost_from_ = revision; }

 private:
  using RowId = std::pair<table::DefinitionId, Bytes>;
  std::vector<table::Definition> unconfirmed_definitions();
  Result<AgreedRow> read(const RowId& id);
  Result<AgreedRow> row_in(const table::Change::Part& part, const table::Change::Row& in);
  void report_if_dropped(const table::Change::Part& part, const table::Change::Row& in);
  Result<void> report_twins(const AgreedRow& row);
  Result<table::Written> adopt_definitions(const table::Change& change);
  Result<void> confirm_rows(const table::Change::Part& part, std::vector<AgreedRow>& fresh);

  table::Tables& tables_;
  table::Store& store_;
  const std::uint64_t id_;
  std::set<RowId> arrived_;  // the unconfirmed rows that changed after begin_check()
  std::set<RowId> missing_;  // the other unconfirmed rows
  std::set<table::DefinitionId> confirmed_definitions_;
  std::vector<table::Definition> missing_definitions_;
  bool adopting_ = false;
  std::uint64_t lost_from_ = 0;
  RateLimit dropped_;
};

}  // namespace dunlin::gateway
