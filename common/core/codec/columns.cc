#include "common/core/codec/columns.h"

#include <algorithm>
#include <bit>
#include <map>
#include <string>

#include "common/base/check.h"
#include "common/base/row_parts.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/column_reader.h"
#include "common/core/codec/column_writer.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/int_column.h"
#include "common/core/codec/small_arrays.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

constexpr std::uint64_t kHlcMillisMax = (1ULL << 48) - 1;

// Predicts a log entry's timestamp, in milliseconds, so that we only need to store the difference.
// The prediction is the last time in the entry's first batch of readings with UTC times, or else 0.
std::int64_t hlc_anchor(const Entry& entry) {
  for (const Op& op : entry.ops) {
    const auto* samples = std::get_if<Samples>(&op);
    if (samples == nullptr || samples->boot || samples->rows.empty()) continue;
    const std::int64_t time = samples->rows.times().back();
    return time / 1000 - (time % 1000 < 0 ? 1 : 0);
  }
  return 0;
}

// A batch of readings counts its times from a base time, which usually equals the time of its first
// reading. Returns that expected base time, so that we only need to store the difference.
std::int64_t base_anchor(const Samples& op) {
  return op.rows.empty() ? 0 : op.rows.time(0);
}

// Writes the columns of a payload from entries.
class Encoder {
 public:
  explicit Encoder(std::span<const Entry> entries) : entries_(entries) {}

  EncodedColumns encode() {
    constexpr std::size_t kSmallPayloadBytes = 512;
    out_.bytes.reserve(kSmallPayloadBytes);
    write_structure();
    for (const auto& [shape, ops] : groups_) write_shape(*shape, ops);
    write_clocks();
    return std::move(out_);
  }

 private:
  struct Group {
    const ColumnShape* shape;
    std::vector<const Samples*> ops;
  };

  std::int64_t group_of(const Samples& op) {
    const ColumnShape shape{op.stream, op.boot.has_value(), op.rows.fields()};
    if (last_group_ < groups_.size() && *groups_[last_group_].shape == shape) {
      groups_[last_group_].ops.push_back(&op);
    } else {
      const auto [found, added] = shape_index_.try_emplace(shape, groups_.size());
      if (added) groups_.push_back({&found->first, {}});
      last_group_ = found->second;
      groups_[last_group_].ops.push_back(&op);
    }
    return to_signed(last_group_) + 1;
  }

  void write_structure() {
    std::size_t ops = 0;
    for (const Entry& entry : entries_) ops += entry.ops.size();
    const std::span<std::int64_t> room = scratch_.take(entries_.size() + 2 * ops);
    const std::span<std::int64_t> ops_per_entry = room.first(entries_.size()),
                                  kinds = room.subspan(entries_.size(), ops),
                                  raw_sizes = room.last(ops);
    Bytes raw;
    CborWriter writer(raw);
    std::size_t raw_ops = 0;
    for (std::size_t i = 0, at = 0; i < entries_.size(); ++i) {
      DUNLIN_CHECK(entries_[i].seq == entries_[0].seq + i);
      ops_per_entry[i] = to_signed(entries_[i].ops.size());
      for (const Op& op : entries_[i].ops) {
        if (const auto* samples = std::get_if<Samples>(&op)) {
          kinds[at++] = group_of(*samples);
          continue;
        }
        const std::size_t start = raw.size();
        encode_op(writer, op);
        kinds[at++] = 0;
        raw_sizes[raw_ops++] = to_signed(raw.size() - start);
      }
    }
    append_varint(out_.bytes, groups_.size());
    for (const Group& group : groups_) {
      append_varint(out_.bytes, group.shape->stream);
      out_.bytes.push_back(group.shape->has_boot ? 1 : 0);
      append_varint(out_.bytes, group.shape->fields);
    }
    columns_.ints(ops_per_entry);
    columns_.ints(kinds);
    columns_.ints(raw_sizes.first(raw_ops));
    out_.bytes.insert(out_.bytes.end(), raw.begin(), raw.end());
  }

  // Returns `number` of each of the `items`, in the scratch.
  std::span<const std::int64_t> numbers_of(const auto& items, auto number) {
    const std::span<std::int64_t> numbers = scratch_.take(items.size());
    std::ranges::transform(items, numbers.begin(), number);
    return numbers;
  }

  void write_shape(const ColumnShape& shape, std::span<const Samples* const> ops) {
    std::size_t rows = 0;
    for (const Samples* op : ops) rows += op->rows.size();
    if (shape.has_boot)
      columns_.ints(numbers_of(ops, [](const Samples* op) { return to_signed(*op->boot); }));
    columns_.ints(numbers_of(ops, [](const Samples* op) { return to_signed(op->rows.size()); }));
    const std::span<std::int64_t> times = scratch_.take(rows);
    for (auto to = times.begin(); const Samples* op : ops)
      to = std::ranges::copy(op->rows.times(), to).out;
    columns_.ints(times);
    columns_.ints(numbers_of(
        ops, [](const Samples* op) { return wrapping_sub(op->base, base_anchor(*op)); }));
    for (std::size_t field = 0; field < shape.fields; ++field)
      columns_.field(gather(ops, rows, field));
  }

