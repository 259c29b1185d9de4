#include "common/core/codec/columns.h"

#include <algorithm>
#include <array>
#include <bit>
#include <functional>
#include <map>
#include <string>

#include "common/base/check.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/column_reader.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/int_column.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

constexpr std::uint64_t kHlcMillisMax = (1ULL << 48) - 1;
// Columns below this size share a zstd block, because each block has about 25 bytes of overhead.
constexpr std::size_t kBlockBytesMin = 1024;

// Returns the size of `bytes` after Huffman coding, excluding the code table.
std::size_t huffman_size(ByteView bytes) {
  // With four tables, a run of equal bytes need not wait for one counter.
  std::array<std::array<std::uint32_t, 256>, 4> counts{};
  for (std::size_t i = 0; i < bytes.size(); ++i) ++counts[i % 4][bytes[i]];
  std::array<std::uint32_t, 256> leaves, joined;
  std::size_t size = 0;
  for (std::size_t byte = 0; byte < 256; ++byte) {
    leaves[size] = counts[0][byte] + counts[1][byte] + counts[2][byte] + counts[3][byte];
    size += leaves[size] > 0 ? 1U : 0U;
  }
  std::sort(leaves.begin(), leaves.begin() + static_cast<std::ptrdiff_t>(size));
  // Joining two nodes of the Huffman tree adds one bit to the code of every byte below them. The
  // joined nodes come in ascending order, so the lightest node is at the front of either array.
  std::size_t bits = 0, leaf = 0, begin = 0;
  for (std::size_t end = 0; end + 1 < size; ++end) {
    const auto lightest = [&] {
      return begin == end || (leaf < size && leaves[leaf] <= joined[begin]) ? leaves[leaf++]
                                                                            : joined[begin++];
    };
    const std::uint32_t first = lightest();
    bits += joined[end] = first + lightest();
  }
  return bits / 8;
}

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

// Dictionary encoding of a column of doubles: the distinct values in order of appearance, and one
// index per cell. `distinct` stays empty if more than half of the values are distinct.
struct RealIndex {
  std::vector<std::int64_t> distinct;
  std::vector<std::int64_t> indices;

  explicit RealIndex(std::span<const std::int64_t> bits) {
    const std::size_t slots = std::bit_ceil(bits.size() * 2);
    const int shift = 64 - std::countr_zero(slots);
    // This hash table finds a value in `distinct` by linear probing. A slot holds the value's index
    // plus 1, so that 0 can mean "empty".
    std::vector<std::uint32_t> table(slots);
    indices.reserve(bits.size());
    for (const std::int64_t value : bits) {
      auto slot = static_cast<std::size_t>(to_unsigned(value) * 0x9e3779b97f4a7c15ULL >> shift);
      while (table[slot] != 0 && distinct[table[slot] - 1] != value) slot = (slot + 1) % slots;
      if (table[slot] == 0) {
        distinct.push_back(value);
        table[slot] = static_cast<std::uint32_t>(distinct.size());
        if (distinct.size() * 2 > bits.size()) {
          distinct.clear();
          return;
        }
      }
      indices.push_back(table[slot] - 1);
    }
  }

  // Sorts the distinct values, so that similar readings get similar indices.
  void sort() {
    std::vector<std::size_t> order(distinct.size());
    for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
    std::sort(order.begin(), order.end(),
              [this](std::size_t a, std::size_t b) { return distinct[a] < distinct[b]; });
    std::vector<std::int64_t> sorted(order.size());
    std::vector<std::int64_t> rank(order.size());
    for (std::size_t i = 0; i < order.size(); ++i) {
      sorted[i] = distinct[order[i]];
      rank[order[i]] = to_signed(i);
    }
    distinct = std::move(sorted);
    for (std::int64_t& index : indices) index = rank[static_cast<std::size_t>(index)];
  }
};

class Encoder {
 public:
  explicit Encoder(std::span<const Entry> entries) : entries_(entries) {}

  EncodedColumns encode() {
    write_structure();
    for (const auto& [shape, ops] : groups_) write_shape(*shape, ops);
    write_clocks();
    return {std::move(out_), std::move(blocks_)};
  }

