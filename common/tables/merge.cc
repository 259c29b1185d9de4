#include "common/tables/merge.h"

#include <algorithm>

#include "common/core/codec/varint.h"
#include "common/tables/change.h"

namespace dunlin::tables {

namespace {

// These high bits in a log id mark it as artificial. Counters use such ids to avoid counting an
// increment twice when changes are copied to a new log (see MovedTotals).
constexpr std::uint64_t kMovedAfter = 2ULL << 62, kMovedBefore = 3ULL << 62;

// RowState::own is stored as a last cell with this column and no log, which 0.5.0 ignores.
constexpr std::uint32_t kOwnColumn = (1U << 26) - 1;

// Returns whether an incoming value wins over the stored one.
bool replaces(const MergeRules& rules, Rule rule, const Stamp& stamp, const Value& value,
              const CellState& known, const Value& present) {
  if (rule == Rule::counter) {
    if (stamp.time == known.stamp.time) return value.number > known.total;
    const bool first_counts = rules.logs[stamp.log].track.value >= kMovedBefore;
    return first_counts ? stamp.time < known.stamp.time : stamp.time > known.stamp.time;
  }
  if ((rule == Rule::max || rule == Rule::min) && value != present) {
    // Under MIN and MAX, any other value wins over NULL.
    if (value.is_null() || present.is_null()) return present.is_null();
    return rule == Rule::max ? value > present : value < present;
  }
  return stamp == known.stamp ? value > present : rules.later(stamp, known.stamp);
}

class RowMerge {
 public:
  RowMerge(const MergeRules& rules, const IncomingRow& in, RowState& state,
           std::vector<Value>& values, std::vector<Loss>& losses)
      : rules_(rules), in_(in), state_(state), values_(values), losses_(losses) {}

  bool run() {
    if (in_.generation < state_.generation) {
      list_late_cells();
      return false;
    }
    bool changed = in_.generation > state_.generation;
    if (changed) begin_generation();
    if (in_.time > 0) changed = merge_row_stamp() || changed;
    for (const IncomingCell& cell : in_.cells) changed = merge_cell(cell) || changed;
    return changed;
  }

 private:
  // Records a conflict for each incoming write that lost to a later generation of the row.
  void list_late_cells() {
    if (in_.from_snapshot || in_.generation % 2 == 0) return;
    const CellState* row = state_.cells.empty() ? nullptr : &state_.cells.front();
    if (row == nullptr || row->stamp.log == in_.log) return;
    for (const IncomingCell& cell : in_.cells) {
      if (cell.time <= row->seen) continue;
      const Value kept = state_.exists() ? values_[cell.column] : Value();
      if (is_counter(cell.column) || kept != *cell.value)
        losses_.push_back({cell.column, *cell.value, kept, {cell.time, in_.log}, row->stamp});
    }
  }

  bool is_counter(std::size_t column) const {
    return rules_.columns[column].definition.rule == Rule::counter;
  }

  void begin_generation() {
    if (!in_.from_snapshot && state_.exists()) {
      for (std::size_t i = 0; i < rules_.columns.size(); ++i) {
        const auto cell = std::ranges::find_if(state_.cells, [&](const CellState& each) {
          return each.column == rules_.columns[i].number && each.stamp.time > in_.seen &&
                 each.stamp.log != in_.log;
        });
        if (cell == state_.cells.end()) continue;
        const UtcMicros time = in_.time > 0 ? in_.time : in_.cells.front().time;
        const auto coming = std::ranges::find(in_.cells, i, &IncomingCell::column);
        const Value kept = coming != in_.cells.end() ? *coming->value : Value();
        // A counter's totals do not tell which part of them the other author had seen.
        const Value lost =
            is_counter(i) ? Value("additions that led to " + to_text(values_[i])) : values_[i];
        if (kept != lost) losses_.push_back({i, lost, kept, cell->stamp, {time, in_.log}});
      }
    }
    state_.generation = in_.generation;
    state_.cells.clear();
    for (std::size_t i = 0; i < rules_.columns.size(); ++i) {
      values_[i] = rules_.columns[i].definition.fallback;
    }
  }

  bool merge_row_stamp() {
    const Stamp stamp{in_.time, in_.log};
    CellState* known = state_.find(0);
    if (known != nullptr && !rules_.later(stamp, known->stamp)) return false;
    state_.cell(0) = {0, stamp, seen(in_.time), 0};
    return true;
  }

  bool merge_cell(const IncomingCell& in) {
    const MergeColumn& column = rules_.columns[in.column];
    const Rule rule = column.definition.rule;
    const std::uint32_t* log = rule == Rule::counter ? &in.log : nullptr;
    const Stamp stamp{in.time, in.log};
    Value& present = values_[in.column];
    if (const CellState* known = state_.find(column.number, log)) {
      const bool wins = replaces(rules_, rule, stamp, *in.value, *known, present);
      if (rule == Rule::latest) list_loss(in, *known, present, wins);
      if (!wins) return false;
    }
    CellState& cell = state_.cell(column.number, log);
    cell.stamp = stamp;
    cell.seen = seen(in.time);
    if (rule == Rule::counter) {
      cell.total = in.value->number;
      present = Value(state_.sum(column.number));
    } else {
      present = *in.value;
    }
    return true;
  }

