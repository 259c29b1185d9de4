#pragma once

#include <set>

#include "common/base/telemetry/rate_limit.h"
#include "common/tables/tables.h"

namespace dunlin::gateway {

// A whole row of an agreed table, or its deletion.
struct AgreedRow {
  tables::Table* table = nullptr;
  std::vector<tables::Value> key;
  std::vector<tables::Value> values = {};  // one for each column; empty for a deleted row
  bool exists = true;
  std::uint64_t revision = 0;

  // Reads a row of tables.db. A row that never existed has the revision 0.
  static Result<AgreedRow> read(tables::Store& store, tables::Table& table,
                                std::vector<tables::Value> key);
  // Returns the generation under which tables.db stores the row. It grows with the revision, so the
  // ordinary merge of replicated rows lets the later write replace the whole row.
  std::uint64_t generation() const { return 2 * revision + (exists ? 1 : 0); }
  void set_revision(std::uint64_t number);
};

// Returns a change with these rows. Of several rows with one key, it has the last one.
tables::Change change_with(const std::vector<AgreedRow>& rows);

// The agreed tables in one open tables.db. Rows also arrive there through the logs of other
// gateways. Such a row is "unconfirmed" until etcd shows it or a later state of it. If etcd cannot
// show it, then etcd has lost writes. Only the thread that owns the tables may use this class.
class LocalCopy {
 public:
  // Returns the copy of `tables`, which lives as long as they do.
  static LocalCopy& of(tables::Tables& tables);
  explicit LocalCopy(tables::Tables& tables);
  tables::Tables& tables() { return tables_; }
  // Returns a random number. It changes when tables.db is opened again, which may have lost rows.
  std::uint64_t id() const { return id_; }

  // Returns whether etcd has confirmed every row and definition.
  bool confirmed();
  // Begins a comparison with etcd; call it before reading etcd. All rows and definitions that are
  // unconfirmed now count as missing until adopt() sees them. With `all`, the confirmed ones count
  // as missing again, too.
  Result<void> begin_check(bool all);
  // Processes the first few of `changes`, which were read from etcd: marks their rows as confirmed,
  // and applies the new ones. Sets `taken` to the number of processed changes, which is at least 1.
  // Handle the result like that of Tables::write().
  Result<tables::Written> adopt(std::span<const tables::Change> changes, std::size_t& taken);
  // Names a row or table that etcd has not confirmed since begin_check(). Returns "" for none.
  std::string first_missing();
  // Returns the highest revision among the rows that etcd has not confirmed since begin_check().
  // Returns `malformed` if a revision is too high to be real.
  Result<std::uint64_t> revision_of_missing();
  // Returns a change that writes some of the missing definitions or rows back to etcd, with the
  // revision `revision`. Logs an error for each of these rows that violates a UNIQUE constraint.
  Result<tables::Change> snapshot_of_missing(std::uint64_t revision);
  // A write that etcd has lost may still arrive through a gateway's log. It is dropped if the row
  // was written again after CONSENSUS RECOVER. From now on, the copy logs an error for a dropped
  // write that has at least this revision and differs from the present row.
  void report_dropped_rows_from(std::uint64_t revision) { lost_from_ = revision; }

 private:
  using RowId = std::pair<tables::DefinitionId, Bytes>;
  std::vector<tables::Definition> unconfirmed_definitions();
  Result<AgreedRow> read(const RowId& id);
  Result<AgreedRow> row_in(const tables::Change::Part& part, const tables::Change::Row& in);
  void report_if_dropped(const tables::Change::Part& part, const tables::Change::Row& in);
  Result<void> report_twins(const AgreedRow& row);
  Result<tables::Written> adopt_definitions(const tables::Change& change);
  Result<void> confirm_rows(const tables::Change::Part& part, std::vector<AgreedRow>& fresh);

  tables::Tables& tables_;
  tables::Store& store_;
  const std::uint64_t id_;
  std::set<RowId> arrived_;  // the unconfirmed rows that changed after begin_check()
  std::set<RowId> missing_;  // the rows that were already unconfirmed at begin_check()
  std::set<tables::DefinitionId> confirmed_definitions_;
  std::vector<tables::Definition> missing_definitions_;
  bool adopting_ = false;
  std::uint64_t lost_from_ = 0;
  RateLimit dropped_;
};

}  // namespace dunlin::gateway
