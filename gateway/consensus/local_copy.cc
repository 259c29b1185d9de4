#include "gateway/consensus/local_copy.h"

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/security/keys.h"
#include "gateway/consensus/ledger.h"

namespace dunlin::gateway {

namespace {

using tables::Change;

// Small changes or rows are joined into one change of up to this size. The limit also keeps a
// joined change below 1,000 rows.
constexpr std::size_t kJoinedBytesMax = 8 << 10;
// A higher revision must be forged, because no fleet gets near this one. The limit also keeps
// revisions exact in JavaScript, whose numbers are exact up to 2^53.
constexpr std::uint64_t kRevisionMax = std::uint64_t{1} << 52;

Error foreign_change() {
  return {Errc::malformed, "etcd has a row or a definition that belongs to no agreed table"};
}

std::string name_of(const AgreedRow& row) {
  return "revision " + std::to_string(row.revision) + " of " + row.table->name + " [" +
         tables::key_text(row.key) + "]";
}

std::size_t size_of(const Change& change) {
  return tables::encode_change(change).cbor.size();
}

// Returns one table's part of a change. Values that equal their column's default are left out.
Change::Part part_with(const tables::Table& table, const std::map<Bytes, const AgreedRow*>& rows) {
  Change::Part part{.table = table.id};
  for (const auto& [key, row] : rows)
    part.rows.push_back({.generation = row->generation(), .key = row->key});
  for (std::size_t column = 0; column < table.columns.size(); ++column) {
    const auto index = static_cast<std::uint32_t>(part.columns.size());
    auto out = part.rows.begin();
    for (const auto& [key, row] : rows) {
      if (row->exists && row->values[column] != table.columns[column].definition.fallback) {
        out->cells.push_back({index, row->values[column]});
        part.columns.resize(index + 1, table.sql_columns[column].id);
      }
      ++out;
    }
  }
  return part;
}

}  // namespace

Result<AgreedRow> AgreedRow::read(tables::Store& store, tables::Table& table,
                                  std::vector<tables::Value> key) {
  DUNLIN_ASSIGN(const tables::RowState state, store.read_state(table, tables::encode_key(key)));
  AgreedRow row{&table, std::move(key), {}, state.exists(), state.generation / 2};
  if (row.exists) {
    DUNLIN_ASSIGN(row.values, store.read_values(table, row.key));
  }
  return row;
}

void AgreedRow::set_revision(std::uint64_t number) {
  revision = number;
  if (const auto column = table->column(tables::kRevisionColumn); column && exists)
    values[*column] = number;
}

Change change_with(const std::vector<AgreedRow>& rows) {
  std::map<tables::DefinitionId, std::map<Bytes, const AgreedRow*>> sorted;
  for (const AgreedRow& row : rows) sorted[row.table->id][tables::encode_key(row.key)] = &row;
  Change change{.time = std::max<UtcMicros>(utc_now(), 1)};
  for (const auto& [id, of_table] : sorted)
    change.parts.push_back(part_with(*of_table.begin()->second->table, of_table));
  return change;
}

LocalCopy& LocalCopy::of(tables::Tables& tables) {
  std::any& attached = tables.attachment();
  if (!attached.has_value()) attached = std::make_shared<LocalCopy>(tables);
  return *std::any_cast<std::shared_ptr<LocalCopy>&>(attached);
}

LocalCopy::LocalCopy(tables::Tables& tables)
    : tables_(tables), store_(tables.store()), id_(security::random_u64()) {
  store_.on_agreed_row = [this](const tables::Table& table, const Bytes& key) {
    if (adopting_) return;
    missing_.erase({table.id, key});
    arrived_.insert({table.id, key});
  };
  store_.before_agreed_row = std::bind_front(&LocalCopy::report_if_dropped, this);
}

void LocalCopy::report_if_dropped(const Change::Part& part, const Change::Row& in) {
  const std::uint64_t revision = in.generation / 2;
  if (adopting_ || revision < lost_from_) return;
  // Ignore errors here. The merge that follows reads the same row, and reports them.
  Result<AgreedRow> lost = row_in(part, in);
  if (!lost.ok()) return;
  const Result<AgreedRow> kept = AgreedRow::read(store_, *lost->table, in.key);
  if (!kept.ok() || kept->revision / kRevisionJump <= revision / kRevisionJump) return;
  lost->set_revision(kept->revision);
  if (lost->exists == kept->exists && lost->values == kept->values) return;
  const std::string key = tables::key_text(in.key), &name = lost->table->name;
  const auto repeated = dropped_.pass(name + " " + key, steady_now());
  if (!repeated) return;
  telemetry::error(
      "consensus_row_dropped",
      {{"table", name}, {"key", key}, {"revision", revision}, {"repeated", *repeated}});
}

// Leaves out indexes without UNIQUE, because they do not change the outcome of a write.
std::vector<tables::Definition> LocalCopy::unconfirmed_definitions() {
  std::vector<tables::Definition> found;
  const auto add = [&](tables::DefinitionId id, const auto& definition) {
    if (!confirmed_definitions_.contains(id)) found.emplace_back(definition);
  };
  for (const auto& table : store_.schema().tables()) {
    if (!table->definition.agreed()) continue;
    add(table->id, table->definition);
    for (std::size_t i = 0; i < table->columns.size(); ++i)
      add(table->sql_columns[i].id, table->columns[i].definition);
    for (const tables::IndexDefinition& index : table->unique) add(tables::id_of(index), index);
  }
  return found;
}

bool LocalCopy::confirmed() {
  return arrived_.empty() && missing_.empty() && unconfirmed_definitions().empty();
}

Result<void> LocalCopy::begin_check(bool all) {
  if (all) confirmed_definitions_.clear();
  missing_definitions_ = unconfirmed_definitions();
  missing_.merge(arrived_);
  arrived_.clear();
  for (const auto& table : store_.schema().tables()) {
    if (!all || !table->definition.agreed()) continue;
    DUNLIN_ASSIGN(
        storage::Statement keys,
        store_.db().prepare("SELECT key FROM dunlin_rows WHERE \"table\" = ?1", table->number));
    DUNLIN_FOR_EACH_ROW(keys) {
      missing_.insert({table->id, Bytes(keys.blob(0).begin(), keys.blob(0).end())});
    }
  }
  return {};
}

Result<tables::Written> LocalCopy::adopt(std::span<const Change> changes, std::size_t& taken) {
  taken = 1;
  if (!changes.front().definitions.empty()) return adopt_definitions(changes.front());
  std::size_t bytes = size_of(changes.front());
  while (taken < changes.size() && changes[taken].definitions.empty() &&
         (bytes += size_of(changes[taken])) <= kJoinedBytesMax)
    ++taken;
  std::vector<AgreedRow> fresh;
  for (const Change& change : changes.first(taken)) {
    for (const Change::Part& part : change.parts) DUNLIN_TRY(confirm_rows(part, fresh));
  }
  if (fresh.empty()) return tables::Written{};
  adopting_ = true;
  Result<tables::Written> written = tables_.adopt(change_with(fresh));
  adopting_ = false;
  return written;
}

Result<tables::Written> LocalCopy::adopt_definitions(const Change& change) {
  if (!change.parts.empty()) return foreign_change();
  Change fresh{.time = std::max<UtcMicros>(utc_now(), 1)};
  for (const Change::Defined& defined : change.definitions) {
    const tables::DefinitionId id = tables::id_of(defined.definition);
    confirmed_definitions_.insert(id);
    std::erase(missing_definitions_, defined.definition);
    if (!store_.schema().time_of(id)) fresh.definitions.push_back(defined);
  }
  if (fresh.definitions.empty()) return tables::Written{};
  DUNLIN_ASSIGN(tables::Written written, tables_.adopt(fresh));
  for (const Change::Defined& defined : fresh.definitions) {
    if (!store_.schema().is_agreed(defined.definition)) {
      tables_.roll_back();
      return foreign_change();
    }
  }
  return written;
}

Result<AgreedRow> LocalCopy::row_in(const Change::Part& part, const Change::Row& in) {
  tables::Table* const table = store_.schema().find(part.table);
  if (table == nullptr || !table->definition.agreed() ||
      in.key.size() != table->definition.key.size())
    return foreign_change();
  AgreedRow row{table, in.key, {}, in.generation % 2 == 1, in.generation / 2};
  for (std::size_t i = 0; row.exists && i < table->columns.size(); ++i)
    row.values.push_back(table->columns[i].definition.fallback);
  for (const Change::Cell& cell : in.cells) {
    const std::optional<std::size_t> column = table->column(part.columns[cell.column]);
    if (!column) return foreign_change();
    row.values[*column] = cell.value;
  }
  return row;
}

// Compares rows of etcd with the local ones, and appends the newer ones to `fresh`.
Result<void> LocalCopy::confirm_rows(const Change::Part& part, std::vector<AgreedRow>& fresh) {
  for (const Change::Row& in : part.rows) {
    DUNLIN_ASSIGN(AgreedRow row, row_in(part, in));
    DUNLIN_ASSIGN(const AgreedRow local, AgreedRow::read(store_, *row.table, in.key));
    const bool same = local.generation() == row.generation() && local.values == row.values;
    if (!same && local.revision >= row.revision) continue;
    const RowId id{row.table->id, tables::encode_key(in.key)};
    missing_.erase(id);
    arrived_.erase(id);
    if (!same) fresh.push_back(std::move(row));
  }
  return {};
}

Result<AgreedRow> LocalCopy::read(const RowId& id) {
  tables::Table* const table = store_.schema().find(id.first);
  if (table == nullptr) return {Errc::corrupt, "a row without its table"};
  DUNLIN_ASSIGN(std::vector<tables::Value> key, tables::decode_key(id.second));
  return AgreedRow::read(store_, *table, std::move(key));
}

std::string LocalCopy::first_missing() {
  while (!missing_.empty()) {
    const Result<AgreedRow> row = read(*missing_.begin());
    if (!row.ok()) return "a row";
    if (row->revision > 0) return name_of(*row);
    missing_.erase(missing_.begin());  // the transaction that brought this row was rolled back
  }
  return missing_definitions_.empty() ? "" : "the definition of a table";
}

Result<std::uint64_t> LocalCopy::revision_of_missing() {
  std::uint64_t highest = 0;
  for (const RowId& id : missing_) {
    DUNLIN_ASSIGN(const AgreedRow row, read(id));
    if (row.revision > kRevisionMax)
      return {Errc::malformed, name_of(row) + " is forged, so agreed tables stay halted"};
    highest = std::max(highest, row.revision);
  }
  return highest;
}

Result<void> LocalCopy::report_twins(const AgreedRow& row) {
  for (std::size_t i = 0; row.exists && i < row.table->unique.size(); ++i) {
    DUNLIN_ASSIGN(const auto twins, store_.twins(*row.table, i, row.key));
    for (const std::vector<tables::Value>& twin : twins) {
      telemetry::error("consensus_unique_broken", {{"table", row.table->name},
                                                   {"key", tables::key_text(row.key)},
                                                   {"other_key", tables::key_text(twin)}});
    }
  }
  return {};
}

Result<Change> LocalCopy::snapshot_of_missing(std::uint64_t revision) {
  Change change = change_with({});
  for (const tables::Definition& definition : missing_definitions_) {
    const auto time = store_.schema().time_of(tables::id_of(definition));
    change.definitions.push_back({definition, time.value_or(change.time)});
    if (size_of(change) > kJoinedBytesMax) break;
  }
  if (!change.definitions.empty()) return change;
  std::vector<AgreedRow> rows;
  std::size_t bytes = 0;
  for (auto id = missing_.begin(); id != missing_.end() && rows.size() < Ledger::kRowsMax; ++id) {
    DUNLIN_ASSIGN(AgreedRow row, read(*id));
    row.set_revision(revision);
    bytes += size_of(change_with({row}));
    if (!rows.empty() && bytes > kJoinedBytesMax) break;
    DUNLIN_TRY(report_twins(row));
    rows.push_back(std::move(row));
  }
  return change_with(rows);
}

}  // namespace dunlin::gateway
