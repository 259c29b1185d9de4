#include "common/core/codec/chunk.h"

#include <zstd.h>

#include <algorithm>

#include "common/base/owned.h"
#include "common/core/codec/columns.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

constexpr std::uint64_t kColumnBytesMax = 64 << 20;
constexpr std::size_t kCompressedColumnMin = 160;

// A column's head is its size times 4, plus these flags.
constexpr std::uint64_t kCompressedFlag = 1, kScaledFlag = 2;
constexpr std::array<double, 10> kScales = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9};

std::int64_t unscaled_bits(std::int64_t mantissa, std::size_t decimals) {
  return std::bit_cast<std::int64_t>(static_cast<double>(mantissa) / kScales[decimals]);
}

// Returns the integer that gives exactly these bits when it is divided by 10^decimals.
std::optional<std::int64_t> scaled_real(std::int64_t bits, std::size_t decimals) {
  const double scaled = std::bit_cast<double>(bits) * kScales[decimals];
  if (!(scaled > -1e15 && scaled < 1e15)) return std::nullopt;
  const auto mantissa = static_cast<std::int64_t>(scaled + (scaled < 0 ? -0.5 : 0.5));
  return unscaled_bits(mantissa, decimals) == bits ? std::optional(mantissa) : std::nullopt;
}

// Most doubles of sensors have only a few decimals, and then take far fewer bits as integers. If a
// column has such doubles and no integers, turns them into integers and returns their decimals.
std::optional<std::size_t> scale_reals(CellColumn& cells) {
  if (cells.reals.empty() || !cells.integers.empty()) return std::nullopt;
  for (std::size_t decimals = 0; decimals < kScales.size(); ++decimals) {
    for (const std::int64_t bits : cells.reals) {
      const std::optional<std::int64_t> mantissa = scaled_real(bits, decimals);
      if (!mantissa) break;
      cells.integers.push_back(*mantissa);
    }
    if (cells.integers.size() == cells.reals.size()) {
      cells.reals.clear();
      std::ranges::replace(cells.tags, CellTag::real, CellTag::integer);
      return decimals;
    }
    cells.integers.clear();
  }
  return std::nullopt;
}

// Each column is compressed alone, so that a query inflates only the columns that it reads.
void append_column(CellColumn& cells, std::size_t rows, Bytes& out) {
  const std::optional<std::size_t> decimals = scale_reals(cells);
  const EncodedColumns plain = encode_cells(cells, rows);
  Bytes packed;
  if (plain.bytes.size() >= kCompressedColumnMin) packed = compress_columns(plain);
  const bool compressed = !packed.empty() && packed.size() < plain.bytes.size() / 16 * 15;
  const Bytes& bytes = compressed ? packed : plain.bytes;
  const std::uint64_t size = bytes.size() + (decimals ? 1 : 0);
  append_varint(out, size * 4 + (compressed ? kCompressedFlag : 0) + (decimals ? kScaledFlag : 0));
  if (decimals) out.push_back(static_cast<std::uint8_t>(*decimals));
  out.insert(out.end(), bytes.begin(), bytes.end());
}

std::size_t place_in(const ChunkRows& rows, const ChunkRows::Column& column, std::size_t row) {
  return column.by_group ? rows.groups[row] : row;
}

}  // namespace

Result<ChunkReader> ChunkReader::open(ByteView chunk) {
  ChunkReader reader(chunk);
  PayloadReader& in = reader.in_;
  DUNLIN_ASSIGN(reader.shape_.stream, in.varint());
  DUNLIN_ASSIGN(const std::uint8_t has_boot, in.byte());
  if (has_boot > 1) return in.error(Errc::malformed, "boot flag");
  if (has_boot == 1) {
    DUNLIN_ASSIGN(reader.shape_.boot, in.varint());
  }
  DUNLIN_ASSIGN(reader.shape_.fields, in.varint());
  DUNLIN_ASSIGN(const std::uint64_t rows, in.varint());
  if (reader.shape_.fields > kFieldsMax || rows == 0 || rows > kChunkRowsMax)
    return in.error(Errc::malformed, "size of a chunk");
  reader.rows_ = static_cast<std::size_t>(rows);
  return reader;
}

