#include "common/tables/change_applier.h"

#include <algorithm>

namespace dunlin::tables {

namespace {

// Returns the timestamp of the row's latest write to any column of a UNIQUE index.
Stamp claim_of(const Table& table, const IndexDefinition& unique, RowState& state,
               const MergeRules& rules) {
  Stamp claim;
  for (const std::string& name : unique.columns) {
    const auto column = table.column(name);
    const CellState* cell = column ? state.find(table.columns[*column].number) : nullptr;
    if (cell != nullptr && rules.later(cell->stamp, claim)) claim = cell->stamp;
  }
  return claim;
}

std::string unique_text(const IndexDefinition& unique) {
  std::string text;
  for (const std::string& column : unique.columns) text += (text.empty() ? "" : ", ") + column;
  return "UNIQUE(" + text + ")";
}

}  // namespace

Result<ChangeApplier::Outcome> ChangeApplier::apply(const ChangeBytes& bytes) {
  moved_from_ = bytes.moved_from;
  ++looked_at_;
  const Result<Change> change = decode_change(bytes.cbor);
  if (!change.ok()) {
    return change.error().code == Errc::unsupported ? Outcome::waits
                                                    : refuse(change.error().context);
  }
  looked_at_ += change->definitions.size();
  for (const Change::Part& part : change->parts) looked_at_ += part.rows.size();
  const LogId& log = change->snapshot_of ? *change->snapshot_of : author_.log;
  if (log.node != author_.log.node && author_.role != Role::fleet_operator)
    return refuse("only the operator writes a snapshot for the log of another node");
  if (log.node != author_.log.node && author_.invalidated.contains(log.node))
    return Outcome::applied;
  // What a snapshot repeats of another log still belongs to that log after a move.
  if (change->snapshot_of && (log.node != author_.log.node || moved_from_ != log.epoch))
    moved_from_.reset();
  DUNLIN_ASSIGN(const Outcome definitions, define(*change));
  if (definitions != Outcome::applied) return definitions;
  std::vector<Target> targets;
  DUNLIN_ASSIGN(const Outcome resolved, resolve(*change, targets));
  if (resolved != Outcome::applied) return resolved;
  // Look up the log's number only after all checks have passed, because the lookup adds an unknown
  // log to the database.
  DUNLIN_ASSIGN(log_, store_.number_of(moved_from_ ? author_.log : log));
  for (std::size_t i = 0; i < targets.size(); ++i) {
    for (const Change::Row& row : change->parts[i].rows) {
      if (store_.before_agreed_row && targets[i].table->definition.agreed())
        store_.before_agreed_row(change->parts[i], row);
      DUNLIN_TRY(apply_row(*change, row, targets[i]));
    }
  }
  return Outcome::applied;
}

ChangeApplier::Outcome ChangeApplier::refuse(const std::string& reason) {
  store_.note(Event::Kind::refused, author_.log.node.to_string(), reason);
  return Outcome::refused;
}

Result<ChangeApplier::Outcome> ChangeApplier::define(const Change& change) {
  if (change.definitions.empty()) return Outcome::applied;
  if (!author_.may_define || author_.log.track == kManagementTrack) {
    // A node's log keeps its definitions from before it joined the fleet. Warn only of lost rows.
    if (change.parts.empty()) return Outcome::refused;
    return refuse("the node may not define tables, so the rows of that script are lost");
  }
  DUNLIN_TRY(store_.number_of(author_.log));
  if (change.snapshot_of && !moved_from_) DUNLIN_TRY(store_.number_of(*change.snapshot_of));
  // SQLite may still refuse the new schema. The savepoint then undoes the definitions.
  DUNLIN_TRY(store_.db().execute("SAVEPOINT definitions"));
  DUNLIN_ASSIGN(const Outcome outcome, add_definitions(change));
  const Result<Store::Settled> settled = store_.settle();
  if (settled.ok()) {
    freed_ = freed_ || settled->freed;
    DUNLIN_TRY(store_.db().execute("RELEASE definitions"));
    return outcome;
  }
  if (settled.error().code != Errc::invalid_argument) return settled.error();
  DUNLIN_TRY(store_.db().execute("ROLLBACK TO definitions; RELEASE definitions"));
  DUNLIN_TRY(store_.schema().load());
  return refuse(settled.error().context);
}

Result<ChangeApplier::Outcome> ChangeApplier::add_definitions(const Change& change) {
  Author author = author_;
  if (change.snapshot_of && !moved_from_) author.log = *change.snapshot_of;
  for (const Change::Defined& defined : change.definitions) {
    const Result<bool> added = store_.define(defined.definition, defined.time, author);
    if (added.ok()) {
      defined_ = defined_ || *added;
      if (*added) store_.note(Event::Kind::schema, author_.log.node.to_string());
    } else if (added.error().code == Errc::not_found) {
      return Outcome::waits;
    } else if (added.error().code == Errc::invalid_argument ||
               added.error().code == Errc::untrusted) {
      return refuse(added.error().context);
    } else {
      return added.error();
    }
  }
  return Outcome::applied;
}

Result<ChangeApplier::Outcome> ChangeApplier::resolve(const Change& change,
                                                      std::vector<Target>& targets) {
  for (const Change::Part& part : change.parts) {
    Target& target = targets.emplace_back();
    target.table = store_.schema().find_even_dropped(part.table);
    if (target.table == nullptr) return Outcome::waits;
    for (const DefinitionId id : part.columns) {
      const Table& table = *target.table;
      Target::Column& column = target.columns.emplace_back();
      column.weak = store_.schema().definition(id) == nullptr;
      const DefinitionId real = column.weak ? weak_id(id) : id;
      if ((column.place = table.column(real))) {
        column.definition = &table.columns[*column.place].definition;
        column.named = &table.sql_columns[*column.place];
      }
      for (const auto& [merged, named] : table.dropped) {
        if (named.id == real) column = {{}, &merged.definition, &named, column.weak};
      }
      if (column.definition == nullptr) return Outcome::waits;
    }
  }
  for (std::size_t i = 0; i < targets.size(); ++i) {
    for (const Change::Row& row : change.parts[i].rows) {
      if (is_valid(change, row, targets[i])) continue;
      return refuse(targets[i].table->name + " [" + key_text(row.key) +
                    "]: the node may not write this row, or a value does not fit its column");
    }
  }
  return Outcome::applied;
}

bool ChangeApplier::is_valid(const Change& change, const Change::Row& row,
                             const Target& target) const {
  const TableDefinition& table = target.table->definition;
  // Devices would never get a row on track 3, and peers take no orders on track 2.
  const bool manages = author_.log.track == kManagementTrack;
  if ((manages || author_.in_group) && manages != (target.table->track() == kManagementTrack))
    return false;
  if (row.key.size() != table.key.size()) return false;
  for (std::size_t i = 0; i < row.key.size(); ++i) {
    if (!fits_key(table.key[i].type, row.key[i])) return false;
  }
  const NodeId& node = change.snapshot_of ? change.snapshot_of->node : author_.log.node;
  if (!may_write(table, author_, node, row.key).ok()) return false;
  const bool late_stamps = table.rule == RowRule::versions ||
                           (table.rule == RowRule::gateways && author_.role != Role::agent);
  if (row.time >= kGatewayStamps && !late_stamps) return false;
  return std::all_of(row.cells.begin(), row.cells.end(), [&](const Change::Cell& cell) {
    const ColumnDefinition& column = *target.columns[cell.column].definition;
    if (target.columns[cell.column].weak && column.rule != Rule::latest) return false;
    if (column.required && cell.value.is_null()) return false;
    return fits(column.type, cell.value) && (cell.time < kGatewayStamps || late_stamps);
  });
}

Result<IncomingRow> ChangeApplier::incoming(const Change& change, const Change::Row& row,
                                            const Target& target, bool late) {
  const Table& table = *target.table;
  const bool from_snapshot = change.snapshot_of.has_value();
  const UtcMicros time =
      from_snapshot ? 0
                    : stamp_of(table.definition, change.as_agent ? Role::agent : author_.role,
                               change.time, row);
  IncomingRow in{
      .log = log_, .generation = row.generation, .seen = row.seen, .from_snapshot = from_snapshot};
  in.time = from_snapshot ? row.time : row.cells.empty() ? time : 0;
  in.cells.reserve(row.cells.size());
  totals_.clear();
  for (const Change::Cell& cell : row.cells) {
    const Target::Column& written = target.columns[cell.column];
    const UtcMicros stamp = written.weak ? kWeakStamp : from_snapshot ? cell.time : time;
    const Rule rule = written.definition->rule;
    const std::size_t column = written.place.value_or(0);
    if (!written.place) {
      // The stamp of a dropped value passes to the row. An extreme may have lost on its own node
      // despite a later stamp, so it must not take the row from the node that still keeps it.
      const bool extreme = rule == Rule::max || rule == Rule::min;
      in.time = std::max({in.time, kWeakStamp, extreme ? kWeakStamp : stamp});
    } else if (late && rule == Rule::counter) {
      if (cell.added != 0)
        in.cells.push_back({column, &totals_.emplace_back(cell.added), stamp, log_});
    } else if (!moved_from_ || rule != Rule::counter) {
      in.cells.push_back({column, &cell.value, stamp, log_});
    } else if (!from_snapshot) {
      // This counter change was copied to a new log after its old log split into two conflicting
      // versions. Count only its increment, because its total includes what the old log already
      // counted.
      const MovedTotals ids = moved_totals(author_.log, *moved_from_);
      DUNLIN_ASSIGN(const std::uint32_t after, store_.number_of(ids.after));
      DUNLIN_ASSIGN(const std::uint32_t before, store_.number_of(ids.before));
      totals_.emplace_back(counter_difference(cell.added, cell.value.number));
      in.cells.push_back({column, &cell.value, time, after});
      in.cells.push_back({column, &totals_.back(), time, before});
    }
  }
  return in;
}

Result<void> ChangeApplier::apply_row(const Change& change, const Change::Row& row,
                                      const Target& target) {
  Table& table = *target.table;
  const Bytes key = encode_key(row.key);
  DUNLIN_ASSIGN(RowState state, store_.read_state(table, key));
  DUNLIN_ASSIGN(const IncomingRow in,
                incoming(change, row, target, row.generation < state.generation));
  const bool deleted_here = !state.exists() && !state.cells.empty() &&
                            store_.logs()[state.cells.front().stamp.log].node == self_;
  // This node's own delete cannot have seen a write that arrives only now, whatever its time. Such
  // a write changes nothing, so `state` is not stored.
  if (deleted_here && state.generation == row.generation + 1 && !moved_from_ &&
      store_.changes().is_news(change.time))
    state.cells.front().seen = kWeakStamp;
  DUNLIN_TRY(list_dropped(change, row, target, state));
  if (table.dropped_seen) return {};
  const bool existed = state.exists();
  std::vector<Value> values(table.columns.size()), before;
  if (existed) {
    DUNLIN_ASSIGN(values, store_.read_values(table, row.key));
    before = values;
  }
  DUNLIN_ASSIGN(const OwnWrites own,
                repeats_.observe(table, key, {author_, change, row, in}, state, values));
  // Snapshots give this node's delete the stamp below. If the node gave way to an earlier delete,
  // each of the two nodes would leave the row to the other's snapshots.
  if (deleted_here && in.generation == state.generation && has_repeats(table) &&
      in.time <= latest_stamp(table, state))
    return {};
  const bool later = in.generation > state.generation;
  const bool marked = std::exchange(state.own, own) != own;
  store_.charge(table, key, state, values, -1);
  std::vector<Loss> losses;
  const bool changed = merge_row(store_.rules(table), in, state, values, losses);
  // An agreed table has no conflicts. Its rows only arrive late, or from several gateways.
  const bool agreed = table.definition.agreed();
  if (!losses.empty() && !agreed) DUNLIN_TRY(list_losses(table, row.key, losses));
  store_.charge(table, key, state, values, 1);
  if (!changed) return marked ? store_.write_state(table, key, state) : Result<void>();
  if (agreed && store_.on_agreed_row && (later || (existed && values != before)))
    store_.on_agreed_row(table, key);
  ++rows_;
  if (const Result<void> filled =
          state.exists() ? store_.fill(table, row.key, state, values) : Result<void>();
      !filled.ok()) {
    if (filled.error().code != Errc::invalid_argument) return filled;
    DUNLIN_TRY(store_.add_conflict({table.name,
                                    key_text(row.key),
                                    "",
                                    Value(filled.error().context),
                                    {},
                                    {change.time, log_},
                                    {}}));
  }
  DUNLIN_TRY(store_.write_state(table, key, state));
  if (existed || state.exists()) DUNLIN_TRY(store_.write_values(table, row.key, values, state));
  DUNLIN_TRY(list_change(change, row, table, existed ? &before : nullptr,
                         state.exists() ? &values : nullptr));
  const bool is_new = !in.from_snapshot || change.time > 0;  // a repeated insert has a time
  return state.exists() && is_new && !agreed ? list_twins(table, row.key, state) : Result<void>();
}

Result<void> ChangeApplier::list_dropped(const Change& change, const Change::Row& row,
                                         const Target& target, RowState& state) {
  const Table& table = *target.table;
  if (change.snapshot_of || row.generation % 2 == 0) return {};
  // A node that applies old logs cannot tell which writes the author of the drop had seen.
  const auto list = [&](UtcMicros seen, const std::string& column, const Value& lost) {
    if (change.time <= seen && !store_.changes().is_news(change.time)) return Result<void>();
    return store_.add_conflict(
        {table.name, key_text(row.key), column, lost, {}, {change.time, log_}, {}});
  };
  if (table.dropped_seen && row.cells.empty()) return list(*table.dropped_seen, "", {});
  for (const Change::Cell& cell : row.cells) {
    const Target::Column& column = target.columns[cell.column];
    // A hidden column only feeds fills, so its value is lost where somebody has written theirs.
    const auto overruled = [&](const Expression& fill) {
      return state.find(table.columns[table.target(fill)].number) != nullptr &&
             std::ranges::count(fill.operands, table.definition.key.size() + *column.place,
                                &Expression::Operand::place) > 0;
    };
    const bool hidden = column.place && *column.place >= table.shown;
    if (column.weak || (!table.dropped_seen && column.place &&
                        !(hidden && std::ranges::any_of(table.fills, overruled))))
      continue;
    const UtcMicros seen = hidden ? change.time : table.dropped_seen.value_or(column.named->seen);
    DUNLIN_TRY(list(seen, column.named->name, cell.added != 0 ? Value(cell.added) : cell.value));
  }
  return {};
}

Result<void> ChangeApplier::list_change(const Change& change, const Change::Row& row,
                                        const Table& table, const std::vector<Value>* before,
                                        const std::vector<Value>* after) {
  if (before == after || (before != nullptr && after != nullptr &&
                          std::ranges::equal(std::span(*before).first(table.shown),
                                             std::span(*after).first(table.shown))))
    return {};
  store_.note(Event::Kind::change, table.name);
  if (store_.changes().is_news(change.time))
    return store_.changes().add(table, row.key, before, after, log_, change.time);
  // Tell the programs that watch this table to read it again. One notice per table is enough,
  // because they see the whole transaction at once.
  return outdated_.insert(table.number).second ? store_.changes().add_reset(table) : Result<void>();
}

Result<void> ChangeApplier::list_losses(const Table& table, const std::vector<Value>& key,
                                        const std::vector<Loss>& losses) {
  for (const Loss& loss : losses) {
    DUNLIN_TRY(store_.add_conflict({table.name, key_text(key), table.sql_columns[loss.column].name,
                                    loss.lost, loss.kept, loss.lost_stamp, loss.kept_stamp}));
  }
  return {};
}

// Records a conflict for each other row with the same UNIQUE value. On every node, the row that had
// the value first wins.
Result<void> ChangeApplier::list_twins(Table& table, const std::vector<Value>& key,
                                       RowState& state) {
  for (std::size_t i = 0; i < table.unique.size(); ++i) {
    DUNLIN_ASSIGN(const auto twins, store_.twins(table, i, key));
    for (const std::vector<Value>& twin : twins) {
      const MergeRules rules = store_.rules(table);
      DUNLIN_ASSIGN(RowState other, store_.read_state(table, encode_key(twin)));
      const Stamp own_claim = claim_of(table, table.unique[i], state, rules);
      const Stamp other_claim = claim_of(table, table.unique[i], other, rules);
      const bool holds =
          own_claim == other_claim ? key < twin : rules.later(other_claim, own_claim);
      const std::vector<Value>& holder = holds ? key : twin;
      const std::vector<Value>& loser = holds ? twin : key;
      DUNLIN_TRY(
          store_.add_conflict({table.name, key_text(loser), unique_text(table.unique[i]),
                               Value(key_text(loser)), Value(key_text(holder)),
                               holds ? other_claim : own_claim, holds ? own_claim : other_claim}));
    }
  }
  return {};
}

}  // namespace dunlin::tables
