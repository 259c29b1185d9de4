#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace dunlin::formats {

// Parse numbers, independently of the locale. The whole text must be a number; a leading '+' is
// allowed.

std::optional<std::int64_t> parse_integer(std::string_view text);
std::optional<double> parse_real(std::string_view text);  // refuses NaN and infinity

// An exact decimal number: mantissa / 10^decimals. "1.50" has two decimals, "2e3" none.
struct DecimalNumber {
  std::int64_t mantissa = 0;
  std::uint8_t decimals = 0;  // digits after the point, at most 18
};

// Parses [+-]digits[.digits][e[+-]digits]. Returns nullopt for anything else and for numbers that
// do not fit.
std::optional<DecimalNumber> parse_decimal(std::string_view text);

// Returns the mantissa of `number` with `decimals` digits after the point. Rounds half away from
// zero and then sets `*rounded`. Returns nullopt if the result does not fit.
std::optional<std::int64_t> to_mantissa(DecimalNumber number, std::uint8_t decimals,
                                        bool* rounded = nullptr);

// Returns the shortest text that parses as the same double.
std::string shortest_text(double value);

// Converts a double to a mantissa, using its shortest text: 21.5 with two decimals is 2150.
std::optional<std::int64_t> to_mantissa(double value, std::uint8_t decimals);

}  // namespace dunlin::formats
