#include "common/table/local_change.h"

#include <algorithm>

#include "common/base/utf8.h"
#include "common/log/limits.h"

namespace dunlin::table {

namespace {

struct FinishChangeset {
  void operator()(sqlite3_changeset_iter* iterator) const { sqlite3changeset_finalize(iterator); }
};

Error refused(Errc code, const Table& table, const std::vector<Value>& key, std::string_view why) {
  return {code, table.name + " [" + key_text(key) + "]: " + std::string(why)};
}

constexpr const char* kLastStamp =
    "another node wrote this row with the last possible time; delete it, and insert it again in"
    " another write";

// Lists in `part` only those columns of the table that were written, and renumbers each value's
// column to its position in that list.
void name_columns_of(Change::Part& part, const Table& table) {
  std::vector<std::uint32_t> place(table.columns.size(), 0);
  for (const Change::Row& row : part.rows) {
    for (const Change::Cell& cell : row.cells) place[cell.column] = 1;
  }
  for (std::size_t i = 0; i < place.size(); ++i) {
    if (place[i] == 0) continue;
    place[i] = static_cast<std::uint32_t>(part.columns.size());
    part.columns.push_back(table.sql_columns[i].id);
  }
  for (Change::Row& row : part.rows) {
    for (Change::Cell& cell : row.cells) cell.column = place[cell.column];
  }
}

}  // namespace

Result<void> LocalChange::read(ByteView changeset) {
  sqlite3_changeset_iter* made = nullptr;
  // The const_cast is safe: SQLite only reads the buffer.
  if (sqlite3changeset_start(&made, static_cast<int>(changeset.size()),
                             const_cast<std::uint8_t*>(changeset.data())) != SQLITE_OK) {
    return {Errc::io, "cannot read the recorded changes"};
  }
  const std::unique_ptr<sqlite3_changeset_iter, FinishChangeset> iterator(made);
  while (true) {
    const int code = sqlite3changeset_next(made);
    if (code == SQLITE_DONE) break;
    if (code != SQLITE_ROW) return {Errc::io, "cannot read the recorded changes"};
    if (rows_.size() >= kChangeRowsMax) {
      return {Errc::too_large, "the write changes more than 1000 rows; split it"};
    }
    DUNLIN_TRY(read_row(made));
  }
  for (const Row& row : rows_) DUNLIN_TRY(check(row));
  // Sort the rows, so that consecutive rows touch neighbouring database pages.
  std::sort(rows_.begin(), rows_.end(), [](const Row& a, const Row& b) {
    return a.table != b.table ? a.table->number < b.table->number : a.key_cbor < b.key_cbor;
  });
  return {};
}

Result<void> LocalChange::read_row(sqlite3_changeset_iter* iterator) {
  const char* name = nullptr;
  int columns = 0, indirect = 0;
  Row row;
  sqlite3changeset_op(iterator, &name, &columns, &row.action, &indirect);
  row.table = store_.schema().find_name(name);
  if (row.table == nullptr) return {Errc::corrupt, std::string(name) + " is not in the schema"};
  const auto value = [&](auto* get, std::size_t column) {
    sqlite3_value* found = nullptr;
    get(iterator, static_cast<int>(column), &found);
    return found;
  };
  const bool insert = row.action == SQLITE_INSERT;
  const std::vector<TableDefinition::Key>& key = row.table->definition.key;
  for (std::size_t i = 0; i < key.size(); ++i) {
    const Value part = read_value(value(insert ? sqlite3changeset_new : sqlite3changeset_old, i));
    row.key.push_back(key[i].type == Type::real ? as_real(part) : part);
  }
  row.key_cbor = encode_key(row.key);
  for (std::size_t i = 0; i < row.table->columns.size(); ++i) {
    const ColumnDefinition& column = row.table->columns[i].definition;
    const auto typed = [&](Value any) {
      return column.type == Type::real ? as_real(any) : std::move(any);
    };
    const auto read = [&](auto* get) { return typed(read_value(value(get, key.size() + i))); };
    if (row.action == SQLITE_DELETE) {
      row.before.push_back(read(sqlite3changeset_old));
      continue;
    }
    // Skip columns that the UPDATE did not change.
    if (value(sqlite3changeset_new, key.size() + i) == nullptr) continue;
    Write write{i, insert ? typed(column.fallback) : read(sqlite3changeset_old),
                read(sqlite3changeset_new)};
    if (insert) row.after.push_back(write.after);
    const bool whole = insert && row.table->definition.rule == RowRule::versions;
    if (whole || write.after != write.before) row.writes.push_back(std::move(write));
  }
  if (row.action == SQLITE_UPDATE) {
    if (row.writes.empty()) return {};
    DUNLIN_ASSIGN(row.after, store_.read_values(*row.table, row.key));
    row.before = row.after;
    for (const Write& write : row.writes) row.before[write.column] = write.before;
  }
  DUNLIN_ASSIGN(row.state, store_.read_state(*row.table, row.key_cbor));
  if (row.state.exists() == insert) return {Errc::corrupt, "a row and its state disagree"};
  DUNLIN_TRY(check_unique(row));
  rows_.push_back(std::move(row));
  return {};
}

Result<void> LocalChange::check(const Row& row) const {
  const Table& table = *row.table;
  const Result<void> allowed = may_write(table.definition, self_, self_.log.node, row.key);
  if (!allowed.ok()) {
    return refused(allowed.error().code, table, row.key, allowed.error().context);
  }
  if (row.action != SQLITE_UPDATE && row.state.generation >= kSeqMax) {
    return refused(Errc::invalid_argument, table, row.key,
                   "this key can never be used again; take another one");
  }
  for (std::size_t i = 0; i < row.key.size(); ++i) {
    if (fits_key(table.definition.key[i].type, row.key[i])) continue;
    return refused(Errc::invalid_argument, table, row.key, "a key without a type holds no reals");
  }
  const auto is_text = [](const Value& value) {
    return value.kind != Value::Kind::text || is_utf8(value.bytes);
  };
  if (!std::all_of(row.key.begin(), row.key.end(), is_text) ||
      !std::all_of(row.writes.begin(), row.writes.end(),
                   [&](const Write& write) { return is_text(write.after); })) {
    return refused(Errc::invalid_argument, table, row.key, "text must be UTF-8");
  }
  if (table.definition.rule != RowRule::gateways || self_.role != Role::agent) return {};
  // In this table, a gateway's write beats an agent's, so refuse an agent's write that would have
  // no effect. The agent may always delete the row, and write MAX and MIN columns. It may also add
  // to a counter, except if its own last addition came from a time when it was a gateway.
  for (const CellState& cell : row.state.cells) {
    if (cell.stamp.time < kGatewayStamps) continue;
    const auto loses = [&](const Write& write) {
      const MergeColumn& column = table.columns[write.column];
      const Rule rule = column.definition.rule;
      return column.number == cell.column &&
             (rule == Rule::latest || (rule == Rule::counter && cell.stamp.log == log_));
    };
    if (std::any_of(row.writes.begin(), row.writes.end(), loses)) {
      return refused(Errc::untrusted, table, row.key,
                     "a gateway has written this, and gateways win");
    }
  }
  return {};
}

Result<void> LocalChange::check_unique(const Row& row) {
  for (std::size_t i = 0; i < row.table->unique.size(); ++i) {
    const std::vector<std::string>& columns = row.table->unique[i].columns;
    const bool written = row.action == SQLITE_INSERT ||
                         std::any_of(row.writes.begin(), row.writes.end(), [&](const Write& write) {
                           const std::string& name = row.table->sql_columns[write.column].name;
                           return std::find(columns.begin(), columns.end(), name) != columns.end();
                         });
    if (!written) continue;
    DUNLIN_ASSIGN(const auto twins, store_.twins(*row.table, i, row.key));
    if (twins.empty()) continue;
    return refused(Errc::exists, *row.table, row.key,
                   "the row [" + key_text(twins.front()) +
                       "] has this value already, and it must be"
                       " UNIQUE");
  }
  return {};
}

Result<void> LocalChange::record_user(const std::string& user) {
  for (Row& row : rows_) {
    if (user.empty() || row.action == SQLITE_DELETE || !row.table->name.starts_with("fleet_"))
      continue;
    std::optional<std::size_t> column = row.table->column("asked_by");
    if (!column || row.table->columns[*column].definition.type != Type::text) continue;
    Value value(user);
    // A rollout keeps the name of the user who started it, so its reason names who stopped it.
    const bool stops = row.action == SQLITE_UPDATE && row.writes.size() == 1 &&
                       row.writes[0].column == row.table->column("stopped") &&
                       !row.writes[0].after.bytes.empty();
    if (stops) {
      column = row.writes[0].column;
      value = Value(row.writes[0].after.bytes + " by " + user);
    }
    std::erase_if(row.writes, [&](const Write& write) { return write.column == *column; });
    const auto place = std::ranges::upper_bound(row.writes, *column, {}, &Write::column);
    row.writes.insert(place, {*column, row.before.empty() ? Value() : row.before[*column], value});
    row.after[*column] = std::move(value);
    DUNLIN_TRY(store_.write_values(*row.table, row.key, row.after, RowState{.generation = 1}));
  }
  return {};
}

Result<Change> LocalChange::build(UtcMicros now) {
  Change change{.time = std::clamp<UtcMicros>(now, 1, kGatewayStamps - 1)};
  const Table* last = nullptr;
  for (Row& row : rows_) {
    if (row.table != last) {
      if (last != nullptr) name_columns_of(change.parts.back(), *last);
      last = row.table;
      change.parts.push_back({.table = last->id});
    }
    Change::Row out;
    DUNLIN_ASSIGN(const bool changed, stamp(row, change.time, out));
    if (!changed) continue;
    store_.note(Event::Kind::change, row.table->name);
    DUNLIN_TRY(store_.changes().add(
        *row.table, row.key, row.action == SQLITE_INSERT ? nullptr : &row.before,
        row.action == SQLITE_DELETE ? nullptr : &row.after, log_, change.time));
    change.parts.back().rows.push_back(std::move(out));
  }
  if (last != nullptr) name_columns_of(change.parts.back(), *last);
  std::erase_if(change.parts, [](const Change::Part& part) { return part.rows.empty(); });
  return change;
}

Result<bool> LocalChange::stamp(Row& row, UtcMicros now, Change::Row& out) {
  const TableDefinition& table = row.table->definition;
  out.generation = row.state.generation + (row.action == SQLITE_UPDATE ? 0 : 1);
  out.seen = row.state.latest();
  const UtcMicros time = stamp_of(table, self_.role, now, out);
  if (row.action == SQLITE_UPDATE && time % kGatewayStamps == out.seen % kGatewayStamps) {
    return refused(Errc::invalid_argument, *row.table, row.key, kLastStamp);
  }
  if (row.action != SQLITE_UPDATE) {
    row.state.generation = out.generation;
    row.state.cells.clear();
  } else if (table.rule == RowRule::versions) {
    row.writes.clear();
    for (std::size_t i = 0; i < row.after.size(); ++i) row.writes.push_back({i, {}, row.after[i]});
  }
  std::vector<const Write*> kept;
  for (const Write& write : row.writes) {
    std::optional<Value> value = stamp_cell(row, write, {time, log_}, out.seen);
    if (value) {
      out.cells.push_back({static_cast<std::uint32_t>(write.column), *std::move(value)});
      if (row.table->columns[write.column].definition.rule == Rule::counter)
        out.cells.back().added = counter_difference(write.after.number, write.before.number);
    } else {
      kept.push_back(&write);
    }
  }
  if (!kept.empty()) DUNLIN_TRY(put_back(row, kept));
  if (out.cells.empty()) {
    if (row.action == SQLITE_UPDATE) return false;
    row.state.cell(0) = {0, {time, log_}, out.seen, 0};
  }
  out.key = row.key;
  DUNLIN_TRY(store_.write_state(*row.table, row.key_cbor, row.state));
  return true;
}

std::optional<Value> LocalChange::stamp_cell(Row& row, const Write& write, const Stamp& stamp,
                                             UtcMicros seen) {
  const MergeColumn& column = row.table->columns[write.column];
  const Rule rule = column.definition.rule;
  if (rule == Rule::counter) {
    CellState& cell = row.state.cell(column.number, &log_);
    const std::int64_t of_others = counter_difference(write.before.number, cell.total);
    cell.stamp = stamp;
    cell.seen = seen;
    cell.total = counter_difference(write.after.number, of_others);
    return Value(cell.total);
  }
  const bool extreme = rule == Rule::max || rule == Rule::min;
  if (extreme && row.state.find(column.number) != nullptr && !write.before.is_null() &&
      (write.after.is_null() || (write.after < write.before) == (rule == Rule::max))) {
    return std::nullopt;
  }
  CellState& cell = row.state.cell(column.number);
  cell.stamp = stamp;
  cell.seen = seen;
  return write.after;
}

// Undoes a write to a MAX or MIN column that did not beat the stored value.
Result<void> LocalChange::put_back(Row& row, const std::vector<const Write*>& writes) {
  for (const Write* write : writes) row.after[write->column] = write->before;
  return store_.write_values(*row.table, row.key, row.after, row.state);
}

}  // namespace dunlin::table
