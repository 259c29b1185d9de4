#include "common/tables/repeats.h"

#include <algorithm>

#include "common/core/log/limits.h"
#include "common/storage/row_values.h"

namespace dunlin::tables {

namespace {

constexpr std::int64_t kWaitingRowsMax = 1000;  // kept rows that are not due

// Removes the offset of a gateway's stamp.
UtcMicros clock_time(UtcMicros stamp) {
  return stamp % kGatewayStamps;
}

// Returns the time of a delete, which is never before the writes that it had seen. A stamp that no
// clock can have does not count, so that a delete still frees a row from the last possible stamp.
UtcMicros time_of_delete(UtcMicros stamp, UtcMicros seen) {
  return std::max(clock_time(stamp), clock_time(seen) < kGatewayStamps / 2 ? clock_time(seen) : 0);
}

// Returns whether a row repeats an insert. The time of its change is then that of the insert.
bool repeats_insert(const Repeats::Arrival& arrival) {
  return arrival.change.snapshot_of && arrival.change.time > 0 && arrival.row.generation % 2 == 1;
}

// Returns the earliest time that a row names. The delete before its generation was not later.
UtcMicros earliest_time_in(const Repeats::Arrival& arrival) {
  const IncomingRow& in = arrival.in;
  if (!in.from_snapshot) return in.seen > kWeakStamp ? clock_time(in.seen) : arrival.change.time;
  UtcMicros earliest = in.time > kWeakStamp ? clock_time(in.time) : kGatewayStamps - 1;
  for (const IncomingCell& cell : in.cells) {
    if (cell.time > kWeakStamp) earliest = std::min(earliest, clock_time(cell.time));
  }
  return earliest;
}

bool has_migration(const Change& change) {
  return std::ranges::any_of(change.definitions, [](const Change::Defined& each) {
    const auto* const alteration = std::get_if<Alteration>(&each.definition);
    return alteration != nullptr && alteration->kind == Alteration::Kind::migration;
  });
}

std::optional<std::size_t> place_of_column(const Table& table, std::uint32_t number) {
  const auto found = std::ranges::find(table.columns, number, &MergeColumn::number);
  if (found == table.columns.end()) return std::nullopt;
  return static_cast<std::size_t>(found - table.columns.begin());
}

// Adds a row to `part`, unless `room` has too few bytes. The cells of `row` have indexes into
// Table::columns. The first row always gets in, if need be with only some of its cells.
bool add_to_part(Change::Part& part, const Table& table, Change::Row row, std::size_t& room) {
  constexpr std::size_t kNumberBytes = 9;
  std::size_t bytes = encode_key(row.key).size() + 3 * kNumberBytes, fitting = 0;
  for (const Change::Cell& cell : row.cells) {
    bytes += cell.value.bytes.size() + 4 * kNumberBytes;
    if (bytes <= room || fitting == 0) ++fitting;
  }
  if (!part.rows.empty() && (bytes > room || part.rows.size() == kChangeRowsMax)) return false;
  room -= std::min(room, bytes);
  row.cells.resize(fitting);
  for (Change::Cell& cell : row.cells) {
    const DefinitionId id = table.sql_columns[cell.column].id;
    cell.column =
        static_cast<std::uint32_t>(std::ranges::find(part.columns, id) - part.columns.begin());
    if (cell.column == part.columns.size()) part.columns.push_back(id);
  }
  std::ranges::sort(row.cells, {}, &Change::Cell::column);
  part.rows.push_back(std::move(row));
  return true;
}

}  // namespace

// What a node keeps of a row that a delete has removed, or of which a merge has displaced values.
struct Repeats::Kept {
  struct Cell {
    std::uint32_t column = 0;  // MergeColumn::number
    Stamp stamp;
    Value value;  // for a counter: the total of the stamp's log
  };
  std::uint64_t generation = 0;  // the row's; a local write that changes it outdates all of this
  UtcMicros deleted = 0;         // the latest delete; 0 while none has removed the row
  // The latest possible time of a delete that a row's generation implies, but that has not arrived.
  // 0 once it has arrived.
  UtcMicros unseen = 0;
  UtcMicros delete_again = 0;  // a delete that a repeat has undone, although it is the later one
  bool revived = false;        // this generation has a repeated insert
  OwnWrites own;
  std::vector<Cell> cells;  // the first one of a column is the newest state

