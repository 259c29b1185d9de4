#include "common/core/codec/chunk.h"

#include <zstd.h>

#include <algorithm>

#include "common/core/codec/column_writer.h"
#include "common/core/codec/compression.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/codec/small_arrays.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

constexpr std::uint64_t kColumnBytesMax = 64 << 20;

// A column's head is its size times 4, plus these flags.
constexpr std::uint64_t kCompressedFlag = 1, kScaledFlag = 2;
constexpr std::array<double, 10> kScales = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9};

std::int64_t unscaled_bits(std::int64_t mantissa, std::size_t decimals) {
  const auto whole = static_cast<double>(mantissa);
  return std::bit_cast<std::int64_t>(decimals == 0 ? whole : whole / kScales[decimals]);
}

// Applies unscaled_bits() to each mantissa.
void unscale(std::span<const std::int64_t> mantissas, std::size_t decimals, std::int64_t* to) {
  // Adding an integer of 52 bits to the bits of this number converts it exactly. Unlike a cast,
  // that works in the vector registers of every processor, and so does the division then.
  constexpr double kOffset = 0x1.8p52;
  constexpr std::size_t kStep = 8;
  const double scale = kScales[decimals];
  std::size_t i = 0;
  for (; i + kStep <= mantissas.size(); i += kStep) {
    std::array<std::int64_t, kStep> bits;
    std::uint64_t large = 0;
    for (std::size_t k = 0; k < kStep; ++k) {
      const std::uint64_t mantissa = to_unsigned(mantissas[i + k]);
      large |= mantissa + (1ULL << 51);
      const double sum = std::bit_cast<double>(mantissa + std::bit_cast<std::uint64_t>(kOffset));
      bits[k] = std::bit_cast<std::int64_t>((sum - kOffset) / scale);
    }
    if (large >> 52 != 0) break;
    std::memcpy(to + i, bits.data(), sizeof bits);
  }
  for (; i < mantissas.size(); ++i) to[i] = unscaled_bits(mantissas[i], decimals);
}

// Returns the integer that gives exactly these bits when it is divided by 10^decimals.
std::optional<std::int64_t> scaled_real(std::int64_t bits, std::size_t decimals) {
  const double scaled = std::bit_cast<double>(bits) * kScales[decimals];
  if (!(scaled > -1e15 && scaled < 1e15)) return std::nullopt;
  const auto mantissa = static_cast<std::int64_t>(scaled + (scaled < 0 ? -0.5 : 0.5));
  return unscaled_bits(mantissa, decimals) == bits ? std::optional(mantissa) : std::nullopt;
}

// Most doubles of sensors have only a few decimals, and then take far fewer bits as integers.
// Returns the fewest decimals that suit all `reals`, if there are any, and fills `mantissas`.
std::optional<std::size_t> scale_reals(std::span<const std::int64_t> reals,
                                       std::span<std::int64_t> mantissas) {
  std::size_t refused = 0;  // the real that did not suit the last try, and is checked first
  for (std::size_t decimals = 0; decimals < kScales.size(); ++decimals) {
    if (!scaled_real(reals[refused], decimals)) continue;
    for (refused = 0; refused < reals.size(); ++refused) {
      const std::optional<std::int64_t> mantissa = scaled_real(reals[refused], decimals);
      if (!mantissa) break;
      mantissas[refused] = *mantissa;
    }
    if (refused == reals.size()) return decimals;
  }
  return std::nullopt;
}

// Selects the elements of an array that belong to the readings of a chunk.
class Places {
 public:
  // `places` must not be empty, and must outlive the object.
  explicit Places(std::span<const std::uint32_t> places) : places_(places) {
    for (std::size_t i = 1; adjacent_ && i < places.size(); ++i)
      adjacent_ = places[i] == places[0] + i;
  }

  // Returns the selected elements. Copies them to `buffer` unless they are adjacent in `all`.
  template <typename T>
  std::span<const T> of(const std::vector<T>& all, std::vector<T>& buffer) const {
    if (adjacent_) return std::span(all).subspan(places_[0], places_.size());
    buffer.resize(places_.size());
    std::ranges::transform(places_, buffer.data(),
                           [from = all.data()](std::uint32_t at) { return from[at]; });
    return buffer;
  }

