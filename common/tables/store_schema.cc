// The part of Store that adapts the stored rows to a changed schema.
#include <algorithm>

#include "common/storage/row_values.h"
#include "common/tables/layout.h"
#include "common/tables/store.h"

namespace dunlin::tables {

namespace {

bool same_fills(const Table& former, const Table& table) {
  return std::ranges::equal(former.fills, table.fills, {}, &Expression::id, &Expression::id);
}

// Returns whether `table` has dropped or hidden a column of `former`.
bool loses_columns(const Table& former, const Table& table) {
  for (std::size_t i = 0; i < former.columns.size(); ++i) {
    const std::optional<std::size_t> now = table.column(former.sql_columns[i].id);
    if (!now || (i < former.shown && *now >= table.shown)) return true;
  }
  return false;
}

}  // namespace

// Reads the rows in batches, so that `visit` may change them.
Result<void> Store::each_row(const Table& table, const VisitRow& visit) {
  Bytes after{0};
  for (bool first = true;; first = false) {
    std::vector<std::pair<Bytes, RowState>> rows;
    DUNLIN_ASSIGN(storage::Statement select,
                  db_.prepare(std::string("SELECT key, state FROM dunlin_rows WHERE \"table\" = ?1"
                                          " AND key >") +
                                  (first ? "=" : "") + " ?2 ORDER BY key LIMIT 1000",
                              table.number, after));
    DUNLIN_FOR_EACH_ROW(select) {
      Result<RowState> state = decode_row_state(select.blob(1));
      if (!state.ok()) return storage::as_corrupt(state.error());
      rows.emplace_back(Bytes(select.blob(0).begin(), select.blob(0).end()), *std::move(state));
    }
    if (rows.empty()) return {};
    for (auto& [key, state] : rows) DUNLIN_TRY(visit(key, state));
    after = rows.back().first;
  }
}

Result<UtcMicros> Store::newest_stamp(const Table& table) {
  UtcMicros newest = 0;
  DUNLIN_TRY(each_row(table, [&](const Bytes&, RowState& state) -> Result<void> {
    newest = std::max(newest, state.latest() % kGatewayStamps);
    return {};
  }));
  return newest;
}

Result<void> Store::fill(const Table& table, const std::vector<Value>& key, RowState& state,
                         std::vector<Value>& values) {
  Result<void> result;
  evaluator_.begin_row();
  for (const bool compute : {false, true}) {
    for (const Expression& fill : table.fills) {
      const MergeColumn& column = table.columns[table.target(fill)];
      if (state.find(column.number) != nullptr) continue;
      Result<Value> value = column.definition.fallback;
      if (compute) value = evaluator_.evaluate(fill, key, values);
      if (value.ok() && value->is_null() && column.definition.required)
        value = Error{Errc::invalid_argument, "it needs a value"};
      if (!value.ok() && value.error().code != Errc::invalid_argument)
        return {value.error().code, table.name + ": " + value.error().context};
      if (!value.ok())
        result =
            Error{Errc::invalid_argument, table.name + " [" + key_text(key) + "]: cannot fill " +
                                              table.sql_columns[table.target(fill)].name + ": " +
                                              value.error().context};
      values[table.target(fill)] = value.ok() ? *std::move(value) : column.definition.fallback;
    }
  }
  return result;
}

// Removes from a row what `table` has dropped. The file still has the columns of `former`.
Result<void> Store::shed(Table& former, const Table& table, const Bytes& key, RowState& state) {
  DUNLIN_ASSIGN(const std::vector<Value> parts, decode_key(key));
  DUNLIN_ASSIGN(const std::vector<Value> values, read_values(former, parts));
  charge(former, key, state, values, -1);
  for (std::size_t i = 0; i < values.size(); ++i) {
    const std::uint32_t number = former.columns[i].number;
    const std::optional<std::size_t> kept = table.column(former.sql_columns[i].id);
    if (kept && !table.dropped_seen) {
      if (*kept >= table.shown) DUNLIN_TRY(write_hidden(table, key, *kept, values[i]));
      continue;
    }
    UtcMicros seen = table.dropped_seen.value_or(0);
    for (const auto& [column, named] : table.dropped)
      seen = column.number == number ? std::max(seen, named.seen) : seen;
    while (const CellState* const found = state.find(number)) {
      const CellState cell = *found;
      state.cells.erase(state.cells.begin() + (found - state.cells.data()));
      if (cell.stamp.time % kGatewayStamps > seen)
        DUNLIN_TRY(add_conflict({former.name,
                                 key_text(parts),
                                 former.sql_columns[i].name,
                                 values[i],
                                 {},
                                 cell.stamp,
                                 {}}));
      // The stamp passes to the row, so that some snapshot still says that the row exists.
      const CellState* const row = state.find(0);
      if (row == nullptr || rules(table).later(cell.stamp, row->stamp))
        state.cell(0) = {0, cell.stamp, cell.seen, 0};
    }
  }
  if (table.dropped_seen) return {};
  charge(former, key, state, values, 1);
  return write_state(former, key, state);
}

Result<void> Store::refill(Table& table, const Bytes& key, RowState& state, Settled& settled) {
  if (!state.exists()) return {};
  DUNLIN_ASSIGN(const std::vector<Value> parts, decode_key(key));
  DUNLIN_ASSIGN(std::vector<Value> values, read_values(table, parts));
  const Result<void> filled = fill(table, parts, state, values);
  if (!filled.ok() && filled.error().code != Errc::invalid_argument) return filled;
  if (!filled.ok()) {
    settled.failed_fill = filled.error();
    DUNLIN_TRY(add_conflict({table.name,
                             key_text(parts),
                             "",
                             Value(filled.error().context),
                             {},
                             state.cells.front().stamp,
                             {}}));
  }
  return write_values(table, parts, values, state);
}

// Tells the watchers of each table whose rows look different now to read it again.
Result<void> Store::announce(const TableList& former) {
  for (const auto& was : former) {
    const Table* const now = schema_.find(was->id);
    const NamedIds before = was->named_ids(), after = now ? now->named_ids() : NamedIds();
    if (std::ranges::mismatch(before, after).in1 == before.end() && now->name == was->name &&
        same_fills(*was, *now) && !loses_columns(*was, *now))
      continue;
    for (const Table* const table : {static_cast<const Table*>(was.get()), now}) {
      if (table == nullptr) continue;
      note(Event::Kind::change, table->name);
      DUNLIN_TRY(changes_.add_reset(*table));
    }
  }
  return {};
}

Result<Store::Settled> Store::settle() {
  Settled settled;
  const std::optional<TableList> former = schema_.derive();
  if (!former) return settled;
  const auto charged = charges_;
  std::vector<Table*> unfilled;
  for (const auto& was : *former) {
    Table& now = *schema_.find_even_dropped(was->id);
    const bool loses = now.dropped_seen || loses_columns(*was, now);
    if (!now.dropped_seen && !now.fills.empty() && (loses || !same_fills(*was, now)))
      unfilled.push_back(&now);
    if (!loses) continue;
    settled.freed = true;
    DUNLIN_TRY(each_row(*was, std::bind_front(&Store::shed, this, std::ref(*was), std::cref(now))));
    std::string gone = now.dropped_seen ? "true" : "false";
    if (now.dropped_seen)
      DUNLIN_TRY(db_.run("DELETE FROM dunlin_rows WHERE \"table\" = ?", now.number));
    for (const auto& each : now.dropped)
      gone += " OR \"column\" = " + std::to_string(each.first.number);
    DUNLIN_TRY(
        db_.run("DELETE FROM dunlin_hidden WHERE \"table\" = ? AND (" + gone + ")", now.number));
  }
  DUNLIN_TRY(lay_out(db_, *former, schema_));
  for (Table* const table : unfilled) {
    DUNLIN_TRY(each_row(*table, [&](const Bytes& key, RowState& state) {
      return refill(*table, key, state, settled);
    }));
  }
  DUNLIN_TRY(announce(*former));
  if (!settled.freed) return settled;
  // The dropped values are still in the logs. Count them as outdated, so that snapshots follow.
  for (const auto& [log, bytes] : charges_) {
    const std::int64_t freed = (charged.contains(log) ? charged.at(log) : 0) - bytes;
    if (freed > 0)
      DUNLIN_TRY(db_.run("UPDATE dunlin_logs SET bytes = bytes + ? WHERE number = ?", freed, log));
  }
  DUNLIN_TRY(db_.execute("PRAGMA incremental_vacuum"));
  return settled;
}

}  // namespace dunlin::tables
