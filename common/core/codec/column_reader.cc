#include "common/core/codec/column_reader.h"

#include <algorithm>

#include "common/base/text/utf8.h"
#include "common/core/codec/cbor.h"
#include "common/core/codec/int_column.h"
#include "common/core/codec/wrapping.h"
#include "common/core/log/limits.h"

namespace dunlin {

namespace {

// Minimum sizes in canonical CBOR. A tiny payload can expand to a huge number of entries,
// operations, rows and cells. To bound memory, the reader deducts each item's minimum size from a
// budget before allocating the item.
constexpr std::uint64_t kEntryMin = 4;    // bytes of an entry without operations
constexpr std::uint64_t kSamplesMin = 5;  // bytes of an operation without readings
constexpr std::uint64_t kRowMin = 2;      // bytes of a reading that has only a time
// In CBOR a float takes 9 bytes, which is this many more than the smallest value.
constexpr std::uint64_t kRealMore = 8;

constexpr unsigned kSameReal = 0x80;  // the control byte of a real that equals the one before it

// Returns up to eight bytes, with the first one as the most significant.
std::uint64_t first_bytes(const std::uint8_t* from, std::size_t available) {
  if (available >= 8) return __builtin_bswap64(load_le64(from));
  std::uint64_t word = 0;
  for (std::size_t i = 0; i < available; ++i) word |= std::uint64_t{from[i]} << (56 - 8 * i);
  return word;
}

Result<void> check_nans(const PayloadReader& in, const IntColumn& reals) {
  for (const std::int64_t value : reals) {
    const std::uint64_t bits = to_unsigned(value);
    if (is_nan(bits) && bits != kCanonicalNan)
      return in.error(Errc::malformed, "NaN in another form than 7ff8000000000000");
  }
  return {};
}

}  // namespace

Result<void> ColumnReader::spend(std::uint64_t count, std::uint64_t each) {
  std::uint64_t bytes = 0;
  if (__builtin_mul_overflow(count, each, &bytes) || bytes > budget_)
    return in_.error(Errc::too_large, "decoded segment");
  budget_ -= bytes;
  return {};
}

// Fills `out` with `count` integers in [0, limit).
Result<void> ColumnReader::read_below(IntColumn& out, std::size_t count, std::uint64_t limit,
                                      const char* what) {
  out.resize(count);
  DUNLIN_TRY(read_ints(in_, out));
  for (const std::int64_t value : out) {
    if (to_unsigned(value) >= limit) return malformed(what);
  }
  return {};
}

// ---- operations ----

Result<void> ColumnReader::read_shapes() {
  DUNLIN_ASSIGN(const std::uint64_t count, in_.varint());
  if (count > in_.left() / 3) return in_.truncated();
  shapes_.resize(static_cast<std::size_t>(count));
  for (ColumnShape& shape : shapes_) {
    DUNLIN_ASSIGN(shape.stream, in_.varint());
    DUNLIN_ASSIGN(const std::uint8_t has_boot, in_.byte());
    DUNLIN_ASSIGN(shape.fields, in_.varint());
    if (has_boot > 1) return malformed("boot flag");
    if (shape.fields > kFieldsMax) return malformed("more than 256 fields");
    shape.has_boot = has_boot == 1;
  }
  operations_of_.assign(shapes_.size(), 0);
  return {};
}

Result<std::vector<ColumnReader::Operation>> ColumnReader::operations() {
  budget_ = kSegmentDecodedBytesMax;
  DUNLIN_TRY(spend(entries_, kEntryMin));
  DUNLIN_TRY(read_shapes());
  IntColumn per_entry, kinds, raw_sizes;
  DUNLIN_TRY(read_below(per_entry, entries_, kSegmentDecodedBytesMax, "operations"));
  std::uint64_t count = 0;
  for (const std::int64_t each : per_entry) count += to_unsigned(each);
  if (count > budget_) return in_.error(Errc::too_large, "decoded segment");
  DUNLIN_TRY(read_below(kinds, static_cast<std::size_t>(count), shapes_.size() + 1, "shape"));
  const auto raw_count = static_cast<std::size_t>(std::count(kinds.begin(), kinds.end(), 0));
  DUNLIN_TRY(spend(count - raw_count, kSamplesMin));
  if (raw_count > in_.left()) return in_.truncated();
  DUNLIN_TRY(read_below(raw_sizes, raw_count, kSegmentDecodedBytesMax, "operation size"));

  std::vector<Operation> out;
  out.reserve(kinds.size());
  std::size_t raw = 0, used = 0;
  for (std::size_t entry = 0; entry < entries_; ++entry) {
    for (std::int64_t k = 0; k < per_entry[entry]; ++k) {
      const std::int64_t kind = kinds[out.size()];
      if (kind == 0) {
        const std::uint64_t size = to_unsigned(raw_sizes[raw++]);
        DUNLIN_ASSIGN(const ByteView cbor, in_.bytes(size));
        DUNLIN_TRY(spend(size, 1));
        out.push_back({entry, kRaw, cbor});
        continue;
      }
      const auto shape = static_cast<std::size_t>(kind - 1);
      if (shape > used) return malformed("shapes out of order");
      if (shape == used) ++used;
      operations_of_[shape] += 1;
      out.push_back({entry, shape});
    }
  }
  if (used != shapes_.size()) return malformed("a shape that is not used");
  return out;
}

// ---- samples ----

Result<void> ColumnReader::samples(std::size_t shape, SamplesColumns& out, bool with_times) {
  const std::size_t operations = operations_of_[shape];
  const std::uint64_t fields = shapes_[shape].fields;
  out.boots.resize(shapes_[shape].has_boot ? operations : 0);
  DUNLIN_TRY(read_ints(in_, out.boots));
  DUNLIN_TRY(read_below(out.counts, operations, kSegmentDecodedBytesMax, "number of rows"));
  out.rows = 0;
  for (const std::int64_t count : out.counts) {
    DUNLIN_TRY(spend(to_unsigned(count), kRowMin + fields));
    out.rows += static_cast<std::size_t>(count);
  }
  if (fields == 0 && out.rows > 0) return malformed("rows without fields");
  out.times.resize(with_times ? out.rows : 0);
  DUNLIN_TRY(with_times ? read_ints(in_, out.times) : skip_ints(in_, out.rows));
  out.bases.resize(operations);
  return read_ints(in_, out.bases);
}

// Returns the number of integer, real and text cells.
Result<ColumnReader::Kinds> ColumnReader::read_tags(std::size_t rows, CellColumn& out) {
  constexpr auto kTags = static_cast<std::uint64_t>(CellTag::text) + 1;
  out.only.reset();
  out.tags.clear();
  Kinds kinds;
  const auto count = [&](CellTag tag, std::size_t cells) {
    kinds.integers += tag == CellTag::integer ? cells : 0;
    kinds.reals += tag == CellTag::real ? cells : 0;
    kinds.texts += tag == CellTag::text ? cells : 0;
  };
  DUNLIN_ASSIGN(const std::optional<std::int64_t> constant, read_constant(in_));
  if (constant) {
    if (to_unsigned(*constant) >= kTags) return malformed("tag");
    out.only = static_cast<CellTag>(*constant);
    count(*out.only, rows);
    return kinds;
  }
  IntColumn tags;
  DUNLIN_TRY(read_below(tags, rows, kTags, "tag"));
  out.tags.resize(rows);
  for (CellTag* to = out.tags.data(); const std::int64_t tag : tags) {
    *to++ = static_cast<CellTag>(tag);
    count(static_cast<CellTag>(tag), 1);
  }
  return kinds;
}

Result<void> ColumnReader::field(std::size_t rows, CellColumn& out) {
  DUNLIN_ASSIGN(const Kinds kinds, read_tags(rows, out));
  out.mantissas.clear();
  out.integers.resize(kinds.integers);
  DUNLIN_TRY(read_ints(in_, out.integers));
  DUNLIN_TRY(read_reals(out.reals, kinds.reals));
  return read_texts(out, kinds.texts);
}

Result<void> ColumnReader::read_reals(IntColumn& out, std::size_t count) {
  out.resize(count);
  if (count == 0) return {};
  DUNLIN_TRY(spend(count, kRealMore));
  DUNLIN_ASSIGN(const std::uint8_t mode, in_.byte());
  switch (static_cast<RealMode>(mode)) {
    case RealMode::xored:
      DUNLIN_TRY(read_xored(out));
      return check_nans(in_, out);
    case RealMode::dictionary:
      return read_dictionary(out);
    default:
      return malformed("unknown mode of reals");
  }
}

Result<void> ColumnReader::read_xored(IntColumn& out) {
  const ByteView rest = in_.rest();
  std::size_t at = 0;
  std::uint64_t previous = 0;
  const auto fail = [&](const char* what) {
    in_.skip(at);
    return what == nullptr ? in_.truncated() : malformed(what);
  };
  for (std::int64_t& value : out) {
    if (at == rest.size()) return fail(nullptr);
    const unsigned control = rest[at++];
    if (control != kSameReal) {
      const unsigned zeros = control >> 4, significant = control & 15;
      if (significant == 0 || zeros + significant > 8) return fail("control byte of a real");
      if (significant > rest.size() - at) return fail(nullptr);
      const std::uint64_t word = first_bytes(rest.data() + at, rest.size() - at);
      const bool needless = rest[at] == 0 || rest[at + significant - 1] == 0;
      at += significant;
      if (needless) return fail("needless byte of a real");
      previous ^= word >> (64 - 8 * significant) << (64 - 8 * (zeros + significant));
    }
    value = to_signed(previous);
  }
  in_.skip(at);
  return {};
}

Result<void> ColumnReader::read_dictionary(IntColumn& out) {
  DUNLIN_ASSIGN(const std::uint64_t size, in_.varint());
  if (size > out.size()) return malformed("dictionary larger than its column");
  IntColumn entries(static_cast<std::size_t>(size));
  DUNLIN_TRY(read_ints(in_, entries));
  DUNLIN_TRY(read_ints(in_, out));
  std::vector<std::uint8_t> used(entries.size());
  // Through these spans, no store makes the compiler load the members of a vector again.
  const std::span<std::uint8_t> marks(used);
  const std::span<const std::int64_t> reals(entries);
  for (std::int64_t& value : out) {
    if (to_unsigned(value) >= reals.size()) return malformed("dictionary index");
    const auto index = static_cast<std::size_t>(value);
    marks[index] = 1;
    value = reals[index];
  }
  if (std::ranges::adjacent_find(reals, std::greater_equal()) != reals.end())
    return malformed("dictionary out of order");
  if (std::memchr(used.data(), 0, used.size()) != nullptr)
    return malformed("a dictionary entry that is not used");
  // The bits of a NaN sort above those of all other reals of its sign.
  const auto positive = std::ranges::lower_bound(reals, 0);
  const bool may_have_nans = is_nan(to_unsigned(reals.back())) ||
                             (positive != reals.begin() && is_nan(to_unsigned(positive[-1])));
  return may_have_nans ? check_nans(in_, entries) : Result<void>();
}

Result<void> ColumnReader::read_texts(CellColumn& out, std::size_t count) {
  out.texts.clear();
  out.dictionary.clear();
  if (count == 0) return {};
  DUNLIN_ASSIGN(const std::uint64_t size, in_.varint());
  if (size > count) return malformed("dictionary larger than its column");
  IntColumn& sizes = out.texts;  // free until the indices are read
  sizes.reserve(count);
  DUNLIN_TRY(
      read_below(sizes, static_cast<std::size_t>(size), kSegmentDecodedBytesMax, "text size"));
  out.dictionary.resize(sizes.size());
  for (std::string_view* to = out.dictionary.data(); const std::int64_t bytes : sizes) {
    DUNLIN_ASSIGN(const ByteView text, in_.bytes(to_unsigned(bytes)));
    if (!is_utf8(as_text(text))) return malformed("text is not UTF-8");
    *to++ = as_text(text);
  }
  // A tag has one text in all readings of a chunk. Its indices are the constant 0.
  constexpr std::uint8_t kAllZero[] = {static_cast<std::uint8_t>(IntMode::constant), 0};
  if (size == 1 && in_.left() >= 2 && std::ranges::equal(in_.rest().first(2), kAllZero)) {
    in_.skip(2);
    out.texts.clear();
    out.texts.resize(count);
    return spend(count, out.dictionary[0].size());
  }
  out.texts.resize(count);
  DUNLIN_TRY(read_ints(in_, out.texts));
  std::size_t used = 0;
  std::uint64_t text_bytes = 0;
  bool ordered = true;
  const std::span<const std::string_view> dictionary(out.dictionary);
  for (const std::int64_t index : out.texts) {
    if (to_unsigned(index) >= size) return malformed("dictionary index");
    const auto entry = static_cast<std::size_t>(index);
    ordered &= entry <= used;
    used = std::max(used, entry + 1);
    text_bytes += dictionary[entry].size();
  }
  if (!ordered) return malformed("dictionary out of order");
  DUNLIN_TRY(spend(text_bytes, 1));
  if (used != size) return malformed("a dictionary entry that is not used");
  return {};
}

// ---- skipping fields ----

Result<void> ColumnReader::skip_field(std::size_t rows) {
  DUNLIN_ASSIGN(const Kinds kinds, read_tags(rows, skipped_));
  DUNLIN_TRY(skip_ints(in_, kinds.integers));
  DUNLIN_TRY(skip_reals(kinds.reals));
  return skip_texts(kinds.texts);
}

Result<void> ColumnReader::skip_reals(std::size_t count) {
  if (count == 0) return {};
  DUNLIN_ASSIGN(const std::uint8_t mode, in_.byte());
  if (static_cast<RealMode>(mode) == RealMode::dictionary) {
    DUNLIN_ASSIGN(const std::uint64_t size, in_.varint());
    DUNLIN_TRY(skip_ints(in_, static_cast<std::size_t>(size)));
    return skip_ints(in_, count);
  }
  const ByteView rest = in_.rest();
  std::size_t at = 0;
  for (; count > 0 && at < rest.size(); --count) at += 1 + (rest[at] & 15U);
  if (count > 0 || at > rest.size()) return in_.truncated();
  in_.skip(at);
  return {};
}

Result<void> ColumnReader::skip_texts(std::size_t count) {
  if (count == 0) return {};
  DUNLIN_ASSIGN(const std::uint64_t size, in_.varint());
  if (size > count) return malformed("dictionary larger than its column");
  IntColumn& sizes = skipped_.texts;
  DUNLIN_TRY(
      read_below(sizes, static_cast<std::size_t>(size), kSegmentDecodedBytesMax, "text size"));
  for (const std::int64_t bytes : sizes) DUNLIN_TRY(in_.bytes(to_unsigned(bytes)));
  return skip_ints(in_, count);
}

// ---- clocks ----

Result<ColumnReader::Clocks> ColumnReader::clocks() {
  Clocks out;
  DUNLIN_ASSIGN(const std::uint8_t mode, in_.byte());
  if (mode > static_cast<std::uint8_t>(HlcMode::relative)) {
    return malformed("unknown mode of clocks");
  }
  out.mode = static_cast<HlcMode>(mode);
  out.millis.resize(entries_);
  DUNLIN_TRY(read_ints(in_, out.millis));
  DUNLIN_TRY(read_below(out.counters, entries_, 0x10000, "clock counter"));
  return out;
}

Result<void> ColumnReader::end() const {
  if (!in_.at_end()) return malformed("bytes after the payload");
  return {};
}

}  // namespace dunlin
