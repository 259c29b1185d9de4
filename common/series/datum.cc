#include "common/series/datum.h"

#include "common/base/text/text.h"
#include "common/series/warnings/long_integers.h"

namespace dunlin::series {

std::optional<double> number_in_text(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  const std::optional<double> number = number_from<double>(text);
  return number && std::isfinite(*number) ? number : std::nullopt;
}

Datum Datum::of(const Value& value, std::uint8_t places) {
  if (const auto* number = std::get_if<double>(&value)) return of_real(*number, places);
  if (const auto* whole = std::get_if<std::int64_t>(&value)) return of_integer(*whole);
  if (const auto* word = std::get_if<std::string>(&value)) return of_text(*word);
  return {};
}

Value Datum::value() const {
  if (kind == Kind::real) return real;
  if (kind == Kind::text) return std::string(text());
  return is_null() ? Value() : Value(integer);
}

Datum meaning_of(std::string_view text, const Field& declared, bool numeric) {
  // A decimal with more digits than its field allows is stored as text.
  const bool decimal = declared.type == FieldType::decimal;
  const std::optional<double> number = numeric || decimal ? number_in_text(text) : std::nullopt;
  if (!number) return numeric ? Datum() : Datum::of_text(text);
  const std::optional<std::int64_t> whole = number_from<std::int64_t>(text);
  return whole && (!decimal || is_long_integer(*whole)) ? Datum::of_integer(*whole)
                                                        : Datum::of_real(*number);
}

std::optional<std::int64_t> mantissa_of(double number, std::uint8_t decimals) {
  if (decimals >= kPowersOfTen.size()) return std::nullopt;
  const double scaled = number * kPowersOfTen[decimals];
  if (!(std::abs(scaled) < 0x1p53)) return std::nullopt;
  const auto mantissa = static_cast<std::int64_t>(scaled + std::copysign(0.5, scaled));
  return decimal_value(mantissa, decimals) == number ? std::optional(mantissa) : std::nullopt;
}

}  // namespace dunlin::series