  // Records a conflict if the author of the winning value had not seen the losing one.
  void list_loss(const IncomingCell& in, const CellState& known, const Value& present, bool wins) {
    if (in_.from_snapshot || known.stamp.log == in_.log || *in.value == present) return;
    const Stamp stamp{in.time, in_.log};
    if (wins && known.stamp.time > in_.seen) {
      losses_.push_back({in.column, present, *in.value, known.stamp, stamp});
    } else if (!wins && in.time > known.seen) {
      losses_.push_back({in.column, *in.value, present, stamp, known.stamp});
    }
  }

  UtcMicros seen(UtcMicros time) const { return in_.from_snapshot ? time : in_.seen; }

  const MergeRules& rules_;
  const IncomingRow& in_;
  RowState& state_;
  std::vector<Value>& values_;
  std::vector<Loss>& losses_;
};

}  // namespace

MovedTotals moved_totals(const LogId& log, Epoch from) {
  const std::uint64_t bits = from.value & ~kMovedBefore;
  return {{log.node, log.epoch, Track{kMovedAfter | bits}},
          {log.node, log.epoch, Track{kMovedBefore | bits}}};
}

UtcMicros RowState::latest() const {
  UtcMicros time = 0, offset = 0;
  for (const CellState& cell : cells) {
    time = std::max(time, cell.stamp.time % kGatewayStamps);
    if (cell.stamp.time >= kGatewayStamps) offset = kGatewayStamps;
  }
  return offset + time;
}

CellState* RowState::find(std::uint32_t column, const std::uint32_t* log) {
  for (CellState& cell : cells) {
    if (cell.column == column && (log == nullptr || cell.stamp.log == *log)) return &cell;
  }
  return nullptr;
}

CellState& RowState::cell(std::uint32_t column, const std::uint32_t* log) {
  if (CellState* known = find(column, log)) return *known;
  const std::uint32_t number = log == nullptr ? 0 : *log;
  const auto place = std::find_if(cells.begin(), cells.end(), [&](const CellState& cell) {
    return cell.column > column || (cell.column == column && cell.stamp.log > number);
  });
  return *cells.insert(place, CellState{column, {0, number}, 0, 0});
}

std::int64_t RowState::sum(std::uint32_t column) const {
  std::uint64_t sum = 0;
  for (const CellState& cell : cells) {
    if (cell.column == column) sum += static_cast<std::uint64_t>(cell.total);
  }
  return static_cast<std::int64_t>(sum);
}

bool MergeRules::later(const Stamp& a, const Stamp& b) const {
  return a.time != b.time ? a.time > b.time : logs[a.log] > logs[b.log];
}

bool merge_row(const MergeRules& rules, const IncomingRow& in, RowState& state,
               std::vector<Value>& values, std::vector<Loss>& losses) {
  return RowMerge(rules, in, state, values, losses).run();
}

// Serialises the row's generation, followed by these fields for each cell:
// - a header: column << 2 | has_total << 1 | same_stamp
// - the stamp, omitted if it equals the previous cell's
// - the counter total, omitted if it is 0
Bytes encode_row_state(const RowState& state) {
  Bytes out;
  out.reserve(24 + 2 * state.cells.size());
  append_varint(out, state.generation);
  const CellState* before = nullptr;
  const auto append = [&](const CellState& cell) {
    const bool same = before != nullptr && before->stamp == cell.stamp && before->seen == cell.seen;
    append_varint(out,
                  std::uint64_t{cell.column} << 2 | (cell.total != 0 ? 2U : 0U) | (same ? 1U : 0U));
    if (!same) {
      append_varint(out, static_cast<std::uint64_t>(cell.stamp.time));
      append_varint(out, zigzag(cell.stamp.time - cell.seen));
      append_varint(out, cell.stamp.log);
    }
    if (cell.total != 0) append_varint(out, zigzag(cell.total));
    before = &cell;
  };
  for (const CellState& cell : state.cells) append(cell);
  if (const OwnWrites& own = state.own; own.since > 0)
    append({kOwnColumn, {own.since, 0}, own.since, own.repeated ? 2 : own.inserted ? 0 : 1});
  return out;
}

Result<RowState> decode_row_state(ByteView bytes) {
  PayloadReader r(bytes);
  RowState state;
  DUNLIN_ASSIGN(state.generation, r.varint());
  while (!r.at_end()) {
    CellState cell;
    DUNLIN_ASSIGN(const std::uint64_t head, r.varint());
    if ((head & 1) != 0) {
      if (state.cells.empty()) return r.error(Errc::corrupt, "no stamp before");
      cell = state.cells.back();
      cell.total = 0;
    } else {
      DUNLIN_ASSIGN(const std::uint64_t time, r.varint());
      DUNLIN_ASSIGN(const std::uint64_t before, r.varint());
      DUNLIN_ASSIGN(const std::uint64_t log, r.varint());
      cell.stamp = {static_cast<UtcMicros>(time), static_cast<std::uint32_t>(log)};
      cell.seen = cell.stamp.time - unzigzag(before);
    }
    cell.column = static_cast<std::uint32_t>(head >> 2);
    if ((head & 2) != 0) {
      DUNLIN_ASSIGN(const std::uint64_t total, r.varint());
      cell.total = unzigzag(total);
    }
    if (cell.column == kOwnColumn) {
      state.own = {cell.stamp.time, cell.total != 1, cell.total == 2};
    } else {
      state.cells.push_back(cell);
    }
  }
  return state;
}

}  // namespace dunlin::tables