  FieldCells gather(std::span<const Samples* const> ops, std::size_t rows, std::size_t field) {
    constexpr std::size_t kRowsAhead = 24;
    FieldCollector out(rows, scratch_, dictionary_);
    for (const Samples* op : ops) {
      const Cell* const cells = RowParts::cells(op->rows).data();
      const char* const text = RowParts::text(op->rows).data();
      const std::size_t fields = op->rows.fields(), end = op->rows.size() * fields;
      for (std::size_t at = field; at < end; at += fields) {
        // The cells of a field lie far apart, and waiting for each would double the time.
        __builtin_prefetch(cells + std::min(at + kRowsAhead * fields, end));
        const Cell& cell = cells[at];
        if (cell.kind == Cell::Kind::integer) {
          out.add_integer(cell.integer);
        } else if (cell.kind == Cell::Kind::text) {
          out.add_text({text + cell.text_offset, cell.text_size});
        } else if (cell.kind == Cell::Kind::real) {
          const auto bits = std::bit_cast<std::uint64_t>(cell.real);
          out.add_real(to_signed(is_nan(bits) ? kCanonicalNan : bits));
        } else if (cell.kind >= Cell::Kind::boolean) {  // == would give a slow jump table
          out.add(cell.boolean ? CellTag::yes : CellTag::no);
        } else {
          out.add(CellTag::missing);
        }
      }
    }
    return out.cells();
  }

  void write_clocks() {
    const std::size_t count = entries_.size();
    const std::span<std::int64_t> room = scratch_.take(2 * count);
    const std::span<std::int64_t> absolute = room.first(count), relative = room.last(count);
    for (std::size_t i = 0; i < count; ++i) {
      absolute[i] = to_signed(entries_[i].hlc.millis());
      relative[i] = wrapping_sub(absolute[i], hlc_anchor(entries_[i]));
    }
    const IntPlan absolute_plan = plan_ints(absolute);
    const IntPlan relative_plan = plan_ints(relative);
    const bool is_relative = relative_plan.size() < absolute_plan.size();
    out_.bytes.push_back(
        static_cast<std::uint8_t>(is_relative ? HlcMode::relative : HlcMode::absolute));
    columns_.ints(is_relative ? relative : absolute, is_relative ? relative_plan : absolute_plan);
    columns_.ints(numbers_of(entries_, [](const Entry& entry) { return entry.hlc.counter(); }));
  }

  std::span<const Entry> entries_;
  EncodedColumns out_;
  ColumnWriter columns_{out_};
  std::map<ColumnShape, std::size_t> shape_index_;
  std::vector<Group> groups_;
  std::size_t last_group_ = 0;
  // These hold one column at a time.
  IntScratch scratch_;
  TextDictionary dictionary_;
};

// Appends the texts of one field to the buffer of `rows`. The cells point to where `dictionary`
// would be appended, and their sizes add up to `bytes`. They share the dictionary unless it is
// larger than that, so a batch never takes more memory than the reader's budget has counted.
void copy_texts(std::string_view dictionary, std::size_t bytes, std::size_t field, Rows& rows) {
  std::string& buffer = RowParts::text(rows);
  if (dictionary.size() <= bytes) {
    buffer.append(dictionary);
    return;
  }
  const std::size_t start = buffer.size(), fields = rows.fields();
  buffer.resize(start + bytes);
  char* const text = buffer.data();
  const std::span<Cell> cells = RowParts::cells(rows);
  for (std::size_t at = field, to = start; at < cells.size(); at += fields) {
    Cell& cell = cells[at];
    if (cell.kind != Cell::Kind::text) continue;
    copy_bytes(text + to, dictionary.data() + (cell.text_offset - start), cell.text_size);
    cell.text_offset = to;
    to += cell.text_size;
  }
}

// Builds entries from the columns of a payload.
class Decoder {
 public:
  Decoder(ByteView payload, Seq first, std::size_t entries)
      : in_(payload, entries), entries_(entries) {
    for (std::size_t i = 0; i < entries; ++i) entries_[i].seq = first + i;
  }

  Result<std::vector<Entry>> decode() {
    DUNLIN_TRY(create_operations());
    for (std::size_t shape = 0; shape < samples_.size(); ++shape) DUNLIN_TRY(fill(shape));
    DUNLIN_TRY(set_clocks());
    DUNLIN_TRY(in_.end());
    return std::move(entries_);
  }

 private:
  Result<void> create_operations() {
    DUNLIN_ASSIGN(const auto operations, in_.operations());
    samples_.resize(in_.shapes().size());
    for (auto next = operations.begin(); next != operations.end();) {
      const auto end = std::find_if(next, operations.end(),
                                    [&](const auto& op) { return op.entry != next->entry; });
      std::vector<Op>& ops = entries_[next->entry].ops;
      // Prevent reallocation, because samples_ keeps pointers to the operations.
      ops.reserve(static_cast<std::size_t>(end - next));
      for (; next != end; ++next) {
        if (next->shape != ColumnReader::kRaw) {
          samples_[next->shape].push_back(&std::get<Samples>(ops.emplace_back(Samples{})));
          continue;
        }
        DUNLIN_ASSIGN(Op op, decode_op(next->raw));
        if (std::holds_alternative<Samples>(op))
          return in_.malformed("samples outside of their columns");
        ops.push_back(std::move(op));
      }
    }
    return {};
  }

