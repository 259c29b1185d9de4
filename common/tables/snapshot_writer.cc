#include "common/tables/snapshot_writer.h"

#include <algorithm>
#include <set>

#include "common/core/log/limits.h"
#include "common/storage/row_values.h"
#include "common/tables/repeats.h"

namespace dunlin::tables {

// Packs schema definitions and cells into log operations, and queues each operation once it is
// full.
class SnapshotWriter::Builder {
 public:
  Builder(const LogId& log, std::deque<TableOp>& ready) : ready_(ready) {
    change_.snapshot_of = log;
  }

  void add(Definition definition, UtcMicros time) {
    Bytes size;
    CborWriter writer(size);
    encode_definition(writer, definition);
    if (!fits_in(size.size() + kNumberBytes)) finish();
    bytes_ += size.size() + kNumberBytes;
    change_.definitions.push_back({std::move(definition), time});
  }

  // Begins a row of the snapshot. `time` is the timestamp of the row itself, as opposed to those of
  // its values. Pass 0 if that timestamp was written in a different log.
  void add_row(const Table& table, std::vector<Value> key, std::size_t key_size,
               std::uint64_t generation, UtcMicros time) {
    // Start a new operation for each table. Write permissions differ by table, and a receiver
    // refuses a whole operation if any part of it is forbidden.
    if (change_.parts.empty() || change_.parts.back().table != table.id) finish();
    table_ = &table;
    row_ = {.generation = generation, .key = std::move(key), .time = time};
    row_bytes_ = key_size + 3 * kNumberBytes;
    open_ = false;
    if (time > 0) open_row(0);
  }

  void add_cell(std::size_t column, Value value, UtcMicros time) {
    open_row(value.bytes.size() + 4 * kNumberBytes);
    Change::Part& part = change_.parts.back();
    const DefinitionId id = table_->sql_columns[column].id;
    const auto place = std::find(part.columns.begin(), part.columns.end(), id);
    const auto index = static_cast<std::uint32_t>(place - part.columns.begin());
    if (place == part.columns.end()) part.columns.push_back(id);
    std::vector<Change::Cell>& cells = part.rows.back().cells;
    const auto after = std::find_if(cells.begin(), cells.end(),
                                    [&](const Change::Cell& cell) { return cell.column > index; });
    cells.insert(after, {index, std::move(value), time});
  }

  // Starts a new operation unless the present one has room for a whole row with these values.
  void make_room(std::size_t key_size, const std::vector<Value>& values) {
    std::size_t bytes = key_size + 5 * kNumberBytes;
    for (const Value& value : values) bytes += value.bytes.size() + 4 * kNumberBytes;
    if (!fits_in(bytes)) finish();
  }

  void finish() {
    if (bytes_ == 0) return;
    bytes_ = rows_ = 0;
    open_ = false;
    ready_.push_back(encode_change(change_));
    change_.definitions.clear();
    change_.parts.clear();
  }

 private:
  static constexpr std::size_t kNumberBytes = 9;  // largest encoded size of a number
  // Bytes reserved for an operation's header. They include room for the extra fields that the
  // operation gets if it is later copied to a new log.
  static constexpr std::size_t kHeadBytes = 96;

  bool fits_in(std::size_t bytes) const { return bytes_ + bytes <= kEntryOpsBytesMax - kHeadBytes; }

  // Reserves `bytes` for the current row in the operation being built. If that operation is full,
  // starts a new one and continues the row there.
  void open_row(std::size_t bytes) {
    const bool full = !open_ && rows_ >= kChangeRowsMax;
    if (full || !fits_in(bytes + (open_ ? 0 : row_bytes_))) finish();
    bytes_ += bytes;
    if (open_) return;
    bytes_ += row_bytes_;
    if (change_.parts.empty()) {
      bytes_ += 2 * kNumberBytes;
      change_.parts.push_back({.table = table_->id});
    }
    change_.parts.back().rows.push_back(row_);
    ++rows_;
    open_ = true;
  }

