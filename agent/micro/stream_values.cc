#include "stream_values.h"

namespace dunlin::micro {

namespace {

constexpr size_t kNameMax = 64;

bool is_name(const char* text) {
  const Bytes name = bytes_of(text);
  for (size_t i = 0; i < name.size; ++i) {
    const uint8_t c = name.data[i];
    const bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
    if (!letter && (i == 0 || (c != '_' && (c < '0' || c > '9')))) return false;
  }
  return name.size > 0 && name.size <= kNameMax;
}

// A gateway would refuse the whole segment for one malformed text (RFC 3629).
bool is_utf8(const Bytes& text) {
  static constexpr uint32_t kLeast[] = {0, 0x80, 0x800, 0x10000};
  for (size_t i = 0; i < text.size;) {
    uint32_t code = text.data[i++];
    if (code < 0x80) continue;
    if (code < 0xc0 || code > 0xf4) return false;
    const size_t more = code < 0xe0 ? 1 : code < 0xf0 ? 2 : 3;
    code &= 0x3fU >> more;
    for (size_t k = 0; k < more; ++k) {
      if (i == text.size || (text.data[i] & 0xc0) != 0x80) return false;
      code = code << 6 | (text.data[i++] & 0x3fU);
    }
    if (code < kLeast[more] || code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) return false;
  }
  return true;
}

template <typename Named>
bool have_unique_names(const Named* items, size_t count, size_t count_max) {
  if (items == nullptr || count == 0 || count > count_max) return false;
  for (size_t i = 0; i < count; ++i) {
    if (!is_name(items[i].name)) return false;
    for (size_t k = 0; k < i; ++k) {
      if (equal(bytes_of(items[i].name), bytes_of(items[k].name))) return false;
    }
  }
  return true;
}

bool is_valid(const dunlin_micro_field& field) {
  const Bytes unit = bytes_of(field.unit);
  return static_cast<unsigned>(field.type) <= DUNLIN_MICRO_TAG &&
         static_cast<unsigned>(field.kind) <= DUNLIN_MICRO_STATE &&
         field.decimals <= (field.type == DUNLIN_MICRO_DECIMAL ? 9 : 0) && unit.size <= kNameMax &&
         is_utf8(unit);
}

uint64_t bits_of(double real) {
  uint64_t bits;
  memcpy(&bits, &real, sizeof bits);
  return bits;
}

// These two look at the bits, so that they also work with -ffast-math.
constexpr uint64_t kInfinityUnsigned = uint64_t{0x7ff} << 53;
bool is_nan(double real) {
  return bits_of(real) << 1 > kInfinityUnsigned;
}
bool is_finite(double real) {
  return bits_of(real) << 1 < kInfinityUnsigned;
}

// Computes the cell of an integer or decimal field. Returns false if there is none.
bool to_mantissa(const dunlin_micro_field& field, const dunlin_micro_value& value, int64_t& out) {
  int32_t scale = 1;
  for (uint8_t i = 0; i < field.decimals; ++i) scale *= 10;
  if (value.type == DUNLIN_MICRO_INTEGER)
    return !__builtin_mul_overflow(value.as.integer, int64_t{scale}, &out);
  const double scaled = value.as.real * scale;
  if (scaled <= -9e18 || scaled >= 9e18) return false;
  out = static_cast<int64_t>(scaled);
  const double fraction = scaled - static_cast<double>(out);
  out += fraction >= 0.5 ? 1 : fraction <= -0.5 ? -1 : 0;
  return field.type == DUNLIN_MICRO_DECIMAL || fraction == 0;
}

}  // namespace

bool streams_are_valid(const dunlin_micro_stream* streams, size_t count) {
  if (!have_unique_names(streams, count, DUNLIN_MICRO_STREAMS_MAX)) return false;
  size_t bytes = 0;
  for (const dunlin_micro_stream* stream = streams; stream < streams + count; ++stream) {
    if (!have_unique_names(stream->fields, stream->field_count, DUNLIN_MICRO_FIELDS_MAX))
      return false;
    bytes += 24 + strlen(stream->name);
    for (size_t i = 0; i < stream->field_count; ++i) {
      const dunlin_micro_field& field = stream->fields[i];
      if (!is_valid(field)) return false;
      bytes += 8 + strlen(field.name) + bytes_of(field.unit).size;
    }
  }
  return bytes <= DUNLIN_MICRO_SCHEMA_BYTES_MAX;
}

void write_schema(Writer& out, const dunlin_micro_stream& stream) {
  out.text(stream.name).array(stream.field_count);
  for (size_t i = 0; i < stream.field_count; ++i) {
    const dunlin_micro_field& field = stream.fields[i];
    const bool has_kind = field.kind != DUNLIN_MICRO_ANY_KIND;
    out.array(has_kind ? 7 : 4)
        .text(field.name)
        .number(field.type)
        .text(field.unit)
        .number(field.decimals);
    if (has_kind) out.number(field.kind).text("").array(0);
  }
}

void write_cell(Writer& out, const dunlin_micro_field& field, const dunlin_micro_value& value) {
  const bool real = value.type == DUNLIN_MICRO_REAL, text = value.type == DUNLIN_MICRO_TEXT;
  const bool number = value.type == DUNLIN_MICRO_INTEGER || (real && is_finite(value.as.real));
  int64_t mantissa = 0;
  if ((real && is_nan(value.as.real)) || (text && value.as.text == nullptr)) {
    out.byte(kNull);
  } else if (text && field.type >= DUNLIN_MICRO_TEXT && is_utf8(bytes_of(value.as.text))) {
    out.text(value.as.text);
  } else if (value.type == DUNLIN_MICRO_BOOL && field.type == DUNLIN_MICRO_BOOL) {
    out.boolean(value.as.integer != 0);
  } else if (number && field.type == DUNLIN_MICRO_REAL) {
    out.byte(kReal).big_endian(
        bits_of(real ? value.as.real : static_cast<double>(value.as.integer)), 8);
  } else if (number && field.type <= DUNLIN_MICRO_DECIMAL && to_mantissa(field, value, mantissa)) {
    out.integer(static_cast<uint64_t>(mantissa));
  } else {
    out.fail();
  }
}

}  // namespace dunlin::micro