 private:
  std::span<const std::uint32_t> places_;
  bool adjacent_ = true;
};

// Appends the columns of one chunk, which share their buffers.
class ChunkEncoder {
 public:
  ChunkEncoder(const ChunkRows& all, std::span<const std::uint32_t> rows, Bytes& out)
      : all_(all), rows_(rows), out_(out) {}

  void encode() {
    constexpr std::size_t kSmallColumnBytes = 256;
    plain_.bytes.reserve(kSmallColumnBytes);
    append_integers(rows_.of(all_.times, values_));
    const std::span<const std::int64_t> entries = rows_.of(all_.entries, values_);
    append_integers(entries);
    append_ranks(entries);
    for (const ChunkRows::Column& column : all_.columns)
      append_field(rows_.of(column.tags, tags_), rows_.of(column.values, values_));
  }

 private:
  void append_integers(std::span<const std::int64_t> values) {
    const auto tag = static_cast<std::int64_t>(CellTag::integer);
    append({.tags = {&tag, 1}, .integers = values});
  }

  // The column has the differences to the ranks that readings in the order of time would have.
  void append_ranks(std::span<const std::int64_t> entries) {
    IntColumn buffer;
    const std::span<const std::int64_t> ranks = rows_.of(all_.ranks, buffer);
    const std::span<std::int64_t> differences = cells_.take(ranks.size());
    differences[0] = ranks[0];
    for (std::size_t i = 1; i < ranks.size(); ++i) {
      const bool follows = entries[i] == entries[i - 1];
      differences[i] = wrapping_sub(ranks[i], follows ? wrapping_add(ranks[i - 1], 1) : 0);
    }
    append_integers(differences);
  }

  // A column of one text, such as a tag, has the same bytes for any number of readings.
  void append_text(std::int64_t index) {
    const auto tag = static_cast<std::int64_t>(CellTag::text);
    const std::int64_t first = 0;
    const TextDictionary::Item item{all_.texts[static_cast<std::size_t>(index)]};
    append({.tags = {&tag, 1}, .texts = {&first, 1}, .dictionary = {&item, 1}});
  }

  void append_field(std::span<const CellTag> tags, std::span<const std::int64_t> values) {
    if (all_equal(tags)) {
      const auto tag = static_cast<std::int64_t>(tags[0]);
      if (tags[0] == CellTag::integer) return append_integers(values);
      if (tags[0] == CellTag::real) return append({.tags = {&tag, 1}, .reals = values});
      if (tags[0] != CellTag::text) return append({.tags = {&tag, 1}});
      if (all_equal(values)) return append_text(values[0]);
    }
    FieldCollector cells(tags.size(), cells_, dictionary_);
    for (std::size_t i = 0; i < tags.size(); ++i) {
      if (tags[i] == CellTag::integer) {
        cells.add_integer(values[i]);
      } else if (tags[i] == CellTag::real) {
        cells.add_real(values[i]);
      } else if (tags[i] == CellTag::text) {
        cells.add_text(all_.texts[static_cast<std::size_t>(values[i])]);
      } else {
        cells.add(tags[i]);
      }
    }
    append(cells.cells());
  }

  // Turns the reals of a column without integers into integers if it can. Returns their decimals.
  std::optional<std::size_t> scale(FieldCells& cells) {
    if (cells.reals.empty() || !cells.integers.empty()) return std::nullopt;
    const std::span<std::int64_t> room = scaled_.take(cells.reals.size() + cells.tags.size());
    const std::span<std::int64_t> mantissas = room.first(cells.reals.size()),
                                  tags = room.last(cells.tags.size());
    const std::optional<std::size_t> decimals = scale_reals(cells.reals, mantissas);
    if (!decimals) return std::nullopt;
    std::ranges::replace_copy(cells.tags, tags.begin(), static_cast<std::int64_t>(CellTag::real),
                              static_cast<std::int64_t>(CellTag::integer));
    cells.tags = tags;
    cells.integers = mantissas;
    cells.reals = {};
    return decimals;
  }