  std::deque<TableOp>& ready_;
  Change change_;
  const Table* table_ = nullptr;
  Change::Row row_;
  std::size_t row_bytes_ = 0, bytes_ = 0, rows_ = 0;
  bool open_ = false;  // the current row was already added to the change that is being built
};

SnapshotWriter::SnapshotWriter(Store& store, const Author& self, std::set<LogId> logs)
    : store_(store), may_define_(self.may_define), logs_(std::move(logs)) {}
SnapshotWriter::~SnapshotWriter() = default;

SnapshotWriter::Builder& SnapshotWriter::builder_of(const LogId& log) {
  std::unique_ptr<Builder>& builder = builders_[log];
  if (!builder) builder = std::make_unique<Builder>(log, ready_);
  return *builder;
}

Result<std::optional<TableOp>> SnapshotWriter::step() {
  if (!std::exchange(begun_, true) && may_define_) {
    for (const LogId& log : logs_) DUNLIN_TRY(add_definitions(log));
  }
  if (!read_all_) DUNLIN_TRY(read_rows());
  if (ready_.empty()) return std::optional<TableOp>();
  std::optional<TableOp> op = std::move(ready_.front());
  ready_.pop_front();
  return op;
}

// Adds the definitions that a log has made. They stay with that log, so that a revocation can take
// them back.
Result<void> SnapshotWriter::add_definitions(const LogId& id) {
  DUNLIN_ASSIGN(const std::uint32_t log, store_.number_of(id));
  DUNLIN_ASSIGN(storage::Statement select,
                store_.db().prepare("SELECT d.definition, time FROM dunlin_definitions d"
                                    " JOIN dunlin_authors a ON a.definition = id"
                                    " WHERE log = ?1 AND time > 0 ORDER BY number",
                                    log));
  DUNLIN_FOR_EACH_ROW(select) {
    CborReader reader(select.blob(0));
    Result<Definition> definition = decode_definition(reader);
    if (!definition.ok()) return storage::as_corrupt(definition.error());
    builder_of(id).add(*std::move(definition), select.integer(1));
  }
  builder_of(id).finish();
  return {};
}

Result<void> SnapshotWriter::read_rows() {
  constexpr int kRowsEachStep = 2000;
  const Bytes after = key_;
  DUNLIN_ASSIGN(storage::Statement rows,
                store_.db().prepare("SELECT \"table\", key, state FROM dunlin_rows"
                                    " WHERE (\"table\", key) > (?1, ?2) ORDER BY \"table\", key",
                                    table_, after));
  for (int n = 0; n < kRowsEachStep && ready_.empty(); ++n) {
    DUNLIN_ASSIGN(const bool more, rows.step());
    if (!more) {
      for (const auto& each : builders_) each.second->finish();
      read_all_ = true;
      break;
    }
    table_ = static_cast<std::uint32_t>(rows.integer(0));
    key_.assign(rows.blob(1).begin(), rows.blob(1).end());
    Result<RowState> state = decode_row_state(rows.blob(2));
    if (!state.ok()) return storage::as_corrupt(state.error());
    std::set<std::uint32_t> own;
    for (const CellState& cell : state->cells) {
      if (cell.stamp.log >= store_.logs().size()) return {Errc::corrupt, "a log is missing"};
      const LogId& log = store_.logs()[cell.stamp.log];
      const Track track = log.track == kManagementTrack ? log.track : kTablesTrack;
      if (logs_.contains({log.node, log.epoch, track})) own.insert(cell.stamp.log);
    }
    for (const std::uint32_t log : own) DUNLIN_TRY(add_row(*state, log));
  }
  return {};
}

// Adds to the snapshot those values of the current row that were written in `log`.
Result<void> SnapshotWriter::add_row(RowState& state, std::uint32_t log) {
  Table* const table = store_.schema().find_number(table_);
  if (table == nullptr) return {Errc::corrupt, "a row without its table"};
  DUNLIN_ASSIGN(const std::vector<Value> key, decode_key(key_));
  DUNLIN_ASSIGN(const std::vector<Value> values, store_.read_values(*table, key));
  Builder& out = builder_of(store_.logs()[log]);
  // A reader must never see a part of an agreed row.
  if (table->definition.agreed()) out.make_room(key_.size(), values);
  const CellState* const row = state.find(0, &log);
  UtcMicros time = 0;
  if (row != nullptr) time = state.exists() ? row->stamp.time : latest_stamp(*table, state);
  out.add_row(*table, key, key_.size(), state.generation, time);
  for (std::size_t i = 0; i < table->columns.size(); ++i) {
    const MergeColumn& column = table->columns[i];
    const bool counter = column.definition.rule == Rule::counter;
    if (const CellState* const cell = state.find(column.number, &log))
      out.add_cell(i, counter ? Value(cell->total) : values[i], cell->stamp.time);
  }
  return {};
}

}  // namespace dunlin::tables
