#include "common/formats/number_spelling.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

bool is_all_digits(std::string_view text) {
  return std::ranges::all_of(text, [](char c) { return c >= '0' && c <= '9'; });
}

// Replaces typographic blanks, signs and digits. Returns "" for other characters beyond ASCII.
std::string with_ascii_signs(std::string_view text) {
  constexpr std::pair<std::string_view, char> kSigns[] = {{"\u00a0", ' '}, {"\u202f", ' '},
                                                          {"\u2009", ' '}, {"\u2019", '\''},
                                                          {"\u2212", '-'}, {"\u2013", '-'}};
  std::string out;
  while (!text.empty()) {
    if (static_cast<unsigned char>(text[0]) < 0x80) {
      out += text[0];
      text.remove_prefix(1);
    } else if (text.size() > 2 && text.starts_with("\xef\xbc")) {  // the full-width forms
      out += static_cast<char>(static_cast<unsigned char>(text[2]) - 0x60);
      text.remove_prefix(3);
    } else {
      const auto* const sign = std::ranges::find_if(
          kSigns, [&](const auto& each) { return text.starts_with(each.first); });
      if (sign == std::end(kSigns)) return "";
      out += sign->second;
      text.remove_prefix(sign->first.size());
    }
  }
  return out;
}

// Returns whether a text is an integer such as "1.021".
bool has_thousands(std::string_view text, char separator) {
  if (text.size() < 5 || text[0] == '0' || text[0] == separator) return false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const bool is_digit = text[i] >= '0' && text[i] <= '9';
    if ((text.size() - i) % 4 == 0 ? text[i] != separator : !is_digit) return false;
  }
  return true;
}

enum class Simple : std::uint8_t { no, integer, fraction, like_thousands };

// Recognises the usual numbers, such as -21.5, without copying them.
Simple simple_kind_of(std::string_view text) {
  if (text.starts_with('-')) text.remove_prefix(1);
  const std::size_t point = text.find('.');
  if (!is_all_digits(text.substr(0, point))) return Simple::no;
  if (point == text.npos) return Simple::integer;
  if (point == 0 || !is_all_digits(text.substr(point + 1))) return Simple::no;
  return has_thousands(text, '.') ? Simple::like_thousands : Simple::fraction;
}

}  // namespace

std::optional<std::string> plain_number(std::string_view text, char decimal) {
  constexpr std::size_t kBytesMax = 80, kAddressDots = 3;
  if (text.empty() || text.size() > kBytesMax || (text[0] >= 'A' && text[0] <= 'z'))
    return std::nullopt;
  const std::string ascii = with_ascii_signs(text);
  std::string_view rest = without_blanks(ascii);
  std::string out;
  if (rest.starts_with('-') || rest.starts_with('+')) {
    out = rest.substr(0, 1);
    rest.remove_prefix(1);
  } else if (rest.ends_with('-') || (rest.starts_with('(') && rest.ends_with(')'))) {
    out = "-";
    if (rest.ends_with(')')) rest.remove_prefix(1);
    rest.remove_suffix(1);
  }
  const std::string_view exponent = rest.substr(std::min(rest.find_first_of("eE"), rest.size()));
  rest.remove_suffix(exponent.size());
  const std::string_view whole = rest.substr(0, rest.find(decimal));
  const bool has_fraction = whole.size() < rest.size();
  const std::string_view fraction = rest.substr(whole.size() + (has_fraction ? 1 : 0));
  if (!is_all_digits(fraction) || (has_fraction && fraction.empty() && decimal == ','))
    return std::nullopt;
  if (const std::size_t at = whole.find_first_not_of("0123456789"); at != whole.npos) {
    const char separator = whole[at];
    const bool is_address =
        separator == '.' && !has_fraction && whole.size() / 4 >= kAddressDots;  // of IPv4
    if (std::string_view(".,' ").find(separator) == whole.npos || is_address ||
        !has_thousands(whole, separator))
      return std::nullopt;
  }
  std::ranges::copy_if(whole, std::back_inserter(out), [](char c) { return c >= '0'; });
  if (has_fraction) out.append(".").append(fraction);
  out += exponent;
  return parse_real(out) ? std::optional(std::move(out)) : std::nullopt;
}

bool is_spelled_number(std::string_view text) {
  return plain_number(text, '.') || plain_number(text, ',');
}