  bool exists() const { return generation % 2 == 1; }
  bool insert_wins() const { return own.inserted && own.since > deleted; }
  bool is_due() const {
    if (delete_again > 0) return true;
    if (deleted == 0) return false;
    return revived ? !cells.empty() : insert_wins();
  }

  void take_cells(const Table& table, const RowState& state, const std::vector<Value>& values) {
    std::vector<Cell> all;
    for (const CellState& cell : state.cells) {
      const std::optional<std::size_t> place = place_of_column(table, cell.column);
      if (!place) continue;
      const bool counts = table.columns[*place].definition.rule == Rule::counter;
      all.push_back({cell.column, cell.stamp, counts ? Value(cell.total) : values[*place]});
      std::erase_if(cells, [&](const Cell& older) {
        return older.column == cell.column && older.stamp.log == cell.stamp.log;
      });
    }
    cells.insert(cells.begin(), all.begin(), all.end());
    if (state.own.since > 0) own = state.own;
  }

  Bytes encode() const {
    std::vector<Value> items{generation, deleted,   unseen,      delete_again,
                             revived,    own.since, own.inserted};
    for (const Cell& cell : cells)
      items.insert(items.end(), {cell.column, cell.stamp.time, cell.stamp.log, cell.value});
    return encode_key(items);
  }
  static Result<Kept> decode(ByteView bytes, std::size_t logs) {
    constexpr std::size_t kHead = 7, kEach = 4;
    const Error damaged{Errc::corrupt, "a row of dunlin_repeats is damaged"};
    const Result<std::vector<Value>> items = decode_key(bytes);
    if (!items.ok() || items->size() < kHead || (items->size() - kHead) % kEach != 0)
      return damaged;
    const auto at = [&](std::size_t i) { return (*items)[i].number; };
    Kept kept{storage::loaded(at(0)), at(1), at(2), at(3), at(4) != 0, {at(5), at(6) != 0}, {}};
    for (std::size_t i = kHead; i < items->size(); i += kEach) {
      if (storage::loaded(at(i + 2)) >= logs) return damaged;
      const Stamp stamp{at(i + 1), static_cast<std::uint32_t>(at(i + 2))};
      kept.cells.push_back({static_cast<std::uint32_t>(at(i)), stamp, (*items)[i + 3]});
    }
    return kept;
  }
};

// One row to log, and the head of its change. The cells have indexes into Table::columns.
struct Repeats::Repeat {
  LogId log;
  UtcMicros time = 0;
  Change::Row row;
};

bool has_repeats(const Table& table) {
  const RowRule rule = table.definition.rule;
  return rule != RowRule::versions && !table.definition.agreed() && !table.is_register();
}

UtcMicros latest_stamp(const Table& table, const RowState& state) {
  const UtcMicros latest = state.latest();
  if (state.exists() || state.cells.empty() || !has_repeats(table)) return latest;
  return latest - clock_time(latest) + time_of_delete(latest, state.cells.front().seen);
}

void note_own_write(OwnWrites& own, const Change::Row& row, bool inserts, UtcMicros time) {
  const auto begins_total = [](const Change::Cell& cell) {
    return cell.added != 0 && cell.added == cell.value.number;
  };
  if (inserts || (own.since == 0 && std::ranges::any_of(row.cells, begins_total)))
    own = {clock_time(time), inserts};
}

Result<void> Repeats::prepare() {
  // `due` is 0 for a row that waits. Rows of one insert have the same value.
  return store_.db().execute(
      "CREATE TABLE IF NOT EXISTS dunlin_repeats(\"table\" INTEGER, key BLOB, due INTEGER,"
      " kept BLOB, UNIQUE(\"table\", key));"
      "CREATE INDEX IF NOT EXISTS dunlin_repeats_due ON dunlin_repeats(due, \"table\", key)");
}

// ---- watching the merges ----

// A node applies its own changes after a crash, in a rebuild, and for scripts and repeats. What
// comes back from other nodes after a reflash is as old as the conflicts in it, and gets no mark.
OwnWrites Repeats::own_writes(const Table& table, const Arrival& arrival,
                              const RowState& state) const {
  const auto& [author, change, row, in] = arrival;
  OwnWrites own = in.generation > state.generation ? OwnWrites() : state.own;
  if (author.log.node != self_.log.node || in.generation % 2 == 0 ||
      in.generation < state.generation)
    return own;
  if (repeats_insert(arrival) && change.time >= own.since)
    return {change.time, true, own.repeated || in.generation > state.generation};
  if (in.from_snapshot || (!building_ && author.log.epoch != self_.log.epoch)) return own;
  const bool follows_delete =
      in.generation == state.generation + 1 && in.seen == latest_stamp(table, state);
  const bool inserts = (in.seen == 0 || follows_delete) && !has_migration(change);
  note_own_write(own, row, inserts, stamp_of(table.definition, Role::agent, change.time, row));
  return own;
}

// Returns whether an older MAX or MIN may displace a value of this node's insert. A delete between
// the two would remove only the older one.
bool Repeats::displaces_extreme(const Table& table, const IncomingRow& in,
                                const RowState& state) const {
  if (!state.own.inserted || in.generation != state.generation) return false;
  return std::ranges::any_of(in.cells, [&](const IncomingCell& cell) {
    const MergeColumn& column = table.columns[cell.column];
    if (column.definition.rule != Rule::max && column.definition.rule != Rule::min) return false;
    const auto known = std::ranges::find(state.cells, column.number, &CellState::column);
    return known != state.cells.end() && is_own(known->stamp.log) &&
           clock_time(cell.time) < clock_time(known->stamp.time);
  });
}

Result<OwnWrites> Repeats::observe(const Table& table, const Bytes& key, const Arrival& arrival,
                                   const RowState& state, const std::vector<Value>& values) {
  if (!has_repeats(table)) return OwnWrites();
  OwnWrites own = own_writes(table, arrival, state);
  if (building_ || state.generation == 0) return own;
  const IncomingRow& in = arrival.in;
  const bool rises = in.generation > state.generation;
  const bool displaces = displaces_extreme(table, in, state);
  const bool own_repeat = in.from_snapshot && arrival.author.log.node == self_.log.node;
  if (!rises && !displaces && !own_repeat && !repeats_insert(arrival) && in.generation % 2 == 1)
    return own;

  DUNLIN_ASSIGN(const std::optional<Kept> stored, load(table, key));
  Kept kept = stored && stored->generation == state.generation ? *stored : Kept{state.generation};
  if (state.exists() && (rises || displaces)) kept.take_cells(table, state, values);
  follow(table, arrival, state, kept);
  if (own_repeat && in.generation == kept.generation) {
    for (const IncomingCell& logged : in.cells) {
      const MergeColumn& column = table.columns[logged.column];
      std::erase_if(kept.cells, [&](const Kept::Cell& cell) {
        return cell.column == column.number &&
               (column.definition.rule != Rule::counter || cell.stamp.log == logged.log);
      });
    }
  }
  prune(table, kept);
  const Kept certain = certain_of(table, kept);
  if (kept.exists() && own.since == 0 && kept.deleted > 0 && kept.own.since > certain.deleted &&
      (kept.own.inserted || kept.revived))
    own = {kept.own.since, kept.own.inserted};
  if (kept.is_due() || !kept.cells.empty()) {
    DUNLIN_TRY(save(table, key, kept, certain.is_due()));
  } else if (stored) {
    DUNLIN_TRY(erase(table.number, key));
  }
  if (!repeats_insert(arrival) || in.generation < state.generation) return own;
  // The delete has not removed these writes after all.
  const std::string row = key_text(arrival.row.key);
  DUNLIN_TRY(
      store_.db().run("DELETE FROM conflicts WHERE \"table\" = ?1 AND row = ?2 AND lost_time >= ?3"
                      " AND kept IS NULL AND kept_time <= ?3",
                      table.name, row, in.time));
  return own;
}

// Brings the generation and the deletes of `kept` up to date.
void Repeats::follow(const Table& table, const Arrival& arrival, const RowState& state,
                     Kept& kept) const {
  const IncomingRow& in = arrival.in;
  const bool rises = in.generation > state.generation, revives = repeats_insert(arrival);
  const bool deletes = in.generation % 2 == 0, current = in.generation >= state.generation;
  const bool is_ours = revives && kept.deleted > 0 && arrival.change.time == kept.own.since;
  UtcMicros deleted = 0;
  if (deletes) deleted = time_of_delete(in.time, in.seen);
  if (revives && current && !is_ours) deleted = clock_time(in.time);
  if (rises || kept.deleted > 0) kept.deleted = std::max({kept.deleted, deleted, kWeakStamp});
  if (deleted > 0 && in.generation + 1 >= state.generation) kept.unseen = 0;
  if (rises) {
    if (!deletes && !revives && in.generation > state.generation + 1)
      kept.unseen = std::max(kept.unseen, earliest_time_in(arrival));
    if (!state.exists() && !state.cells.empty() && is_own(state.cells.front().stamp.log))
      kept.delete_again = clock_time(latest_stamp(table, state));
    if (!revives || arrival.change.time > kept.delete_again) kept.delete_again = 0;
    kept.generation = in.generation;
    kept.revived = revives;
  } else if (revives && in.generation == state.generation) {
    kept.revived = true;
  } else if (deletes && state.own.repeated && deleted >= state.own.since) {
    kept.delete_again = std::max(kept.delete_again, deleted);
  }
}

// Drops the cells that this node will never repeat. Each node repeats its own totals, so that they
// count once. The author of the insert also takes along what others have written over its values.
void Repeats::prune(const Table& table, Kept& kept) const {
  std::erase_if(kept.cells, [&](const Kept::Cell& cell) {
    const std::optional<std::size_t> place = place_of_column(table, cell.column);
    if (!place) return true;
    const Rule rule = table.columns[*place].definition.rule;
    const bool own = is_own(cell.stamp.log);
    if (kept.deleted == 0) return !own || (rule != Rule::max && rule != Rule::min);
    if (cell.stamp.time == kWeakStamp) return !own || !kept.insert_wins();
    if (clock_time(cell.stamp.time) <= kept.deleted) return true;
    if (rule == Rule::counter) return !own || kept.own.since <= kept.deleted;
    return !own && !kept.insert_wins();
  });
}

// Returns what this node may repeat, however late an unseen delete was.
Repeats::Kept Repeats::certain_of(const Table& table, Kept kept) const {
  kept.deleted = std::max(kept.deleted, kept.unseen);
  prune(table, kept);
  return kept;
}

// ---- writing ----

Repeats::Repeat Repeats::repeat_of(const Table& table, const Kept& kept,
                                   const HasEnded& has_ended) const {
  Repeat repeat{{self_.log.node, self_.log.epoch, table.track()}};
  if (kept.delete_again > 0) {
    repeat.time = kept.delete_again;
    repeat.row = {.generation = kept.generation + 1, .time = kept.delete_again};
    return repeat;
  }
  // A total keeps its log, so that a second repeat adds nothing. Only this node's snapshots keep it
  // there, and these leave a former log alone until it has ended.
  std::optional<std::uint32_t> counted;
  const bool keeps_offset = self_.role != Role::agent;
  UtcMicros newest = 0;
  for (const Kept::Cell& cell : kept.cells) {
    const auto found = place_of_column(table, cell.column);
    if (!found) continue;
    const auto place = static_cast<std::uint32_t>(*found);
    if (table.columns[place].definition.rule == Rule::counter) {
      const LogId& log = store_.logs()[cell.stamp.log];
      if (log.epoch != self_.log.epoch && !has_ended({log.node, log.epoch, kTablesTrack})) continue;
      if (counted.value_or(cell.stamp.log) != cell.stamp.log) continue;
      counted = cell.stamp.log;
      repeat.log = log;
    }
    if (std::ranges::count(repeat.row.cells, place, &Change::Cell::column) > 0) continue;
    const UtcMicros time = clock_time(cell.stamp.time);
    repeat.row.cells.push_back({place, cell.value, keeps_offset ? cell.stamp.time : time});
    newest = std::max(newest, time);
  }
  repeat.time = kept.revived ? 0 : kept.own.since;
  repeat.row.generation = kept.generation | 1;
  // A delete that has seen this row must not count as earlier than the insert.
  repeat.row.time = newest < repeat.time ? repeat.time : kept.deleted;
  return repeat;
}

Result<std::optional<Change>> Repeats::next(const HasEnded& has_ended) {
  constexpr std::size_t kHeadBytes = 128;
  std::optional<Change> change;
  std::size_t room = kEntryOpsBytesMax - kHeadBytes;
  std::vector<std::pair<std::uint32_t, Bytes>> outdated;
  DUNLIN_ASSIGN(storage::Statement select,
                store_.db().cached("SELECT \"table\", key, kept FROM dunlin_repeats WHERE due > 0"
                                   " ORDER BY due, \"table\", key"));
  Bytes last_key;
  DUNLIN_FOR_EACH_ROW(select) {
    const auto number = static_cast<std::uint32_t>(select.integer(0));
    const Bytes key(select.blob(1).begin(), select.blob(1).end());
    DUNLIN_ASSIGN(Kept kept, Kept::decode(select.blob(2), store_.logs().size()));
    DUNLIN_ASSIGN(std::vector<Value> parts, decode_key(key));
    const Table* const table = store_.schema().find_number(number);
    RowState state;
    if (table != nullptr) {
      DUNLIN_ASSIGN(state, store_.read_state(*table, key));
      kept = certain_of(*table, std::move(kept));
    }
    if (table == nullptr || state.generation != kept.generation || kept.generation == kSeqMax ||
        !kept.is_due() || !may_write(table->definition, self_, self_.log.node, parts).ok()) {
      outdated.emplace_back(number, key);
      continue;
    }
    Repeat repeat = repeat_of(*table, kept, has_ended);
    if (repeat.time == 0 && repeat.row.cells.empty()) continue;  // its totals must wait
    if (!change) change = {repeat.time, repeat.log, {}, {{.table = table->id}}};
    repeat.row.key = std::move(parts);
    if (change->time != repeat.time || change->snapshot_of != repeat.log ||
        change->parts[0].table != table->id || key <= std::exchange(last_key, key) ||
        !add_to_part(change->parts[0], *table, std::move(repeat.row), room))
      break;
  }
  select.reset();
  for (const auto& [table, key] : outdated) DUNLIN_TRY(erase(table, key));
  may_be_due_ = change.has_value();
  return change;
}

// ---- the table ----

Result<std::optional<Repeats::Kept>> Repeats::load(const Table& table, const Bytes& key) {
  DUNLIN_ASSIGN(
      storage::Statement select,
      store_.db().cached("SELECT kept FROM dunlin_repeats WHERE \"table\" = ?1 AND key = ?2"));
  DUNLIN_ASSIGN(const bool found, select.with(table.number, key).step());
  if (!found) return std::optional<Kept>();
  DUNLIN_ASSIGN(Kept kept, Kept::decode(select.blob(0), store_.logs().size()));
  return std::optional(std::move(kept));
}

Result<void> Repeats::save(const Table& table, const Bytes& key, const Kept& kept, bool is_due) {
  storage::Sandbox& db = store_.db();
  const UtcMicros due = is_due ? std::max<UtcMicros>(kept.own.since, 1) : 0;
  may_be_due_ = may_be_due_ || due > 0;
  DUNLIN_ASSIGN(storage::Statement replace,
                db.cached("REPLACE INTO dunlin_repeats VALUES(?1, ?2, ?3, ?4)"));
  DUNLIN_TRY(replace.run(table.number, key, due, kept.encode()));
  const std::int64_t newest = sqlite3_last_insert_rowid(db.raw());
  if (newest % 100 != 0) return {};
  return db.run("DELETE FROM dunlin_repeats WHERE due = 0 AND rowid <= ?1",
                newest - kWaitingRowsMax);
}

Result<void> Repeats::erase(std::uint32_t table, const Bytes& key) {
  DUNLIN_ASSIGN(storage::Statement remove,
                store_.db().cached("DELETE FROM dunlin_repeats WHERE \"table\" = ?1 AND key = ?2"));
  return remove.run(table, key);
}

}  // namespace dunlin::tables
