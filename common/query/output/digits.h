#pragma once

#include <algorithm>
#include <bit>
#include <charconv>
#include <cstdint>
#include <cstring>

#include "common/query/results/row_batch.h"

// Writes numbers through a pointer. Each function needs kNumberBytesMax of room, may overwrite all
// of it, and returns the end of its text.

namespace dunlin::query::digits {

inline constexpr std::size_t kNumberBytesMax = 40;
// With more places, a number may be shorter with an exponent.
inline constexpr unsigned kFixedPlacesMax = 6;

// The lengths of readings vary at random, so loops over their digits mostly mispredict. Numbers
// below this limit need none.
inline constexpr std::uint64_t kShortLimit = 100'000'000;

// Returns the eight digits of a short number as bytes from 0 to 9. The lowest byte is the first.
inline std::uint64_t eight_digits(std::uint64_t number) {
  const auto high = static_cast<std::uint32_t>(number) / 10'000;
  const std::uint64_t fours = high | (number - std::uint64_t{high} * 10'000) << 32;
  const std::uint64_t hundreds = (fours * 10'486 >> 20) & 0x7f'0000'007f;
  const std::uint64_t twos = hundreds | (fours - hundreds * 100) << 16;
  const std::uint64_t tens = (twos * 103 >> 10) & 0xf'000f'000f'000f;
  return tens | (twos - tens * 10) << 8;
}

inline void put_eight(char* at, std::uint64_t digits) {
  digits |= 0x3030'3030'3030'3030;
  if constexpr (std::endian::native == std::endian::big) digits = std::byteswap(digits);
  std::memcpy(at, &digits, sizeof digits);
}

inline char* put_sign(char* at, bool is_negative) {
  *at = '-';
  return at + (is_negative ? 1 : 0);
}

inline char* put_integer(char* at, std::int64_t value) {
  const auto bits = static_cast<std::uint64_t>(value);
  const std::uint64_t size = value < 0 ? 0 - bits : bits;
  if (size >= kShortLimit) return std::to_chars(at, at + kNumberBytesMax, value).ptr;
  at = put_sign(at, value < 0);
  const std::uint64_t digits = eight_digits(size);
  const int zeros = std::min(std::countr_zero(digits) / 8, 7);
  put_eight(at, digits >> 8 * zeros);
  return at + 8 - zeros;
}

// Writes size / 10^places, which has at most 15 digits, with at least one place.
// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
inline char* put_fixed(char* at, std::uint64_t size, unsigned places, char point) {
  if (places == 0) {
    size *= 10;
    places = 1;
  }
  const int whole = 8 - static_cast<int>(places);  // among the last eight digits
  const bool is_short = size < kShortLimit;
  if (!is_short) at = put_integer(at, static_cast<std::int64_t>(size / kShortLimit));
  const std::uint64_t digits = eight_digits(is_short ? size : size % kShortLimit);
  const int leading = is_short ? std::min(std::countr_zero(digits) / 8, whole - 1) : 0;
  const int trailing = std::min(std::countl_zero(digits) / 8, static_cast<int>(places) - 1);
  put_eight(at, digits >> 8 * leading);
  at += whole - leading;
  *at++ = point;
  put_eight(at, digits >> 8 * whole);
  return at + places - trailing;
}

// Writes a cell if its column has it as an integer or a short decimal. Otherwise returns null.
// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
inline char* put_cell(char* at, const BatchColumn& column, std::size_t row, char point) {
  using enum BatchColumn::Form;
  if (!column.present.empty() && column.present[row] == 0) return nullptr;
  if (column.form == integers) return put_integer(at, column.integers[row]);
  if (column.form != decimals || column.places > kFixedPlacesMax) return nullptr;
  const std::int64_t mantissa = column.integers[row];
  return put_fixed(put_sign(at, mantissa < 0), static_cast<std::uint64_t>(std::abs(mantissa)),
                   column.places, point);
}

}  // namespace dunlin::query::digits