  Result<void> fill(std::size_t shape) {
    const ColumnShape& columns = in_.shapes()[shape];
    DUNLIN_TRY(in_.samples(shape, common_));
    std::size_t at = 0;
    for (std::size_t i = 0; i < samples_[shape].size(); ++i) {
      Samples& op = *samples_[shape][i];
      op.stream = columns.stream;
      if (columns.has_boot) op.boot = to_unsigned(common_.boots[i]);
      op.rows = Rows(static_cast<std::size_t>(columns.fields));
      const auto rows = static_cast<std::size_t>(common_.counts[i]);
      RowParts::times(op.rows).assign(common_.times.data() + at, common_.times.data() + at + rows);
      RowParts::cells(op.rows).assign(rows * op.rows.fields(), Cell());
      at += rows;
      op.base = wrapping_add(common_.bases[i], base_anchor(op));
    }
    if (common_.times.empty()) return {};
    for (std::size_t field = 0; field < columns.fields; ++field) {
      DUNLIN_TRY(in_.field(common_.times.size(), cells_));
      scatter(samples_[shape], field);
    }
    return {};
  }

  void scatter(const std::vector<Samples*>& operations, std::size_t field) {
    const std::int64_t* integer = cells_.integers.data();
    const std::int64_t* real = cells_.reals.data();
    const std::int64_t* index = cells_.texts.data();
    const std::string_view* const dictionary = cells_.dictionary.data();
    // The texts of the dictionary follow each other in the payload.
    const std::string_view texts =
        cells_.dictionary.empty()
            ? std::string_view()
            : std::string_view(dictionary->data(),
                               cells_.dictionary.back().data() + cells_.dictionary.back().size());
    const CellTag* tag = cells_.only ? &*cells_.only : cells_.tags.data();
    const std::size_t tag_step = cells_.only ? 0 : 1;
    for (Samples* op : operations) {
      Cell* const cells = RowParts::cells(op->rows).data();
      const std::size_t fields = op->rows.fields(), end = op->rows.size() * fields;
      const std::size_t text_start = RowParts::text(op->rows).size();
      std::size_t text_bytes = 0;
      for (std::size_t at = field; at < end; at += fields, tag += tag_step) {
        Cell& cell = cells[at];
        if (*tag == CellTag::integer) {
          cell.kind = Cell::Kind::integer;
          cell.integer = *integer++;
        } else if (*tag == CellTag::text) {
          const std::string_view text = dictionary[*index++];
          cell.kind = Cell::Kind::text;
          cell.text_size = static_cast<std::uint32_t>(text.size());
          cell.text_offset = text_start + static_cast<std::size_t>(text.data() - texts.data());
          text_bytes += text.size();
        } else if (*tag == CellTag::real) {
          cell.kind = Cell::Kind::real;
          cell.real = std::bit_cast<double>(*real++);
        } else if (*tag >= CellTag::no) {
          cell.kind = Cell::Kind::boolean;
          cell.boolean = *tag == CellTag::yes;
        }
      }
      if (!texts.empty()) copy_texts(texts, text_bytes, field, op->rows);
    }
  }

  Result<void> set_clocks() {
    DUNLIN_ASSIGN(const ColumnReader::Clocks clocks, in_.clocks());
    for (std::size_t i = 0; i < entries_.size(); ++i) {
      const std::int64_t anchor = clocks.mode == HlcMode::relative ? hlc_anchor(entries_[i]) : 0;
      const std::uint64_t value = to_unsigned(wrapping_add(clocks.millis[i], anchor));
      if (value > kHlcMillisMax) return in_.malformed("clock beyond 48 bits");
      entries_[i].hlc = Hlc::of(value, static_cast<std::uint16_t>(clocks.counters[i]));
    }
    return {};
  }

  ColumnReader in_;
  std::vector<Entry> entries_;
  std::vector<std::vector<Samples*>> samples_;  // the batches of readings, grouped by layout
  // Scratch buffers, reused for each ColumnShape and field.
  ColumnReader::SamplesColumns common_;
  CellColumn cells_;
};

}  // namespace

EncodedColumns encode_columns(std::span<const Entry> entries) {
  return Encoder(entries).encode();
}

Result<std::vector<Entry>> decode_columns(ByteView payload, Seq first, Seq last) {
  if (last < first || last - first >= kSegmentEntriesMax) {
    return {Errc::malformed, "a segment of " + std::to_string(last - first + 1) + " entries"};
  }
  return Decoder(payload, first, static_cast<std::size_t>(last - first + 1)).decode();
}

}  // namespace dunlin