  // Each column is compressed alone, so that a query inflates only the columns that it reads.
  void append(FieldCells cells) {
    const std::optional<std::size_t> decimals = scale(cells);
    plain_.bytes.clear();
    plain_.blocks.clear();
    writer_.field(cells);
    Bytes packed;
    if (plain_.bytes.size() >= kCompressBytesMin) packed = compress_columns(plain_);
    const bool compressed = !packed.empty() && packed.size() < plain_.bytes.size() / 16 * 15;
    const Bytes& bytes = compressed ? packed : plain_.bytes;
    const std::uint64_t size = bytes.size() + (decimals ? 1 : 0);
    append_varint(out_,
                  size * 4 + (compressed ? kCompressedFlag : 0) + (decimals ? kScaledFlag : 0));
    if (decimals) out_.push_back(static_cast<std::uint8_t>(*decimals));
    out_.insert(out_.end(), bytes.data(), bytes.data() + bytes.size());
  }

  const ChunkRows& all_;
  const Places rows_;
  Bytes& out_;
  // These hold one column at a time.
  EncodedColumns plain_;
  ColumnWriter writer_{plain_};
  std::vector<CellTag> tags_;
  IntColumn values_;
  IntScratch cells_, scaled_;
  TextDictionary dictionary_;
};

constexpr std::uint8_t kEmptyColumn[] = {0};

// Returns the header of `other`, and what `choose` makes of each pair of columns.
Result<Bytes> combine_columns(ByteView written, ByteView other,
                              ByteView (*choose)(ByteView of_written, ByteView of_other)) {
  DUNLIN_ASSIGN(ChunkReader first, ChunkReader::open(written));
  DUNLIN_ASSIGN(ChunkReader second, ChunkReader::open(other));
  Bytes out(other.data(), other.data() + second.offset());
  while (second.offset() < other.size()) {
    const std::size_t a = first.offset(), b = second.offset();
    if (a < written.size()) DUNLIN_TRY(first.skip());
    DUNLIN_TRY(second.skip());
    const ByteView column =
        choose(written.subspan(a, first.offset() - a), other.subspan(b, second.offset() - b));
    out.insert(out.end(), column.begin(), column.end());
  }
  return out;
}

}  // namespace

Result<Bytes> make_patch(ByteView written, ByteView changed) {
  if (std::ranges::equal(written, changed)) return Bytes();
  return combine_columns(written, changed, [](ByteView before, ByteView after) {
    return std::ranges::equal(before, after) ? ByteView(kEmptyColumn) : after;
  });
}

Result<Bytes> apply_patch(ByteView written, ByteView patch) {
  return combine_columns(written, patch, [](ByteView before, ByteView after) {
    return std::ranges::equal(after, kEmptyColumn) ? before : after;
  });
}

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
  // Corrections may add fields.
  if (reader.shape_.fields > 2 * kFieldsMax || rows == 0 || rows > kChunkRowsMax)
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
    const std::uint64_t size = ZSTD_getFrameContentSize(bytes.data(), bytes.size());
    if (size > kColumnBytesMax) return in_.error(Errc::malformed, "size of a column");
    buffer.resize(static_cast<std::size_t>(size));
    if (!decompress_into(bytes, buffer)) return in_.error(Errc::malformed, "a compressed column");
    bytes = buffer;
  }
  ColumnReader column = ColumnReader::of_field(bytes);
  DUNLIN_TRY(column.field(rows_, out));
  if (!scaled) return column.end();
  if (!out.reals.empty()) return in_.error(Errc::malformed, "reals in a scaled column");
  out.mantissas.swap(out.integers);
  out.places = static_cast<std::uint8_t>(decimals);
  out.reals.resize(out.mantissas.size());
  unscale(out.mantissas, decimals, out.reals.data());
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

// The column has the differences to the ranks that readings in the order of time would have.
Result<void> ChunkReader::ranks(const IntColumn& entries, IntColumn& out) {
  DUNLIN_TRY(integers(out));
  for (std::size_t i = 1; i < out.size(); ++i) {
    if (entries[i] == entries[i - 1]) out[i] = wrapping_add(out[i], wrapping_add(out[i - 1], 1));
  }
  return {};
}