Result<void> ChunkReader::field(CellColumn& out, Bytes& buffer) {
  DUNLIN_ASSIGN(const std::uint64_t head, in_.varint());
  DUNLIN_ASSIGN(ByteView bytes, in_.bytes(head / 4));
  const bool scaled = (head & kScaledFlag) != 0;
  if (scaled && (bytes.empty() || bytes[0] >= kScales.size()))
    return in_.error(Errc::malformed, "decimals of a column");
  const std::size_t decimals = scaled ? bytes[0] : 0;
  bytes = bytes.subspan(scaled ? 1 : 0);
  if ((head & kCompressedFlag) != 0) {
    thread_local const Owned<ZSTD_DCtx, ZSTD_freeDCtx> context(ZSTD_createDCtx());
    const std::uint64_t size = ZSTD_getFrameContentSize(bytes.data(), bytes.size());
    if (size > kColumnBytesMax) return in_.error(Errc::malformed, "size of a column");
    buffer.resize(static_cast<std::size_t>(size));
    if (ZSTD_decompressDCtx(context.get(), buffer.data(), buffer.size(), bytes.data(),
                            bytes.size()) != buffer.size())
      return in_.error(Errc::malformed, "a compressed column");
    bytes = buffer;
  }
  ColumnReader column = ColumnReader::of_field(bytes);
  DUNLIN_TRY(column.field(rows_, out));
  if (!scaled) return column.end();
  if (!out.reals.empty()) return in_.error(Errc::malformed, "reals in a scaled column");
  out.reals.swap(out.integers);
  for (std::int64_t& value : out.reals) value = unscaled_bits(value, decimals);
  if (out.only == CellTag::integer) out.only = CellTag::real;
  std::ranges::replace(out.tags, CellTag::integer, CellTag::real);
  return column.end();
}

Result<void> ChunkReader::integers(IntColumn& out) {
  CellColumn cells;
  Bytes buffer;
  cells.integers.swap(out);
  DUNLIN_TRY(field(cells, buffer));
  if (cells.only != CellTag::integer) return in_.error(Errc::malformed, "a column of integers");
  cells.integers.swap(out);
  return {};
}

Result<void> ChunkReader::skip() {
  DUNLIN_ASSIGN(const std::uint64_t head, in_.varint());
  DUNLIN_TRY(in_.bytes(head / 4));
  return {};
}

void ChunkRows::add_cell(std::size_t column, const Rows& rows, const Cell& cell) {
  Column& to = columns[column];
  CellTag tag = CellTag::missing;
  std::int64_t value = 0;
  if (cell.kind == Cell::Kind::integer) {
    tag = CellTag::integer;
    value = cell.integer;
  } else if (cell.kind == Cell::Kind::real) {
    tag = CellTag::real;
    value = std::bit_cast<std::int64_t>(cell.real);
  } else if (cell.kind == Cell::Kind::boolean) {
    tag = cell.boolean ? CellTag::yes : CellTag::no;
  } else if (cell.kind == Cell::Kind::text) {
    tag = CellTag::text;
    const bool follows = !to.tags.empty() && to.tags.back() == CellTag::text;
    if (follows && texts[static_cast<std::size_t>(to.values.back())] == rows.text(cell)) {
      value = to.values.back();
    } else {
      value = std::ssize(texts);
      text_bytes += sizeof(std::string) + texts.emplace_back(rows.text(cell)).size();
    }
  }
  to.tags.push_back(tag);
  to.values.push_back(value);
}

Result<void> ChunkRows::add_chunk(ChunkReader chunk, Interval wanted) {
  IntColumn all_times, all_entries;
  DUNLIN_TRY(chunk.integers(all_times));
  DUNLIN_TRY(chunk.integers(all_entries));
  std::vector<std::uint32_t> taken;
  for (std::uint32_t row = 0; row < chunk.rows(); ++row) {
    const Seq seq = to_unsigned(all_entries[row]);
    if (seq < wanted.first || seq > wanted.last) continue;
    taken.push_back(row);
    times.push_back(all_times[row]);
    entries.push_back(all_entries[row]);
  }
  if (taken.empty()) return {};
  CellColumn cells;
  Bytes buffer;
  IntColumn known;  // the index in `texts` of each text of the chunk's dictionary
  for (Column& column : columns) {
    DUNLIN_TRY(chunk.field(cells, buffer));
    known.assign(cells.dictionary.size(), -1);
    std::size_t before[static_cast<std::size_t>(CellTag::text) + 1] = {};
    std::size_t counted = 0;
    for (const std::uint32_t row : taken) {
      for (; !cells.only && counted < row; ++counted)
        before[static_cast<std::size_t>(cells.tags[counted])] += 1;
      const CellTag tag = cells.tag(row);
      const std::size_t at = cells.only ? row : before[static_cast<std::size_t>(tag)];
      std::int64_t value = 0;
      if (tag == CellTag::integer) value = cells.integers[at];
      if (tag == CellTag::real) value = cells.reals[at];
      if (tag == CellTag::text) {
        const auto entry = static_cast<std::size_t>(cells.texts[at]);
        if (known[entry] < 0) {
          known[entry] = std::ssize(texts);
          text_bytes += sizeof(std::string) + texts.emplace_back(cells.dictionary[entry]).size();
        }
        value = known[entry];
      }
      column.tags.push_back(tag);
      column.values.push_back(value);
    }
  }
  return {};
}

