#include "gateway/history/sorter.h"

#include <cmath>

#include "common/core/codec/wrapping.h"
#include "common/core/log/tags.h"
#include "common/series/scan/segment_rows.h"

namespace dunlin::gateway::history {

namespace {

// A cell is a number, shifted left, and one of these kinds. A kind up to kDecimalsMax is a real,
// and says by which power of ten to divide the number. A packed cell is the varint of that.
constexpr std::uint64_t kDecimalsMax = 9, kInteger = 10, kText = 11;
constexpr std::uint64_t kBare = 12;  // the number is a CellTag without a value
// The number is a place in `wide_`. A packed cell has the kind, and then the value's eight bytes.
constexpr std::uint64_t kWideInteger = 13, kWideReal = 14;
constexpr int kKindBits = 4;
constexpr std::uint64_t kKindMask = (1U << kKindBits) - 1;

constexpr std::uint64_t cell_of(std::uint64_t number, std::uint64_t kind) {
  return number << kKindBits | kind;
}

std::uint32_t text_number(std::uint64_t cell) {
  return (cell & kKindMask) == kText ? static_cast<std::uint32_t>(cell >> kKindBits) : 0;
}

std::int64_t real_bits(std::int64_t mantissa, std::size_t decimals) {
  return std::bit_cast<std::int64_t>(static_cast<double>(mantissa) /
                                     series::kPowersOfTen[decimals]);
}

// These two functions check no bounds, because only the sorter writes and reads the bytes.
std::uint8_t* put_packed(std::uint8_t* out, std::uint64_t value) {
  for (; value >= 0x80; value >>= 7) *out++ = static_cast<std::uint8_t>(value | 0x80);
  *out++ = static_cast<std::uint8_t>(value);
  return out;
}

std::uint64_t take_packed(const std::uint8_t*& in) {
  std::uint64_t value = *in & 0x7FU;
  for (int shift = 7; *in++ >= 0x80; shift += 7) value |= std::uint64_t{*in & 0x7FU} << shift;
  return value;
}

// Returns a cell as ChunkRows has it, except that a text has its number in the sorter.
std::pair<CellTag, std::int64_t> take_cell(const std::uint8_t*& in) {
  const std::uint64_t cell = take_packed(in), kind = cell & kKindMask, number = cell >> kKindBits;
  if (kind <= kDecimalsMax)
    return {CellTag::real, real_bits(unzigzag(number), static_cast<std::size_t>(kind))};
  if (kind == kInteger) return {CellTag::integer, unzigzag(number)};
  if (kind == kText) return {CellTag::text, to_signed(number)};
  if (kind == kBare) return {static_cast<CellTag>(number), 0};
  const std::int64_t bits = to_signed(load_le64(std::exchange(in, in + 8)));
  return {kind == kWideReal ? CellTag::real : CellTag::integer, bits};
}

}  // namespace

TimeSpan Sorter::Group::utc() const {
  const UtcMicros started = layout->started.value_or(0);
  return {saturating_add(times.first, started), saturating_add(times.last, started)};
}

Sorter::Sorter(const series::Catalog::Log& log) : log_(log) {
  texts_.add("");  // an empty tag is no tag, so both have the number 0
}

// ---- columns ----

void Sorter::clear_columns() {
  cells_.clear();
  wide_.clear();
}

// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
std::uint64_t Sorter::wide(std::int64_t bits, std::uint64_t kind) {
  wide_.push_back(bits);
  return cell_of(wide_.size() - 1, kind);
}

// `decimals` only rises, so a column pays for its search once.
std::uint64_t Sorter::of_real(std::int64_t bits, std::size_t& decimals) {
  for (std::size_t tried = decimals; tried <= kDecimalsMax; ++tried) {
    const double scaled = std::bit_cast<double>(bits) * series::kPowersOfTen[tried];
    if (!(scaled > -1e15 && scaled < 1e15)) break;
    const auto mantissa = static_cast<std::int64_t>(scaled + std::copysign(0.5, scaled));
    if (real_bits(mantissa, tried) != bits) continue;
    decimals = tried;
    return cell_of(zigzag(mantissa), tried);
  }
  return wide(bits, kWideReal);
}

void Sorter::add_column(const CellColumn& cells, std::size_t rows) {
  numbers_.clear();
  for (const std::string_view text : cells.dictionary) numbers_.push_back(texts_.add(text));
  cells_.resize(cells_.size() + rows);
  const std::span<std::uint64_t> out = std::span(cells_).last(rows);
  const std::int64_t* integer = cells.integers.data();
  const std::int64_t* real = cells.reals.data();
  const std::int64_t* text = cells.texts.data();
  const std::uint32_t* const numbers = numbers_.data();
  if (cells.only == CellTag::text) {
    for (std::uint64_t& cell : out) cell = cell_of(numbers[*text++], kText);
    return;
  }
  std::size_t decimals = 0;
  for (std::size_t row = 0; row < rows; ++row) {
    const CellTag tag = cells.tag(row);
    if (tag == CellTag::real) {
      out[row] = of_real(*real++, decimals);
    } else if (tag == CellTag::integer) {
      const std::int64_t value = *integer++;
      const bool fits = zigzag(value) >> (64 - kKindBits) == 0;
      out[row] = fits ? cell_of(zigzag(value), kInteger) : wide(value, kWideInteger);
    } else if (tag == CellTag::text) {
      out[row] = cell_of(numbers[*text++], kText);
    } else {
      out[row] = cell_of(static_cast<std::uint64_t>(tag), kBare);
    }
  }
}

// ---- packing ----

Sorter::Layout& Sorter::layout_for(const ChunkShape& shape) {
  const auto [at, fresh] = layouts_.try_emplace(shape);
  Layout& layout = at->second;
  if (!fresh) return layout;
  layout.shape = shape;
  layout.schema = log_.definitions->at(shape.stream);
  layout.started = log_.boots->final_offset(shape.boot);
  layout.number = static_cast<std::uint32_t>(layouts_.size());
  const std::vector<Field>& declared = layout.schema->as_written();
  const auto columns = static_cast<std::size_t>(shape.fields);
  for (std::size_t i = 0; i < columns; ++i) {
    const bool tag = i < declared.size() && declared[i].type == FieldType::tag;
    (tag ? layout.tags : layout.fields).push_back(i);
  }
  bytes_ += sizeof(Layout) + columns * 2 * sizeof(std::size_t);
  return layout;
}

std::uint8_t* Sorter::pack_cells(std::span<const std::size_t> places, const std::uint64_t* row,
                                 std::size_t stride, std::uint8_t* out) const {
  for (const std::size_t place : places) {
    const std::uint64_t cell = row[place * stride];
    if ((cell & kKindMask) < kWideInteger) {
      out = put_packed(out, cell);
      continue;
    }
    *out++ = static_cast<std::uint8_t>(cell & kKindMask);
    store_le64(out, to_unsigned(wide_[static_cast<std::size_t>(cell >> kKindBits)]));
    out += 8;
  }
  return out;
}

// Returns where a group takes some further numbers. Doubling would leave a third of memory unused.
std::uint8_t* Sorter::room_in(Group& group, std::size_t numbers) {
  Bytes& packed = group.packed;
  if (const std::size_t needed = group.used + numbers * kVarintBytesMax; needed > packed.size()) {
    const std::size_t size = needed + group.used / 4 + 64;
    bytes_ += size - packed.size();
    packed.reserve(size);
    packed.resize(size);
  }
  return packed.data() + group.used;
}

// The packed bytes of a group begin with the cells of its tags.
Sorter::Group& Sorter::add_group(Layout& layout, const std::uint64_t* row, std::size_t stride) {
  Tags tags;
  for (const std::size_t tag : layout.tags) {
    if (const std::uint32_t number = text_number(row[tag * stride]); number != 0)
      tags.emplace_back(layout.schema->as_written()[tag].name, texts_.at(number));
  }
  std::ranges::sort(tags);
  // The byte 0xff never occurs in UTF-8.
  const std::uint32_t series =
      names_.add(layout.schema->written + '\xff' + dunlin::tags_json(tags));
  if (series == series_.size()) series_.emplace_back();
  Group& group = groups_.emplace_back(Group{&layout, series_[series].first, series});
  series_[series].first = &group;
  layout.groups.push_back(&group);
  bytes_ += sizeof(Group) + sizeof(Series) + 32;
  std::uint8_t* const begin = room_in(group, layout.tags.size());
  group.used = static_cast<std::size_t>(pack_cells(layout.tags, row, stride, begin) - begin);
  return group;
}

TimeSpan Sorter::add(const Columns& columns, const Batch& batch) {
  Layout& layout = layout_for(batch.shape);
  const std::size_t stride = columns.times.size();
  const std::int64_t entry = to_signed(batch.seq);
  key_.assign(1 + layout.tags.size(), layout.number);
  const std::string_view key(reinterpret_cast<const char*>(key_.data()),
                             key_.size() * sizeof(std::uint32_t));
  TimeSpan times;
  std::uint32_t rows_max = 0;
  for (std::size_t i = batch.begin; i < batch.end; ++i) {
    const std::uint64_t* const row = cells_.data() + columns.cells + i;
    for (std::size_t tag = 0; tag < layout.tags.size(); ++tag)
      key_[1 + tag] = text_number(row[layout.tags[tag] * stride]);
    const std::uint32_t known = keys_.size(), number = keys_.add(key);
    Group& group = number < known ? groups_[number] : add_group(layout, row, stride);
    Series& series = series_[group.series];
    if (std::exchange(series.seq, batch.seq) != batch.seq) series.rank = 0;
    const std::int64_t time = columns.times[i];
    const std::int64_t step = wrapping_sub(time, std::exchange(group.last_time, time));
    std::uint8_t* out = room_in(group, 3 + layout.fields.size());
    out = put_packed(out, zigzag(wrapping_sub(step, std::exchange(group.last_step, step))));
    out = put_packed(out, zigzag(wrapping_sub(entry, std::exchange(group.last_entry, entry))));
    out = put_packed(out, to_unsigned(batch.rank.value_or(series.rank++)));
    out = pack_cells(layout.fields, row, stride, out);
    group.used = static_cast<std::size_t>(out - group.packed.data());
    group.times.extend({time, time});
    times.extend({time, time});
    rows_max = std::max(rows_max, ++group.rows);
  }
  unpacked_max_ = std::max(unpacked_max_, layout.unpacked_bytes(rows_max));
  if (!layout.started) return {};
  return {saturating_add(times.first, *layout.started),
          saturating_add(times.last, *layout.started)};
}

bool Sorter::is_full(std::size_t other_bytes) const {
  // So many packed bytes make a chunk that is too long to be merged later.
  constexpr std::size_t kGroupBytes = 24 << 10;
  // Each group also takes most of a kilobyte until its transaction.
  constexpr std::size_t kGroupsMax = 1 << 17;
  const std::size_t memory =
      bytes_ + texts_.memory() + keys_.memory() + names_.memory() + other_bytes;
  return memory >= std::clamp<std::size_t>(groups_.size() * kGroupBytes, 8 << 20, 64 << 20) ||
         groups_.size() >= kGroupsMax || unpacked_max_ >= kUnpackedBytesMax;
}

// ---- unpacking ----

std::string_view Sorter::tags_json(const Group& group) const {
  return names_.at(group.series).substr(group.layout->schema->written.size() + 1);
}

std::vector<std::uint32_t> Sorter::tag_numbers(const Group& group) const {
  std::vector<std::uint32_t> numbers(group.layout->tags.size());
  const std::uint8_t* in = group.packed.data();
  for (std::uint32_t& number : numbers) {
    const auto [tag, value] = take_cell(in);
    number = tag == CellTag::text ? static_cast<std::uint32_t>(value) : 0;
  }
  return numbers;
}

void Sorter::unpack(const Group& group, ChunkRows& out) {
  const std::size_t begin = out.times.size(), end = begin + group.rows;
  const std::uint8_t* in = group.packed.data();
  places_.resize(texts_.size());
  numbers_.clear();
  const auto place_of = [&](std::int64_t text) {
    const auto number = static_cast<std::uint32_t>(text);
    if (places_[number] == 0) {
      out.text_bytes += sizeof(std::string) + out.texts.emplace_back(texts_.at(number)).size();
      places_[number] = static_cast<std::uint32_t>(out.texts.size());
      numbers_.push_back(number);
    }
    return std::int64_t{places_[number]} - 1;
  };
  for (const std::size_t place : group.layout->tags) {
    const auto [tag, value] = take_cell(in);
    out.columns[place].tags.resize(end, tag);
    out.columns[place].values.resize(end, tag == CellTag::text ? place_of(value) : value);
  }
  std::vector<std::pair<CellTag*, std::int64_t*>> fields;
  fields.reserve(group.layout->fields.size());
  for (const std::size_t place : group.layout->fields) {
    ChunkRows::Column& column = out.columns[place];
    column.tags.resize(end);
    column.values.resize(end);
    fields.emplace_back(column.tags.data(), column.values.data());
  }
  for (IntColumn* const column : {&out.times, &out.entries, &out.ranks}) column->resize(end);
  std::int64_t time = 0, step = 0, entry = 0;
  for (std::size_t row = begin; row < end; ++row) {
    step = wrapping_add(step, unzigzag(take_packed(in)));
    out.times[row] = time = wrapping_add(time, step);
    out.entries[row] = entry = wrapping_add(entry, unzigzag(take_packed(in)));
    out.ranks[row] = to_signed(take_packed(in));
    for (const auto& [tags, values] : fields) {
      const auto [tag, value] = take_cell(in);
      tags[row] = tag;
      values[row] = tag == CellTag::text ? place_of(value) : value;
    }
  }
  for (const std::uint32_t number : numbers_) places_[number] = 0;
}

}  // namespace dunlin::gateway::history