Result<void> ChunkReader::skip() {
  DUNLIN_ASSIGN(const std::uint64_t head, in_.varint());
  DUNLIN_TRY(in_.bytes(head / 4));
  return {};
}

Result<ChunkRows> ChunkRows::decode(ByteView chunk) {
  DUNLIN_ASSIGN(const ChunkReader reader, ChunkReader::open(chunk));
  ChunkRows rows(reader.shape());
  DUNLIN_TRY(rows.add_chunk(reader));
  return rows;
}

Result<void> ChunkRows::add_chunk(ChunkReader chunk) {
  IntColumn new_times, new_entries, new_ranks;
  DUNLIN_TRY(chunk.integers(new_times));
  DUNLIN_TRY(chunk.integers(new_entries));
  DUNLIN_TRY(chunk.ranks(new_entries, new_ranks));
  for (const auto& [from, to] : {std::pair(&new_times, &times), std::pair(&new_entries, &entries),
                                 std::pair(&new_ranks, &ranks)}) {
    if (to->capacity() == 0) {
      to->swap(*from);
    } else {
      to->insert(to->end(), from->begin(), from->end());
    }
  }
  CellColumn cells;
  Bytes buffer;
  for (std::size_t column = 0; column < columns.size(); ++column) {
    DUNLIN_TRY(chunk.field(cells, buffer));
    add_cells(column, cells, chunk.rows());
  }
  return {};
}

void ChunkRows::add_cells(std::size_t column, const CellColumn& cells, std::size_t rows) {
  Column& to = columns[column];
  std::int64_t first_text = std::ssize(texts);
  if (cells.dictionary.size() == 1 && !to.tags.empty() && to.tags.back() == CellTag::text &&
      texts[static_cast<std::size_t>(to.values.back())] == cells.dictionary[0]) {
    first_text = to.values.back();
  } else {
    for (const std::string_view text : cells.dictionary)
      text_bytes += sizeof(std::string) + texts.emplace_back(text).size();
  }
  const std::size_t known = to.tags.size();
  if (cells.only) to.tags.resize(known + rows, *cells.only);
  if (!cells.only) to.tags.insert(to.tags.end(), cells.tags.begin(), cells.tags.end());
  if (cells.only == CellTag::integer || cells.only == CellTag::real) {
    const IntColumn& values = cells.only == CellTag::integer ? cells.integers : cells.reals;
    to.values.insert(to.values.end(), values.data(), values.data() + rows);
    return;
  }
  if (cells.only == CellTag::text && cells.dictionary.size() == 1) {
    to.values.resize(known + rows, first_text);
    return;
  }
  to.values.resize(known + rows);
  const CellTag* const tags = to.tags.data() + known;
  std::int64_t* const values = to.values.data() + known;
  const std::int64_t* integer = cells.integers.data();
  const std::int64_t* real = cells.reals.data();
  const std::int64_t* text = cells.texts.data();
  for (std::size_t row = 0; row < rows; ++row) {
    if (tags[row] == CellTag::integer) values[row] = *integer++;
    if (tags[row] == CellTag::real) values[row] = *real++;
    if (tags[row] == CellTag::text) values[row] = first_text + *text++;
  }
}

Bytes ChunkRows::encode(std::span<const std::uint32_t> rows) const {
  constexpr std::size_t kSmallChunkBytes = 256;
  Bytes out;
  out.reserve(kSmallChunkBytes);
  append_varint(out, shape.stream);
  out.push_back(shape.boot ? 1 : 0);
  if (shape.boot) append_varint(out, *shape.boot);
  append_varint(out, shape.fields);
  append_varint(out, rows.size());
  ChunkEncoder(*this, rows, out).encode();
  return out;
}

void ChunkRows::copy_row(std::size_t row, Rows& out) const {
  out.begin_row(times[row]);
  for (const Column& column : columns) {
    const std::int64_t value = column.values[row];
    switch (column.tags[row]) {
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
        out.add_boolean(column.tags[row] == CellTag::yes);
        break;
      case CellTag::text:
        out.add_text(texts[static_cast<std::size_t>(value)]);
        break;
    }
  }
}

}  // namespace dunlin