std::optional<Quantity> split_quantity(std::string_view text) {
  // Dashboards choose a prefix for each value, so all prefixes of a unit lead to the same one.
  constexpr Quantity kScaled[] = {{"W", "W"},   {"Wh", "kWh", -3}, {"V", "V"},    {"A", "A"},
                                  {"VA", "VA"}, {"Hz", "Hz"},      {"var", "var"}};
  constexpr std::pair<std::string_view, int> kPrefixes[] = {{"", 0},  {"k", 3},  {"M", 6},
                                                            {"G", 9}, {"m", -3}, {"µ", -6}};
  constexpr std::string_view kFixed[] = {"°C",  "°F",  "%",    "%H",   "%RH", "°",    "hPa", "mbar",
                                         "bar", "ppm", "ppb",  "lx",   "lux", "m³",   "L",   "l",
                                         "mm",  "m/s", "km/h", "mph",  "dB",  "dBm",  "rpm", "kg",
                                         "€",   "$",   "£",    "W/m²", "psi", "µg/m³"};
  const std::size_t last = text.find_last_of("0123456789");
  if (last == text.npos || last + 1 == text.size()) return std::nullopt;
  const std::string_view number = text.substr(0, last + 1);
  std::string_view unit = without_blanks(text.substr(last + 1));
  if (unit.starts_with("\u00a0")) unit.remove_prefix(2);
  // "12A" may be the number of a house.
  const bool is_name = unit.size() == 1 && last + 2 == text.size() && unit[0] >= 'A';
  if (is_name || !is_spelled_number(number)) return std::nullopt;
  if (const auto* const fixed = std::ranges::find(kFixed, unit); fixed != std::end(kFixed))
    return Quantity{number, *fixed};
  for (const auto& [prefix, exponent] : kPrefixes) {
    if (!unit.starts_with(prefix)) continue;
    const auto* const base =
        std::ranges::find(kScaled, unit.substr(prefix.size()), &Quantity::number);
    if (base != std::end(kScaled)) return Quantity{number, base->unit, base->exponent + exponent};
  }
  return std::nullopt;
}

void NumberSpelling::note(std::string_view text) {
  const Simple simple = simple_kind_of(text);
  if (simple == Simple::fraction) saw_point_ = true;
  if (simple == Simple::like_thousands && point_.example.empty()) point_.example = text;
  if (simple != Simple::no) return;
  const std::optional<std::string> point = plain_number(text, '.'), comma = plain_number(text, ',');
  if (point == comma) return;
  if (point && comma) {
    (text.find(',') == text.npos ? point_ : comma_).example = text;
    return;
  }
  (point ? saw_point_ : saw_comma_) = true;
  saw_thousands_ = saw_thousands_ || text.find(point ? ',' : '.') != text.npos;
}

// Returns the decimal sign of a number such as 1.021 that has `sign`, or 0 if it is ambiguous.
char NumberSpelling::decimal_sign_of(char sign) const {
  if (decimal_comma_) return *decimal_comma_ ? ',' : '.';
  if (saw_point_ && delimiter_ == ',') return '.';
  if (saw_thousands_ && saw_point_ != saw_comma_) return saw_point_ ? '.' : ',';
  // Semicolons suggest decimal commas. Other delimiters suggest points.
  const bool is_likely = (sign == ',') == (delimiter_ == ';');
  const bool saw_same = sign == ',' ? saw_comma_ : saw_point_;
  const bool saw_other = sign == ',' ? saw_point_ : saw_comma_;
  return !saw_other && (saw_same || is_likely) ? sign : '\0';
}

Result<void> NumberSpelling::check() const {
  for (const Doubt* const doubt : {&point_, &comma_}) {
    if (doubt->example.empty()) continue;
    const char decimal = decimal_sign_of(doubt == &point_ ? '.' : ',');
    if (decimal != 0 && (doubt->read_with == 0 || doubt->read_with == decimal)) continue;
    return {Errc::config, excerpt(doubt->example) +
                              " is ambiguous, because it may have a separator of thousands; name "
                              "the decimal sign, \",\" or \".\", with --decimal, or with `decimal` "
                              "in an input"};
  }
  return {};
}

std::string_view NumberSpelling::plain(std::string_view text) {
  const Simple simple = simple_kind_of(text);
  if (simple == Simple::integer || simple == Simple::fraction) return text;
  if (simple == Simple::like_thousands && decimal_sign_of('.') != ',') {
    point_.read_with = '.';
    return text;
  }
  std::optional<std::string> number = plain_number(text, '.'), comma = plain_number(text, ',');
  if (number && comma && number != comma) {
    const char sign = text.find(',') == text.npos ? '.' : ',';
    const char decimal = decimal_sign_of(sign);
    (sign == '.' ? point_ : comma_).read_with = decimal;
    if (decimal == ',') number = std::move(comma);
  } else if (!number && decimal_comma_.value_or(delimiter_ != ',' || !saw_point_)) {
    number = std::move(comma);  // beside commas and decimal points, "3,4" is a list
  }
  if (!number) return text;
  plain_ = *std::move(number);
  return plain_;
}

}  // namespace dunlin::formats
