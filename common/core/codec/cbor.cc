#include "common/core/codec/cbor.h"

#include <cbor.h>

#include <array>
#include <bit>
#include <cstring>
#include <string>

#include "common/base/big_endian.h"
#include "common/base/check.h"
#include "common/base/row_parts.h"
#include "common/base/text/utf8.h"
#include "common/core/codec/small_arrays.h"
#include "common/core/codec/wrapping.h"

namespace dunlin {

namespace {
constexpr std::size_t kHeadMax = 9;

template <typename Encode>
void append_head(Bytes& out, Encode encode) {
  std::uint8_t head[kHeadMax];
  const std::size_t size = encode(head, kHeadMax);
  out.insert(out.end(), head, head + size);
}

// The first bytes of items (RFC 8949, section 3).
constexpr std::uint8_t kCborUint = 0x00, kCborNegative = 0x20, kCborText = 0x60, kCborArray = 0x80;
constexpr std::uint8_t kCborFalse = 0xf4, kCborTrue = 0xf5, kCborNull = 0xf6, kCborDouble = 0xfb;

// Writes the shortest head, and returns its end. May overwrite up to kHeadMax bytes.
inline std::uint8_t* put_head(std::uint8_t* to, std::uint8_t major, std::uint64_t value) {
  if (value < 24) {
    *to = static_cast<std::uint8_t>(major | value);
    return to + 1;
  }
  const int size_log = (value > 0xff) + (value > 0xffff) + (value > 0xffffffff);
  *to = static_cast<std::uint8_t>(major | (24 + size_log));
  put_be64(to + 1, value << (64 - (8 << size_log)));
  return to + 1 + (1 << size_log);
}

inline std::uint8_t* put_integer(std::uint8_t* to, std::int64_t value) {
  return value >= 0 ? put_head(to, kCborUint, to_unsigned(value))
                    : put_head(to, kCborNegative, ~to_unsigned(value));
}

// Writes any cell but a text.
inline std::uint8_t* put_cell(std::uint8_t* to, const Cell& cell) {
  if (cell.kind == Cell::Kind::integer) return put_integer(to, cell.integer);
  if (cell.kind == Cell::Kind::real) {
    const auto bits = std::bit_cast<std::uint64_t>(cell.real);
    *to = kCborDouble;
    put_be64(to + 1, is_nan(bits) ? kCanonicalNan : bits);
    return to + kHeadMax;
  }
  // One more test of equality would make compilers use a jump table, which is slow in many VMs.
  *to = cell.kind < Cell::Kind::boolean ? kCborNull : cell.boolean ? kCborTrue : kCborFalse;
  return to + 1;
}
}  // namespace

void CborWriter::rows(const Rows& rows, std::int64_t base) {
  // A copy of a fixed size needs no call and no branch.
  constexpr std::size_t kShortText = 32;
  // After a check, the buffer has room for one cell or for the start of a row.
  std::array<std::uint8_t, 2048> buffer;
  const std::uint8_t* const full = buffer.data() + buffer.size() - (kHeadMax + kShortText);
  std::uint8_t* to = buffer.data();
  const auto flush = [&](std::uint8_t* end) {
    out_.insert(out_.end(), buffer.data(), end);
    return buffer.data();
  };
  const std::size_t fields = rows.fields();
  const ByteView texts = as_bytes(RowParts::text(rows));
  const Cell* cell = RowParts::cells(rows).data();
  for (const std::int64_t time : rows.times()) {
    if (to > full) to = flush(to);
    to = put_integer(put_head(to, kCborArray, fields + 1), wrapping_sub(time, base));
    for (const Cell* const end = cell + fields; cell != end; ++cell) {
      if (to > full) to = flush(to);
      if (cell->kind != Cell::Kind::text) {
        to = put_cell(to, *cell);
        continue;
      }
      const auto offset = static_cast<std::size_t>(cell->text_offset);
      const std::size_t size = cell->text_size;
      const std::uint8_t* const text = texts.data() + offset;
      to = put_head(to, kCborText, size);
      if (size > kShortText) {
        to = flush(to);
        out_.insert(out_.end(), text, text + size);
        continue;
      }
      if (offset + kShortText <= texts.size()) {
        std::memcpy(to, text, kShortText);
      } else {
        copy_bytes(to, text, size);
      }
      to += size;
    }
  }
  flush(to);
}

void CborWriter::array(std::uint64_t items) {
  append_head(out_, [count = static_cast<std::size_t>(items)](auto* p, std::size_t n) {
    return cbor_encode_array_start(count, p, n);
  });
}
void CborWriter::uint(std::uint64_t value) {
  append_head(out_, [&](auto* p, std::size_t n) { return cbor_encode_uint(value, p, n); });
}
void CborWriter::integer(std::int64_t value) {
  if (value >= 0) return uint(static_cast<std::uint64_t>(value));
  // CBOR stores a negative integer n as the unsigned number -1 - n.
  const auto magnitude = ~static_cast<std::uint64_t>(value);
  append_head(out_, [&](auto* p, std::size_t n) { return cbor_encode_negint(magnitude, p, n); });
}
void CborWriter::bytes(ByteView value) {
  append_head(out_, [&](auto* p, std::size_t n) {
    return cbor_encode_bytestring_start(value.size(), p, n);
  });
  out_.insert(out_.end(), value.begin(), value.end());
}
void CborWriter::text(std::string_view value) {
  append_head(out_,
              [&](auto* p, std::size_t n) { return cbor_encode_string_start(value.size(), p, n); });
  out_.insert(out_.end(), value.begin(), value.end());
}
void CborWriter::boolean(bool value) {
  append_head(out_, [&](auto* p, std::size_t n) { return cbor_encode_bool(value, p, n); });
}
void CborWriter::null() {
  append_head(out_, [](auto* p, std::size_t n) { return cbor_encode_null(p, n); });
}
void CborWriter::real(double value) {
  // Replace every NaN with the one bit pattern that our format allows.
  const auto bits = std::bit_cast<std::uint64_t>(value);
  const double plain = is_nan(bits) ? std::bit_cast<double>(kCanonicalNan) : value;
  append_head(out_, [&](auto* p, std::size_t n) { return cbor_encode_double(plain, p, n); });
}

void CborWriter::raw(ByteView item) {
  out_.insert(out_.end(), item.begin(), item.end());
}

struct CborReader::Item {
  Type type = Type::end;
  // Depending on the type, holds an integer's magnitude, an array's length, a float's bits or a
  // bool.
  std::uint64_t value = 0;
  std::size_t head_size = 0;  // bytes that libcbor read
  const std::uint8_t* data = nullptr;
  std::size_t size = 0;  // length of a string
};

namespace {

struct Seen {
  CborReader::Type type = CborReader::Type::end;
  std::uint64_t value = 0;
  const std::uint8_t* data = nullptr;
  std::size_t size = 0;
};

void see(void* context, CborReader::Type type, std::uint64_t value) {
  auto& seen = *static_cast<Seen*>(context);
  seen.type = type;
  seen.value = value;
}
void see_string(void* context, CborReader::Type type, const std::uint8_t* data,
                std::uint64_t size) {
  auto& seen = *static_cast<Seen*>(context);
  seen.type = type;
  seen.data = data;
  seen.size = static_cast<std::size_t>(size);  // see is_beyond_size_t()
}

// Sets callbacks for the supported CBOR types only. The reader therefore rejects maps, tags, half
// and single floats, undefined, and indefinite lengths.
cbor_callbacks make_callbacks() {
  using Type = CborReader::Type;
  cbor_callbacks c = cbor_empty_callbacks;
  c.uint8 = [](void* x, std::uint8_t v) { see(x, Type::uint, v); };
  c.uint16 = [](void* x, std::uint16_t v) { see(x, Type::uint, v); };
  c.uint32 = [](void* x, std::uint32_t v) { see(x, Type::uint, v); };
  c.uint64 = [](void* x, std::uint64_t v) { see(x, Type::uint, v); };
  c.negint8 = [](void* x, std::uint8_t v) { see(x, Type::negative, v); };
  c.negint16 = [](void* x, std::uint16_t v) { see(x, Type::negative, v); };
  c.negint32 = [](void* x, std::uint32_t v) { see(x, Type::negative, v); };
  c.negint64 = [](void* x, std::uint64_t v) { see(x, Type::negative, v); };
  // Lengths are size_t in libcbor 0.8, and uint64_t later.
  c.byte_string = [](void* x, cbor_data d, auto n) { see_string(x, Type::bytes, d, n); };
  c.string = [](void* x, cbor_data d, auto n) { see_string(x, Type::text, d, n); };
  c.array_start = [](void* x, auto v) { see(x, Type::array, v); };
  c.boolean = [](void* x, bool v) { see(x, Type::boolean, v ? 1 : 0); };
  c.null = [](void* x) { see(x, Type::null, 0); };
  c.float8 = [](void* x, double v) { see(x, Type::real, std::bit_cast<std::uint64_t>(v)); };
  return c;
}

// Returns whether the length of a string or array exceeds size_t. libcbor would truncate such a
// length, and no valid input has one.
bool is_beyond_size_t(ByteView item) {
  if (sizeof(std::size_t) == 8 || item.size() < kHeadMax) return false;
  const int major = item[0] >> 5;
  if (major < 2 || major > 4 || (item[0] & 0x1f) != 27) return false;
  return (item[1] | item[2] | item[3] | item[4]) != 0;
}

std::size_t shortest_head(std::uint64_t value) {
  if (value < 24) return 1;
  if (value <= 0xff) return 2;
  if (value <= 0xffff) return 3;
  if (value <= 0xffffffff) return 5;
  return 9;
}

std::string_view name_of(CborReader::Type type) {
  using Type = CborReader::Type;
  switch (type) {
    case Type::uint:
      return "an unsigned integer";
    case Type::negative:
      return "a negative integer";
    case Type::bytes:
      return "a byte string";
    case Type::text:
      return "text";
    case Type::array:
      return "an array";
    case Type::boolean:
      return "a bool";
    case Type::null:
      return "null";
    case Type::real:
      return "a 64-bit float";
    case Type::end:
      break;
  }
  return "the end";
}

}  // namespace

std::size_t cbor_size(std::int64_t value) {
  return shortest_head(value >= 0 ? static_cast<std::uint64_t>(value)
                                  : ~static_cast<std::uint64_t>(value));
}

Error CborReader::error(Errc code, std::string_view what) const {
  return {code, std::string(what) + " at offset " + std::to_string(offset_)};
}

CborReader::Type CborReader::peek() const {
  if (at_end()) return Type::end;
  const std::uint8_t byte = input_[offset_];
  switch (byte >> 5) {
    case 0:
      return Type::uint;
    case 1:
      return Type::negative;
    case 2:
      return Type::bytes;
    case 3:
      return Type::text;
    case 4:
      return Type::array;
    case 7:
      if (byte == 0xf4 || byte == 0xf5) return Type::boolean;
      if (byte == 0xf6) return Type::null;
      if (byte == 0xfb) return Type::real;
      break;
    default:
      break;
  }
  return Type::end;
}

Result<CborReader::Item> CborReader::next(Type expected, std::string_view what) {
  static const cbor_callbacks kCallbacks = make_callbacks();
  if (at_end()) return error(Errc::truncated, std::string("expected ") + std::string(what));
  const ByteView rest = input_.subspan(offset_);
  if (is_beyond_size_t(rest)) return error(Errc::truncated, "item cut short");
  Seen seen;
  const cbor_decoder_result result =
      cbor_stream_decode(rest.data(), rest.size(), &kCallbacks, &seen);
  if (result.status == CBOR_DECODER_NEDATA) return error(Errc::truncated, "item cut short");
  if (result.status != CBOR_DECODER_FINISHED || seen.type != expected) {
    return error(Errc::malformed, "expected " + std::string(what));
  }
  Item item{seen.type, seen.value, result.read - seen.size, seen.data, seen.size};
  const bool sized = expected != Type::boolean && expected != Type::null && expected != Type::real;
  const std::uint64_t head_value = seen.data != nullptr ? seen.size : seen.value;
  if (sized && item.head_size != shortest_head(head_value)) {
    return error(Errc::malformed, "not in its shortest form");
  }
  offset_ += result.read;
  return item;
}

Result<std::uint64_t> CborReader::array() {
  DUNLIN_ASSIGN(const Item item, next(Type::array, name_of(Type::array)));
  if (item.value > input_.size() - offset_)
    return error(Errc::truncated, "array longer than the input");
  return item.value;
}

Result<void> CborReader::array_of(std::uint64_t items) {
  DUNLIN_ASSIGN(const std::uint64_t found, array());
  if (found != items) {
    return error(Errc::malformed, "an array of " + std::to_string(found) + " items instead of " +
                                      std::to_string(items));
  }
  return {};
}

Result<std::uint64_t> CborReader::uint() {
  DUNLIN_ASSIGN(const Item item, next(Type::uint, name_of(Type::uint)));
  return item.value;
}

Result<std::int64_t> CborReader::integer() {
  const bool negative = peek() == Type::negative;
  DUNLIN_ASSIGN(const Item item, next(negative ? Type::negative : Type::uint, "an integer"));
  if (item.value > 0x7fffffffffffffffULL) return error(Errc::malformed, "integer beyond 64 bits");
  const auto value = static_cast<std::int64_t>(item.value);
  return negative ? -1 - value : value;
}

Result<ByteView> CborReader::bytes() {
  DUNLIN_ASSIGN(const Item item, next(Type::bytes, name_of(Type::bytes)));
  return ByteView{item.data, item.size};
}

Result<void> CborReader::bytes_into(std::span<std::uint8_t> out) {
  DUNLIN_ASSIGN(const ByteView found, bytes());
  if (found.size() != out.size()) {
    return error(Errc::malformed, "a byte string of " + std::to_string(found.size()) +
                                      " bytes instead of " + std::to_string(out.size()));
  }
  std::memcpy(out.data(), found.data(), out.size());
  return {};
}

Result<std::string_view> CborReader::text() {
  DUNLIN_ASSIGN(const Item item, next(Type::text, name_of(Type::text)));
  const std::string_view text = as_text({item.data, item.size});
  if (!is_utf8(text)) return error(Errc::malformed, "text is not UTF-8");
  return text;
}

Result<bool> CborReader::boolean() {
  DUNLIN_ASSIGN(const Item item, next(Type::boolean, name_of(Type::boolean)));
  return item.value != 0;
}

Result<void> CborReader::null() {
  DUNLIN_TRY(next(Type::null, name_of(Type::null)));
  return {};
}

Result<double> CborReader::real() {
  // libcbor preserves the bits of a double, so we can detect non-canonical NaNs.
  DUNLIN_ASSIGN(const Item item, next(Type::real, name_of(Type::real)));
  if (is_nan(item.value) && item.value != kCanonicalNan) {
    return error(Errc::malformed, "NaN in another form than 7ff8000000000000");
  }
  return std::bit_cast<double>(item.value);
}

Result<ByteView> CborReader::skip(int depth) {
  const std::size_t start = offset_;
  switch (peek()) {
    case Type::uint:
      DUNLIN_TRY(next(Type::uint, ""));
      break;
    case Type::negative:
      DUNLIN_TRY(next(Type::negative, ""));
      break;
    case Type::bytes:
      DUNLIN_TRY(bytes());
      break;
    case Type::text:
      DUNLIN_TRY(text());
      break;
    case Type::boolean:
      DUNLIN_TRY(boolean());
      break;
    case Type::null:
      DUNLIN_TRY(null());
      break;
    case Type::real:
      DUNLIN_TRY(real());
      break;
    case Type::array: {
      if (depth == 0) return error(Errc::malformed, "arrays nested too deep");
      DUNLIN_ASSIGN(const std::uint64_t items, array());
      for (std::uint64_t i = 0; i < items; ++i) DUNLIN_TRY(skip(depth - 1));
      break;
    }
    case Type::end:
      return error(at_end() ? Errc::truncated : Errc::malformed, "expected an item");
  }
  return input_.subspan(start, offset_ - start);
}

Result<void> CborReader::finish() const {
  if (!at_end()) return error(Errc::malformed, "bytes after the end");
  return {};
}

}  // namespace dunlin