  EncodedColumns encode(const CellColumn& cells, std::size_t rows) {
    tags_.resize(rows);
    for (std::size_t row = 0; row < rows; ++row)
      tags_[row] = static_cast<std::int64_t>(cells.tag(row));
    reals_ = cells.reals;
    texts_.reserve(cells.texts.size());
    for (const std::int64_t index : cells.texts)
      texts_.push_back(cells.dictionary[static_cast<std::size_t>(index)]);
    write_ints(tags_);
    write_ints(cells.integers);
    write_reals();
    write_texts();
    return {std::move(out_), std::move(blocks_)};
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

  void write_ints(const IntColumn& values) { write_ints(values, plan_ints(values)); }

  // Writes an integer column in the planned encoding. For a large bit-packed column, also tries
  // varints, because they may be smaller after zstd's Huffman coding.
  void write_ints(const IntColumn& values, IntPlan plan) {
    const std::size_t start = out_.size();
    std::size_t begin = append_ints(values, plan, out_);
    const std::size_t planned = out_.size() - begin;
    if (planned < kBlockBytesMin) return;
    std::size_t coded = huffman_size(ByteView(out_).subspan(begin));
    if (plan.mode >= IntMode::packed) {
      plan.mode = plan.mode == IntMode::packed_delta2 ? IntMode::delta2 : IntMode::delta;
      varints_.clear();
      const std::size_t head = append_ints(values, plan, varints_);
      const std::size_t size = huffman_size(ByteView(varints_).subspan(head));
      if (size < coded) {
        coded = size;
        begin = start + head;
        out_.resize(start);
        out_.insert(out_.end(), varints_.begin(), varints_.end());
      }
    }
    if (coded < planned) blocks_.push_back({begin, out_.size()});
  }

  void write_structure() {
    IntColumn ops_per_entry, kinds, raw_sizes;
    Bytes raw;
    CborWriter writer(raw);
    ops_per_entry.reserve(entries_.size());
    kinds.reserve(entries_.size());
    for (std::size_t i = 0; i < entries_.size(); ++i) {
      DUNLIN_CHECK(entries_[i].seq == entries_[0].seq + i);
      ops_per_entry.push_back(to_signed(entries_[i].ops.size()));
      for (const Op& op : entries_[i].ops) {
        if (const auto* samples = std::get_if<Samples>(&op)) {
          kinds.push_back(group_of(*samples));
          continue;
        }
        const std::size_t start = raw.size();
        encode_op(writer, op);
        kinds.push_back(0);
        raw_sizes.push_back(to_signed(raw.size() - start));
      }
    }
    append_varint(out_, groups_.size());
    for (const Group& group : groups_) {
      append_varint(out_, group.shape->stream);
      out_.push_back(group.shape->has_boot ? 1 : 0);
      append_varint(out_, group.shape->fields);
    }
    write_ints(ops_per_entry);
    write_ints(kinds);
    write_ints(raw_sizes);
    out_.insert(out_.end(), raw.begin(), raw.end());
  }

  void write_shape(const ColumnShape& shape, const std::vector<const Samples*>& ops) {
    IntColumn boots, counts, times, bases;
    for (const Samples* op : ops) {
      if (op->boot) boots.push_back(to_signed(*op->boot));
      counts.push_back(to_signed(op->rows.size()));
      bases.push_back(wrapping_sub(op->base, base_anchor(*op)));
      times.insert(times.end(), op->rows.times().begin(), op->rows.times().end());
    }
    write_ints(boots);
    write_ints(counts);
    write_ints(times);
    write_ints(bases);
    for (std::size_t field = 0; field < shape.fields; ++field) {
      gather(ops, field);
      write_ints(tags_);
      write_ints(integers_);
      write_reals();
      write_texts();
    }
  }

  void gather(const std::vector<const Samples*>& ops, std::size_t field) {
    tags_.clear();
    integers_.clear();
    reals_.clear();
    texts_.clear();
    const auto tag = [this](CellTag value) { tags_.push_back(static_cast<std::int64_t>(value)); };
    for (const Samples* op : ops) {
      for (std::size_t row = 0; row < op->rows.size(); ++row) {
        const Cell& cell = op->rows.cell(row, field);
        switch (cell.kind) {
          case Cell::Kind::missing:
            tag(CellTag::missing);
            break;
          case Cell::Kind::integer:
            tag(CellTag::integer);
            integers_.push_back(cell.integer);
            break;
          case Cell::Kind::real: {
            const auto bits = std::bit_cast<std::uint64_t>(cell.real);
            tag(CellTag::real);
            reals_.push_back(to_signed(is_nan(bits) ? kCanonicalNan : bits));
            break;
          }
          case Cell::Kind::boolean:
            tag(cell.boolean ? CellTag::yes : CellTag::no);
            break;
          case Cell::Kind::text:
            tag(CellTag::text);
            texts_.push_back(op->rows.text(cell));
            break;
        }
      }
    }
  }

  void write_reals() {
    if (reals_.empty()) return;
    const std::size_t start = out_.size();
    write_xored();
    RealIndex index(reals_);
    if (index.distinct.empty()) return;
    index.sort();
    const IntPlan values = plan_ints(index.distinct);
    const IntPlan indices = plan_ints(index.indices);
    const std::size_t size =
        1 + varint_size(index.distinct.size()) + values.size() + indices.size();
    if (size >= out_.size() - start) return;
    out_.resize(start);
    out_.push_back(static_cast<std::uint8_t>(RealMode::dictionary));
    append_varint(out_, index.distinct.size());
    write_ints(index.distinct, values);
    write_ints(index.indices, indices);
  }

  void write_xored() {
    const std::size_t start = out_.size();
    out_.resize(start + 1 + reals_.size() * 9);
    std::uint8_t* to = out_.data() + start;
    *to++ = static_cast<std::uint8_t>(RealMode::xored);
    std::uint64_t previous = 0;
    for (const std::int64_t value : reals_) {
      const std::uint64_t bits = to_unsigned(value) ^ previous;
      previous = to_unsigned(value);
      const unsigned zeros = static_cast<unsigned>(std::countl_zero(bits)) / 8;
      const unsigned tail = bits == 0 ? 0 : static_cast<unsigned>(std::countr_zero(bits)) / 8;
      const unsigned significant = 8 - zeros - tail;
      *to++ = static_cast<std::uint8_t>(zeros << 4 | significant);
      for (unsigned k = 0; k < significant; ++k) {
        *to++ = static_cast<std::uint8_t>(bits >> (56 - 8 * (zeros + k)));
      }
    }
    out_.resize(static_cast<std::size_t>(to - out_.data()));
  }

  void write_texts() {
    if (texts_.empty()) return;
    // This hash table finds a text in `entries` by linear probing, as that of RealIndex does.
    std::vector<std::uint32_t> table(std::bit_ceil(texts_.size() * 2));
    const std::size_t mask = table.size() - 1;
    std::vector<std::string_view> entries;
    IntColumn sizes, indices;
    indices.reserve(texts_.size());
    for (const std::string_view text : texts_) {
      std::size_t slot = std::hash<std::string_view>()(text) & mask;
      while (table[slot] != 0 && entries[table[slot] - 1] != text) slot = (slot + 1) & mask;
      if (table[slot] == 0) {
        entries.push_back(text);
        sizes.push_back(to_signed(text.size()));
        table[slot] = static_cast<std::uint32_t>(entries.size());
      }
      indices.push_back(table[slot] - 1);
    }
    append_varint(out_, entries.size());
    write_ints(sizes);
    for (const std::string_view text : entries) out_.insert(out_.end(), text.begin(), text.end());
    write_ints(indices);
  }

  void write_clocks() {
    IntColumn absolute, relative, counters;
    for (const Entry& entry : entries_) {
      const std::int64_t millis = to_signed(entry.hlc.millis());
      absolute.push_back(millis);
      relative.push_back(wrapping_sub(millis, hlc_anchor(entry)));
      counters.push_back(entry.hlc.counter());
    }
    const IntPlan absolute_plan = plan_ints(absolute);
    const IntPlan relative_plan = plan_ints(relative);
    const bool is_relative = relative_plan.size() < absolute_plan.size();
    out_.push_back(static_cast<std::uint8_t>(is_relative ? HlcMode::relative : HlcMode::absolute));
    write_ints(is_relative ? relative : absolute, is_relative ? relative_plan : absolute_plan);
    write_ints(counters);
  }

  std::span<const Entry> entries_;
  Bytes out_;
  std::vector<EncodedColumns::Block> blocks_;
  Bytes varints_;  // buffer for one column
  std::map<ColumnShape, std::size_t> shape_index_;
  std::vector<Group> groups_;
  std::size_t last_group_ = 0;
  // Scratch buffers, reused for each column of values.
  IntColumn tags_, integers_, reals_;
  std::vector<std::string_view> texts_;
};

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
      op.rows.resize(static_cast<std::size_t>(common_.counts[i]));
      for (std::size_t row = 0; row < op.rows.size(); ++row)
        op.rows.set_time(row, common_.times[at++]);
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
    const std::int64_t* text = cells_.texts.data();
    std::size_t at = 0;
    for (Samples* op : operations) {
      Rows& rows = op->rows;
      for (std::size_t row = 0; row < rows.size(); ++row) {
        switch (cells_.tag(at++)) {
          case CellTag::missing:
            break;
          case CellTag::integer:
            rows.set_integer(row, field, *integer++);
            break;
          case CellTag::real:
            rows.set_real(row, field, std::bit_cast<double>(*real++));
            break;
          case CellTag::no:
            rows.set_boolean(row, field, false);
            break;
          case CellTag::yes:
            rows.set_boolean(row, field, true);
            break;
          case CellTag::text:
            rows.set_text(row, field, cells_.dictionary[static_cast<std::size_t>(*text++)]);
            break;
        }
      }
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

EncodedColumns encode_cells(const CellColumn& cells, std::size_t rows) {
  return Encoder({}).encode(cells, rows);
}

Result<std::vector<Entry>> decode_columns(ByteView payload, Seq first, Seq last) {
  if (last < first || last - first >= kSegmentEntriesMax) {
    return {Errc::malformed, "a segment of " + std::to_string(last - first + 1) + " entries"};
  }
  return Decoder(payload, first, static_cast<std::size_t>(last - first + 1)).decode();
}

}  // namespace dunlin