Bytes ChunkRows::encode(std::span<const std::uint32_t> rows) const {
  Bytes out;
  append_varint(out, shape.stream);
  out.push_back(shape.boot ? 1 : 0);
  if (shape.boot) append_varint(out, *shape.boot);
  append_varint(out, shape.fields);
  append_varint(out, rows.size());
  CellColumn cells;
  cells.only = CellTag::integer;
  for (const IntColumn* numbers : {&times, &entries}) {
    cells.integers.clear();
    for (const std::uint32_t row : rows) cells.integers.push_back((*numbers)[row]);
    append_column(cells, rows.size(), out);
  }
  cells.only.reset();
  for (const Column& column : columns) {
    cells.tags.clear();
    cells.integers.clear();
    cells.reals.clear();
    cells.texts.clear();
    cells.dictionary.clear();
    std::int64_t last_text = -1;
    for (const std::uint32_t row : rows) {
      const std::size_t at = place_in(*this, column, row);
      const CellTag tag = column.tags[at];
      const std::int64_t value = column.values[at];
      cells.tags.push_back(tag);
      if (tag == CellTag::integer) cells.integers.push_back(value);
      if (tag == CellTag::real) cells.reals.push_back(value);
      if (tag != CellTag::text) continue;
      if (std::exchange(last_text, value) != value)
        cells.dictionary.emplace_back(texts[static_cast<std::size_t>(value)]);
      cells.texts.push_back(std::ssize(cells.dictionary) - 1);
    }
    append_column(cells, rows.size(), out);
  }
  return out;
}

bool ChunkRows::equal(std::span<const std::uint32_t> rows, const ChunkRows& other) const {
  bool same = rows.size() == other.times.size();
  for (std::size_t i = 0; same && i < rows.size(); ++i)
    same = times[rows[i]] == other.times[i] && entries[rows[i]] == other.entries[i];
  for (std::size_t field = 0; field < columns.size(); ++field) {
    const Column &here = columns[field], &there = other.columns[field];
    std::pair<std::int64_t, std::int64_t> same_texts(-1, -1);
    for (std::size_t i = 0; same && i < rows.size(); ++i) {
      const std::pair values(here.values[rows[i]], there.values[i]);
      same = here.tags[rows[i]] == there.tags[i];
      if (there.tags[i] != CellTag::text) {
        same = same && values.first == values.second;
      } else if (same && std::exchange(same_texts, values) != values) {
        same = texts[static_cast<std::size_t>(values.first)] ==
               other.texts[static_cast<std::size_t>(values.second)];
      }
    }
  }
  return same;
}

void ChunkRows::copy_row(std::size_t row, Rows& out) const {
  out.begin_row(times[row]);
  for (const Column& column : columns) {
    const std::size_t at = place_in(*this, column, row);
    const std::int64_t value = column.values[at];
    switch (column.tags[at]) {
      case CellTag::missing:
        out.add_missing();
        break;
      case CellTag::integer:
        out.add_integer(value);
        break;
      case CellTag::real:
        out.add_real(std::bit_cast<double>(value));
        break;
      case CellTag::no:
      case CellTag::yes:
        out.add_boolean(column.tags[at] == CellTag::yes);
        break;
      case CellTag::text:
        out.add_text(texts[static_cast<std::size_t>(value)]);
        break;
    }
  }
}

}  // namespace dunlin
