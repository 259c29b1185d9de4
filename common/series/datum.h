#pragma once

#include <cmath>

#include "common/series/scan/segment_rows.h"

// What a stored cell means. docs/reference/sql.md, "Words among numbers", has the rules for users.
namespace dunlin::series {

// The `decimals` of a number that is not a fixed-point decimal.
inline constexpr std::uint8_t kNoDecimals = 255;

// Returns the finite number that a text spells, such as "9.5". Returns nothing for a word.
std::optional<double> number_in_text(std::string_view text);

// One value in 16 bytes. It does not own its text; Value is the form that does.
struct Datum {
  enum class Kind : std::uint8_t { null, boolean, text, integer, real };

  Kind kind = Kind::null;
  std::uint8_t decimals = kNoDecimals;  // the places of a decimal, which is a real; 0 for integers
  std::uint32_t size = 0;               // of the text
  union {
    std::int64_t integer = 0;  // also a boolean, as 0 or 1
    double real;
    const char* data;
  };

  static Datum of_boolean(bool value) { return {Kind::boolean, 0, 0, {value ? 1 : 0}}; }
  static Datum of_integer(std::int64_t value) { return {Kind::integer, 0, 0, {value}}; }
  static Datum of_real(double value, std::uint8_t places = kNoDecimals) {
    return {Kind::real, places, 0, {.real = value}};
  }
  static Datum of_decimal(std::int64_t mantissa, std::uint8_t places) {
    return of_real(decimal_value(mantissa, places), places);
  }
  static Datum of_text(std::string_view value) {
    return {
        Kind::text, kNoDecimals, static_cast<std::uint32_t>(value.size()), {.data = value.data()}};
  }
  static Datum of(const Value& value, std::uint8_t places = kNoDecimals);

  bool is_null() const { return kind == Kind::null; }
  bool is_number() const { return kind >= Kind::integer; }
  // Converts a number or a boolean.
  double number() const { return kind == Kind::real ? real : static_cast<double>(integer); }
  std::string_view text() const { return {data, size}; }
  // Returns what an aggregate of numbers takes: a number, a boolean, or a text that spells a
  // number.
  std::optional<double> as_number() const {
    if (kind == Kind::text) return number_in_text(text());
    return is_null() ? std::nullopt : std::optional(number());
  }
  Value value() const;  // returns a copy in which a boolean is an integer
};

// Returns what a stored text means. In a `numeric` field (Catalog::Shape::Traits), it is the number
// that it spells, and a word is missing.
Datum meaning_of(std::string_view text, const Field& declared, bool numeric);

// Returns what a stored cell means. Every reader of readings uses this function. Pass false for
// `numeric` to see texts as they are stored.
[[gnu::always_inline]] inline Datum meaning_of(const FieldColumn& column, std::size_t row,
                                               const Field& declared, bool numeric) {
  switch (column.tag(row)) {
    case CellTag::missing:
      break;
    case CellTag::integer:
      if (declared.type != FieldType::decimal) return Datum::of_integer(column.integer(row));
      return Datum::of_decimal(column.integer(row), declared.decimals);
    case CellTag::real:
      return std::isnan(column.real(row)) ? Datum() : Datum::of_real(column.real(row));
    case CellTag::no:
    case CellTag::yes:
      return Datum::of_boolean(column.tag(row) == CellTag::yes);
    case CellTag::text:
      return meaning_of(column.text(row), declared, numeric);
  }
  return {};
}

// Returns a cell as it is stored, for those who copy readings elsewhere.
inline Value stored_value(const FieldColumn& column, std::size_t row, const Field& declared) {
  return meaning_of(column, row, declared, false).value();
}

// Returns number * 10^decimals as an integer, or nothing if the conversion would lose precision.
std::optional<std::int64_t> mantissa_of(double number, std::uint8_t decimals);

}  // namespace dunlin::series
