#include "common/formats/number.h"

#include <bit>
#include <charconv>
#include <cmath>
#include <cstring>
#include <limits>
#include <system_error>

#include "common/base/text/text.h"

namespace dunlin::formats {

namespace {

template <typename T>
std::optional<T> parse_with_sign(std::string_view text) {
  if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
  return number_from<T>(text);
}

// Returns the value of eight digits, or nothing if a byte is no digit.
std::optional<std::uint64_t> eight_digits(const char* bytes) {
  constexpr std::uint64_t kEach = 0x0101010101010101;
  std::uint64_t word = 0;
  std::memcpy(&word, bytes, sizeof word);
  if constexpr (std::endian::native == std::endian::big) word = std::byteswap(word);
  word ^= '0' * kEach;
  if (((word | (word + 0x76 * kEach)) & 0x80 * kEach) != 0) return std::nullopt;
  // Each step joins neighbouring groups of digits.
  word = (word * 10 + (word >> 8)) & 0x00ff00ff00ff00ff;
  word = (word * 100 + (word >> 16)) & 0x0000ffff0000ffff;
  return (word * 10'000 + (word >> 32)) & 0xffffffff;
}

// Parses 8 to 19 digits, such as a timestamp, faster than std::from_chars(). Returns nothing for
// any other text.
std::optional<std::int64_t> long_digits(std::string_view text) {
  if (text.size() < 8 || text.size() > 19) return std::nullopt;
  std::uint64_t value = 0;
  for (; text.size() >= 8; text.remove_prefix(8)) {
    const std::optional<std::uint64_t> eight = eight_digits(text.data());
    if (!eight) return std::nullopt;
    value = value * 100'000'000 + *eight;
  }
  for (const char c : text) {
    if (c < '0' || c > '9') return std::nullopt;
    value = value * 10 + static_cast<std::uint64_t>(c - '0');
  }
  if (value > std::uint64_t{std::numeric_limits<std::int64_t>::max()}) return std::nullopt;
  return static_cast<std::int64_t>(value);
}

constexpr int kDecimalsMax = 18;

// Returns value * 10^n, or nullopt if it does not fit.
std::optional<std::int64_t> scale_up(std::int64_t value, int n) {
  if (value == 0) return 0;
  for (; n > 0; --n) {
    if (__builtin_mul_overflow(value, std::int64_t{10}, &value)) return std::nullopt;
  }
  return value;
}

}  // namespace

std::optional<std::int64_t> parse_integer(std::string_view text) {
  if (const std::optional<std::int64_t> value = long_digits(text)) return value;
  return parse_with_sign<std::int64_t>(text);
}

std::optional<double> parse_real(std::string_view text) {
  const auto value = parse_with_sign<double>(text);
  if (!value || !std::isfinite(*value)) return std::nullopt;
  return value;
}

std::optional<DecimalNumber> parse_decimal(std::string_view text) {
  std::size_t at = 0;
  const bool negative = text.starts_with('-');
  if (negative || text.starts_with('+')) ++at;
  // Collect the digits as a negative number, because an int64 can hold -2^63 but not +2^63.
  std::int64_t mantissa = 0;
  int decimals = 0;
  bool digits = false, point = false;
  for (; at < text.size(); ++at) {
    const char c = text[at];
    if (c == '.' && !point) {
      point = true;
    } else if (c >= '0' && c <= '9') {
      digits = true;
      if (__builtin_mul_overflow(mantissa, std::int64_t{10}, &mantissa) ||
          __builtin_sub_overflow(mantissa, std::int64_t{c - '0'}, &mantissa)) {
        return std::nullopt;
      }
      if (point) ++decimals;
    } else {
      break;
    }
  }
  if (!digits) return std::nullopt;
  if (at < text.size()) {
    if (text[at] != 'e' && text[at] != 'E') return std::nullopt;
    const auto exponent = parse_with_sign<int>(text.substr(at + 1));
    if (!exponent || *exponent > 1000 || *exponent < -1000) return std::nullopt;
    decimals -= *exponent;
  }
  // Drop trailing zeros if there are too many digits.
  while (decimals > kDecimalsMax && mantissa % 10 == 0 && mantissa != 0) {
    mantissa /= 10;
    --decimals;
  }
  if (mantissa == 0 && decimals > kDecimalsMax) decimals = kDecimalsMax;
  if (decimals > kDecimalsMax) return std::nullopt;
  if (decimals < 0) {
    const auto scaled = scale_up(mantissa, -decimals);
    if (!scaled) return std::nullopt;
    mantissa = *scaled;
    decimals = 0;
  }
  if (!negative && __builtin_sub_overflow(std::int64_t{0}, mantissa, &mantissa)) {
    return std::nullopt;
  }
  return DecimalNumber{mantissa, static_cast<std::uint8_t>(decimals)};
}

std::optional<std::int64_t> to_mantissa(DecimalNumber number, std::uint8_t decimals,
                                        bool* rounded) {
  if (number.decimals <= decimals) return scale_up(number.mantissa, decimals - number.decimals);
  std::int64_t divisor = 1;
  for (int i = decimals; i < number.decimals; ++i) divisor *= 10;
  const std::int64_t rest = number.mantissa % divisor;
  std::int64_t value = number.mantissa / divisor;
  if (rest >= divisor - rest && rest > 0) ++value;
  if (rest <= -divisor - rest && rest < 0) --value;
  if (rest != 0 && rounded != nullptr) *rounded = true;
  return value;
}

std::string shortest_text(double value) {
  char buffer[32];
  return {buffer, std::to_chars(buffer, buffer + sizeof buffer, value).ptr};
}

std::optional<std::int64_t> to_mantissa(double value, std::uint8_t decimals) {
  char buffer[64];
  const auto [end, error] = std::to_chars(buffer, buffer + sizeof buffer, value);
  if (error != std::errc()) return std::nullopt;
  const auto number =
      parse_decimal(std::string_view(buffer, static_cast<std::size_t>(end - buffer)));
  if (number) return to_mantissa(*number, decimals);
  // Values below 10^-18 become 0; values above the range of int64 do not fit.
  return std::fabs(value) < 1e-3 ? std::optional<std::int64_t>(0) : std::nullopt;
}

}  // namespace dunlin::formats
