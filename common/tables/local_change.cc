#include "common/tables/local_change.h"

#include <algorithm>
#include <numeric>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/core/log/limits.h"
#include "common/tables/constraint_errors.h"
#include "common/tables/fleet_schema.h"
#include "common/tables/layout.h"
#include "common/tables/repeats.h"

namespace dunlin::tables {

namespace {

Error refused(Errc code, const Table& table, const std::vector<Value>& key, std::string_view why) {
  return {code, table.name + " [" + key_text(key) + "]: " + std::string(why)};
}

// A new row may have a generated id, which its writer has never seen.
std::string name_of_row(const Table& table, const std::vector<Value>& key, bool is_new) {
  if (is_new && key.size() == 1 && key[0].kind == Value::Kind::integer)
    return "a new row of " + table.name;
  return "the row [" + key_text(key) + "] of " + table.name;
}

constexpr const char* kLastStamp =
    "another node wrote this row with the last possible time; delete it, and insert it again in"
    " another write";

// Returns the generation that a row has after a write. In a register each write begins a
// generation, whose number comes from the clock. So the later write wins, whether it is a put or a
// delete.
std::uint64_t next_generation(const Table& table, const RowState& state, bool exists,
                              UtcMicros now) {
  const std::uint64_t next = state.generation + (state.exists() == exists ? 0 : 1);
  if (!table.is_register()) return next;
  return std::max(next == state.generation ? next + 2 : next,
                  2 * static_cast<std::uint64_t>(now) + (exists ? 1 : 0));
}

// Lists in `part` only those columns of the table that were written, and renumbers each value's
// column to its position in that list. A weak value has its column plus the number of columns.
void name_columns_of(Change::Part& part, const Table& table) {
  std::vector<std::uint32_t> place(2 * table.columns.size(), 0);
  for (const Change::Row& row : part.rows) {
    for (const Change::Cell& cell : row.cells) place[cell.column] = 1;
  }
  for (std::size_t i = 0; i < place.size(); ++i) {
    if (place[i] == 0) continue;
    place[i] = static_cast<std::uint32_t>(part.columns.size());
    const DefinitionId id = table.sql_columns[i % table.columns.size()].id;
    part.columns.push_back(i < table.columns.size() ? id : weak_id(id));
  }
  for (Change::Row& row : part.rows) {
    for (Change::Cell& cell : row.cells) cell.column = place[cell.column];
  }
}

}  // namespace

Result<void> LocalChange::read(Recorder::Rows recorded) {
  for (auto& [place, row] : recorded) {
    DUNLIN_TRY(read_row(std::move(row), place.second));
    if (rows_.size() > kChangeRowsMax)
      return {Errc::too_large,
              "the write changes more than 1000 rows; split it, use `dunlin table import`, or "
              "fill a new column: ADD COLUMN "
              "and UPDATE in one script take any number of rows"};
  }
  return {};
}

Result<void> LocalChange::read_row(Recorder::Row recorded, Bytes key_cbor) {
  if (!recorded.before && !recorded.exists) return {};
  Table& table = *recorded.table;
  const int action = !recorded.before  ? SQLITE_INSERT
                     : recorded.exists ? SQLITE_UPDATE
                                       : SQLITE_DELETE;
  Row row{&table, action, std::move(recorded.key), std::move(key_cbor)};
  for (std::size_t i = 0; i < row.key.size(); ++i) {
    if (fits_key(table.definition.key[i].type, row.key[i])) continue;
    return refused(Errc::invalid_argument, table, row.key, "a key without a type holds no reals");
  }
  DUNLIN_ASSIGN(row.state, store_.read_state(table, row.key_cbor));
  if (row.state.exists() != recorded.before.has_value())
    return {Errc::corrupt, "a row and its state disagree"};
  DUNLIN_ASSIGN(row.after, store_.read_values(table, row.key));
  if (recorded.exists && !recorded.extremes.empty()) {
    for (auto& [column, best] : recorded.extremes) row.after[column] = std::move(best);
    DUNLIN_TRY(store_.write_values(table, row.key, row.after, RowState{.generation = 1}));
  }
  row.before.reserve(table.columns.size());
  for (std::size_t i = 0; i < table.shown; ++i) {
    // A column without a timestamp or a fill holds its DEFAULT, whatever SQLite has reported.
    const bool filled = recorded.before && std::ranges::any_of(table.fills, [&](const auto& fill) {
                          return table.target(fill) == i;
                        });
    const bool stamped = recorded.before && row.state.find(table.columns[i].number) != nullptr;
    row.before.push_back(stamped || filled ? std::move((*recorded.before)[i])
                                           : table.columns[i].definition.fallback);
    // A replacement leaves alone a column that nobody has set. Its writer may never have heard of
    // that column, so the write must not depend on its definition.
    const bool named = recorded.named[i] || (recorded.replaced && stamped);
    if (recorded.exists && (row.changes(i) || (named && renews(row, i)))) row.writes.push_back(i);
  }
  for (std::size_t i = table.shown; i < row.after.size(); ++i) row.before.push_back(row.after[i]);
  if (action == SQLITE_UPDATE && row.writes.empty()) return {};
  if (recorded.exists && (table.definition.rule == RowRule::versions || table.is_register())) {
    row.writes.resize(table.shown);
    std::iota(row.writes.begin(), row.writes.end(), 0);
  }
  DUNLIN_TRY(check_unique(row));
  DUNLIN_TRY(check(row));
  if (recorded.exists) DUNLIN_TRY(check_constraints(row));
  rows_.push_back(std::move(row));
  return {};
}

bool LocalChange::renews(Row& row, std::size_t column) const {
  const MergeColumn& merged = row.table->columns[column];
  const TableDefinition& table = row.table->definition;
  // No timestamp decides a counter or an extreme, and writes to an agreed table never conflict.
  if (merged.definition.rule != Rule::latest || table.agreed()) return false;
  if (table.rule != RowRule::gateways) return true;
  // Agents cannot overwrite a gateway's value, so a gateway leaves an unused column to them.
  const CellState* const cell = row.state.find(merged.number);
  if (self_.rank() != Role::agent) return cell != nullptr;
  return cell == nullptr || cell->stamp.time < kGatewayStamps;
}

Result<void> LocalChange::check(const Row& row) const {
  const Table& table = *row.table;
  const Result<void> allowed = may_write(table.definition, self_, self_.log.node, row.key);
  if (!allowed.ok()) {
    Error error = refused(allowed.error().code, table, row.key, allowed.error().context);
    error.reason = allowed.error().reason;
    return error;
  }
  if (self_.as_agent && table.definition.writers == Writers::gateways && !table.built_in())
    return refused(Errc::untrusted, table, row.key, "only gateways write to this table");
  if (next_generation(table, row.state, row.action != SQLITE_DELETE, 0) > kSeqMax) {
    return refused(Errc::invalid_argument, table, row.key,
                   "this key can never be used again; take another one");
  }
  const auto is_text = [](const Value& value) {
    return value.kind != Value::Kind::text || is_utf8(value.bytes);
  };
  if (!std::all_of(row.key.begin(), row.key.end(), is_text) ||
      !std::all_of(row.writes.begin(), row.writes.end(),
                   [&](std::size_t column) { return is_text(row.after[column]); })) {
    return refused(Errc::invalid_argument, table, row.key, "text must be UTF-8");
  }
  if (table.definition.rule != RowRule::gateways || self_.rank() != Role::agent) return {};
  // In this table, a gateway's write beats an agent's, so refuse an agent's write that would have
  // no effect. The agent may always delete the row, and write MAX and MIN columns. It may also add
  // to a counter, except if its own last addition came from a time when it was a gateway.
  for (const CellState& cell : row.state.cells) {
    if (cell.stamp.time < kGatewayStamps) continue;
    const auto loses = [&](std::size_t written) {
      const MergeColumn& column = table.columns[written];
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

bool LocalChange::Row::sets_any(const std::vector<std::string>& names) const {
  if (action != SQLITE_UPDATE) return action == SQLITE_INSERT;
  return std::ranges::any_of(names, [&](const std::string& name) {
    const std::optional<std::size_t> column = table->column(name);
    return column && changes(*column);
  });
}

Result<void> LocalChange::check_foreign_keys() {
  // Binds the key of each chosen row to a query for orphans.
  const auto probe = [&](const std::string& query, auto chosen) -> Result<void> {
    storage::Statement select;
    for (const Row& row : rows_) {
      if (!chosen(row)) continue;
      if (!select.prepared()) {
        DUNLIN_ASSIGN(select, store_.db().prepare(query));
      }
      for (std::size_t i = 0; i < row.key.size(); ++i)
        bind_value(select, static_cast<int>(i + 1), row.key[i]);
      DUNLIN_ASSIGN(const bool found, select.step());
      if (found) return orphan_error();
      select.reset();
    }
    return {};
  };
  for (const auto& child : store_.schema().tables()) {
    for (const Table::ForeignKey& key : child->foreign_keys) {
      if (!key.valid) continue;
      std::string query = orphans_query(*child, key, store_.schema());
      DUNLIN_TRY(probe(query + " AND " + child->key_condition(), [&](const Row& row) {
        return row.table == child.get() && row.sets_any(key.columns);
      }));
      for (const std::string& column : key.columns) query += " AND \"" + column + "\" = ?";
      DUNLIN_TRY(probe(query, [&](const Row& row) {
        return row.action == SQLITE_DELETE && row.table->name == key.parent;
      }));
    }
  }
  return {};
}

Result<void> LocalChange::check_unique(const Row& row) {
  for (std::size_t i = 0; i < row.table->unique.size(); ++i) {
    if (!row.sets_any(row.table->unique[i].columns)) continue;
    DUNLIN_ASSIGN(const auto twins, store_.twins(*row.table, i, row.key));
    if (twins.empty()) continue;
    return Error{Errc::exists,
                 name_of_row(*row.table, twins.front(), false) + " has this " +
                     joined(row.table->unique[i].columns, " and ") + " already",
                 kDuplicateValue};
  }
  return {};
}

Result<void> LocalChange::check_constraints(const Row& row) {
  const Table& table = *row.table;
  const auto name = [&] { return name_of_row(table, row.key, row.action == SQLITE_INSERT); };
  for (std::size_t i = 0; i < table.shown; ++i) {
    if (table.sql_columns[i].not_null && row.after[i].is_null() &&
        (row.action == SQLITE_INSERT || row.changes(i)))
      return missing_value(name(), table.sql_columns[i].name);
  }
  for (Expression check : table.checks) {
    const std::string text = std::exchange(check.text, "(" + check.text + ") IS NOT FALSE");
    DUNLIN_ASSIGN(const Value holds, store_.evaluator().evaluate(check, row.key, row.after));
    check.text = text;
    if (holds.number == 0) return breaks_check(name(), table.text_of(check));
  }
  return {};
}

Result<void> LocalChange::keep_filled(Row& row, Change::Row& out) {
  const Table& table = *row.table;
  std::vector<Value> computed = row.after;
  const Result<void> filled = store_.fill(table, row.key, row.state, computed);
  if (!filled.ok() && filled.error().code != Errc::invalid_argument) return filled;
  const auto shown = [&](const std::vector<Value>& all) {
    return std::span(all).first(table.shown);
  };
  if (filled.ok() && std::ranges::equal(shown(computed), shown(row.after))) return {};
  for (std::size_t i = 0; i < table.shown; ++i) {
    const auto fills_it = [&](const Expression& fill) { return table.target(fill) == i; };
    const std::uint32_t number = table.columns[i].number;
    if (row.state.find(number) != nullptr || std::ranges::none_of(table.fills, fills_it)) continue;
    row.state.cell(number) = {number, {kWeakStamp, log_}, out.seen, 0};
    out.cells.push_back({static_cast<std::uint32_t>(table.columns.size() + i), row.after[i]});
  }
  return {};
}

Result<void> LocalChange::record_user(const std::string& user) {
  for (Row& row : rows_) {
    std::optional<std::size_t> column = row.table->column(kRequestedByColumn);
    if (user.empty() || row.action == SQLITE_DELETE || !row.table->built_in() || !column) continue;
    Value value(user);
    // A rollout keeps the name of the user who started it, so its reason names who stopped it.
    const bool stops = row.action == SQLITE_UPDATE && row.writes.size() == 1 &&
                       row.writes[0] == row.table->column("stopped") &&
                       !row.after[row.writes[0]].bytes.empty();
    if (stops) {
      column = row.writes[0];
      value = Value(row.after[*column].bytes + " by " + user);
    }
    // The timeline takes a setting without a value for a removed one, so log the value too.
    const auto setting = row.table->name == "fleet_settings" ? row.table->column("value") : column;
    for (const std::size_t each : {*column, setting.value_or(*column)}) {
      std::erase(row.writes, each);
      row.writes.insert(std::ranges::upper_bound(row.writes, each), each);
    }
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
      if (last->definition.rule == RowRule::gateways) change.as_agent = self_.as_agent;
    }
    Change::Row out;
    DUNLIN_ASSIGN(const bool changed, stamp(row, change.time, out));
    if (!changed) continue;
    change.parts.back().rows.push_back(std::move(out));
    if (row.action == SQLITE_UPDATE && row.before == row.after) continue;
    store_.note(Event::Kind::change, row.table->name);
    DUNLIN_TRY(store_.changes().add(
        *row.table, row.key, row.action == SQLITE_INSERT ? nullptr : &row.before,
        row.action == SQLITE_DELETE ? nullptr : &row.after, log_, change.time));
  }
  if (last != nullptr) name_columns_of(change.parts.back(), *last);
  std::erase_if(change.parts, [](const Change::Part& part) { return part.rows.empty(); });
  return change;
}

Result<bool> LocalChange::stamp(Row& row, UtcMicros now, Change::Row& out) {
  Table& table = *row.table;
  out.generation = next_generation(table, row.state, row.action != SQLITE_DELETE, now);
  out.seen = latest_stamp(table, row.state);
  const bool same_generation = out.generation == row.state.generation;
  const UtcMicros time = stamp_of(table.definition, self_.rank(), now, out);
  if (same_generation && time % kGatewayStamps == out.seen % kGatewayStamps) {
    return refused(Errc::invalid_argument, table, row.key, kLastStamp);
  }
  store_.charge(table, row.key_cbor, row.state, row.before, -1);
  if (!same_generation) row.state = {.generation = out.generation};
  bool undone = false;
  for (const std::size_t column : row.writes) {
    std::optional<Value> value = stamp_cell(row, column, {time, log_}, out.seen);
    if (!value) {
      row.after[column] = row.before[column];  // a MAX or MIN that did not beat the stored value
      undone = true;
      continue;
    }
    out.cells.push_back({static_cast<std::uint32_t>(column), *std::move(value)});
    if (table.columns[column].definition.rule == Rule::counter)
      out.cells.back().added =
          counter_difference(row.after[column].number, row.before[column].number);
  }
  const bool writes = !out.cells.empty() || !same_generation;
  if (writes && row.state.exists() && !table.fills.empty()) DUNLIN_TRY(keep_filled(row, out));
  // A statement does not delete the values of hidden columns.
  if (undone || (!row.state.exists() && table.shown < table.columns.size()))
    DUNLIN_TRY(store_.write_values(table, row.key, row.after, row.state));
  if (out.cells.empty() && !same_generation) row.state.cell(0) = {0, {time, log_}, out.seen, 0};
  store_.charge(table, row.key_cbor, row.state, row.after, 1);
  if (out.cells.empty() && same_generation) return false;
  out.key = row.key;
  if (has_repeats(table)) note_own_write(row.state.own, out, row.action == SQLITE_INSERT, time);
  DUNLIN_TRY(store_.write_state(table, row.key_cbor, row.state));
  return true;
}

std::optional<Value> LocalChange::stamp_cell(Row& row, std::size_t column, const Stamp& stamp,
                                             UtcMicros seen) {
  const std::uint32_t number = row.table->columns[column].number;
  const Rule rule = row.table->columns[column].definition.rule;
  const Value& before = row.before[column];
  const Value& after = row.after[column];
  if (rule == Rule::counter) {
    CellState& cell = row.state.cell(number, &log_);
    const std::int64_t of_others = counter_difference(before.number, cell.total);
    cell.stamp = stamp;
    cell.seen = seen;
    cell.total = counter_difference(after.number, of_others);
    return Value(cell.total);
  }
  const bool extreme = rule == Rule::max || rule == Rule::min;
  if (extreme && row.state.find(number) != nullptr && !before.is_null() &&
      (after.is_null() || (after < before) == (rule == Rule::max))) {
    return std::nullopt;
  }
  CellState& cell = row.state.cell(number);
  cell.stamp = stamp;
  cell.seen = seen;
  return after;
}

}  // namespace dunlin::tables
