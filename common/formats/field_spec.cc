#include "common/formats/field_spec.h"

#include <algorithm>
#include <array>
#include <optional>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/core/log/limits.h"
#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

template <std::size_t N>
bool any_of(std::string_view text, const std::array<std::string_view, N>& words) {
  return std::find(words.begin(), words.end(), text) != words.end();
}

}  // namespace

Result<void> parse_field_type(std::string_view text, Field& field) {
  if (text.starts_with("decimal(") && text.ends_with(')')) {
    const auto decimals = parse_integer(text.substr(8, text.size() - 9));
    if (!decimals || *decimals < 0 || *decimals > 18) {
      return {Errc::invalid_argument, "decimal(n) takes 0 to 18 digits"};
    }
    field.type = FieldType::decimal;
    field.decimals = static_cast<std::uint8_t>(*decimals);
    return {};
  }
  DUNLIN_ASSIGN(field.type, field_type_from(text));
  if (field.type == FieldType::decimal) {
    return {Errc::invalid_argument, "decimal needs the number of decimals, as in decimal(2)"};
  }
  return {};
}

Result<void> check_field_name(std::string_view name) {
  if (name.empty()) return {Errc::malformed, "a field has no name"};
  if (name.size() > kNameBytesMax) {
    return {Errc::too_large, "the field name " + excerpt(name) + " is longer than 128 bytes"};
  }
  const bool control = std::any_of(name.begin(), name.end(), [](char c) {
    return static_cast<unsigned char>(c) < ' ' || c == '\x7f';
  });
  if (control || !is_utf8(name)) {
    return {Errc::malformed, "the field name " + excerpt(name) + " is not printable UTF-8"};
  }
  return {};
}

Result<void> check_measurement(std::string_view name) {
  if (!name.starts_with('@') && check_field_name(name).ok()) return {};
  return {Errc::malformed, "a measurement has 1 to 128 printable bytes, and does not begin with @"};
}

Result<FieldSpec> parse_field_spec(std::string_view text) {
  FieldSpec spec;
  const std::size_t first = text.find(':');
  spec.field.name = text.substr(0, first);
  DUNLIN_TRY(check_field_name(spec.field.name));
  spec.inferred = first == std::string_view::npos;
  if (spec.inferred) return spec;
  text.remove_prefix(first + 1);
  const std::size_t second = text.find(':');
  DUNLIN_TRY(parse_field_type(text.substr(0, second), spec.field));
  if (second != std::string_view::npos) spec.field.unit = text.substr(second + 1);
  if (spec.field.type == FieldType::tag && !spec.field.unit.empty())
    return Error{Errc::invalid_argument, "a tag has no unit"};
  if (spec.field.unit.size() > kNameBytesMax || !is_utf8(spec.field.unit)) {
    return Error{Errc::invalid_argument, "the unit is longer than 128 bytes or not UTF-8"};
  }
  return spec;
}

std::vector<std::string> tags_key(config::Table& table, const std::vector<std::string>& allowed) {
  std::vector<std::string> tags;
  for (const std::string& name : table.texts("tags")) {
    if (const Result<void> valid = check_field_name(name); !valid.ok()) {
      table.add_error("tags", valid.error().context);
    } else if (std::ranges::count(tags, name) > 0) {
      table.add_error("tags", "names " + excerpt(name) + " twice");
    } else if (!allowed.empty() && std::ranges::count(allowed, name) == 0) {
      std::string names;
      for (const std::string& each : allowed)
        names += (names.empty() ? "" : " and ") + excerpt(each);
      table.add_error("tags", "this input has only " + names + "; see also fixed_tags");
    } else {
      tags.push_back(name);
    }
  }
  return tags;
}

Result<bool> parse_boolean(std::string_view text) {
  constexpr std::array<std::string_view, 6> kTrue = {"t", "T", "true", "True", "TRUE", "1"};
  constexpr std::array<std::string_view, 6> kFalse = {"f", "F", "false", "False", "FALSE", "0"};
  if (any_of(text, kTrue)) return true;
  if (any_of(text, kFalse)) return false;
  return Error{Errc::malformed, excerpt(text) + " is neither true nor false"};
}

namespace {

void set_integer(NamedValue& value, std::int64_t integer) {
  value.cell.kind = Cell::Kind::integer;
  value.cell.integer = integer;
}

void set_real(NamedValue& value, double real) {
  value.cell.kind = Cell::Kind::real;
  value.cell.real = real;
}

void set_text(NamedValue& value, std::string_view text) {
  value.cell.kind = Cell::Kind::text;
  value.text = text;
}

// Returns the digits of a number without sign, point, exponent, and the zeros at both ends.
std::string significant_digits(std::string_view number) {
  std::string digits(number.substr(0, number.find_first_of("eE")));
  std::erase_if(digits, [](char c) { return c < '0' || c > '9'; });
  digits.erase(0, digits.find_first_not_of('0'));
  return digits.erase(digits.find_last_not_of('0') + 1);
}

std::optional<std::int64_t> mantissa_of(std::string_view text, const Field& field) {
  const auto number = parse_decimal(text);
  bool rounded = false;
  if (number) {
    const auto mantissa = to_mantissa(*number, field.decimals, &rounded);
    return rounded && field.type == FieldType::int64 ? std::nullopt : mantissa;
  }
  // Fall back to floating point: a printed double may have too many digits for an int64.
  const auto real = field.type == FieldType::decimal ? parse_real(text) : std::nullopt;
  return real ? to_mantissa(*real, field.decimals) : std::nullopt;
}

}  // namespace

Result<void> read_value(std::string_view text, NamedValue& value) {
  value.cell = Cell();
  value.text.clear();
  const Field& field = value.field;
  if (field.type != FieldType::text && !value.is_tag()) text = without_blanks(text);
  if (value.is_tag() ? text.empty() : is_missing(text)) return {};
  const auto wrong = [&](const char* what) -> Error {
    const Error error{Errc::malformed, field.name + ": " + excerpt(text) + " is not " + what};
    const Field declared = field;
    guess_value(text, value);
    if (value.cell.kind == Cell::Kind::text && declared.type != FieldType::boolean) {
      value.cell = Cell();
      value.text.clear();
      value.field = declared;
    }
    return error;
  };
  switch (field.type) {
    case FieldType::float64: {
      const auto real = parse_real(text);
      if (!real) return wrong("a finite number");
      set_real(value, *real);
      return {};
    }
    case FieldType::int64:
    case FieldType::decimal: {
      const auto mantissa = mantissa_of(text, field);
      if (!mantissa) {
        return wrong(field.type == FieldType::int64 ? "a 64-bit integer" : "a decimal that fits");
      }
      set_integer(value, *mantissa);
      return {};
    }
    case FieldType::boolean: {
      const bool on = text == "ON" || text == "on", off = text == "OFF" || text == "off";
      const Result<bool> boolean = on || off ? Result<bool>(on) : parse_boolean(text);
      if (!boolean.ok()) return wrong("true, false, on or off");
      value.cell.kind = Cell::Kind::boolean;
      value.cell.boolean = *boolean;
      return {};
    }
    case FieldType::text:
    case FieldType::tag:
      if (!is_utf8(text)) return wrong("UTF-8");
      set_text(value, text);
      return {};
  }
  return wrong("of a known type");
}

void guess_value(std::string_view spelled, NamedValue& value) {
  const std::string_view text = without_blanks(spelled);
  // A number with more digits after the point becomes a double instead of an exact decimal.
  constexpr std::uint8_t kFieldDecimalsMax = 9;
  value.cell = Cell();
  value.text.clear();
  value.field.type = FieldType::text;
  value.field.decimals = 0;
  if (is_missing(text)) return;
  const auto number = parse_decimal(text);
  // Keep an integer that exceeds int64 as text. It is an identifier, such as a SIM card's number.
  const bool named = !number && text.find_first_not_of("-0123456789") == std::string_view::npos;
  const bool exact = number && number->decimals <= kFieldDecimalsMax;
  const auto real = exact || named ? std::nullopt : parse_real(text);
  if (real) {
    value.field.type = FieldType::float64;
    set_real(value, *real);
  } else if (number) {
    value.field.type = FieldType::int64;
    set_integer(value, number->mantissa);
    value.cell.decimals = static_cast<std::int8_t>(number->decimals);
  } else {
    value.cell.kind = Cell::Kind::text;
  }
  value.text = value.cell.kind == Cell::Kind::text ? spelled : text;
}

void guess_quoted_value(std::string_view spelled, NamedValue& value) {
  const std::string_view text = without_blanks(spelled);
  guess_value(spelled, value);
  if (value.cell.kind != Cell::Kind::integer && value.cell.kind != Cell::Kind::real) return;
  const std::string_view digits = text.substr(text[0] == '-' || text[0] == '+' ? 1 : 0);
  const bool padded = digits.size() > 1 && digits[0] == '0' && digits[1] >= '0' && digits[1] <= '9';
  constexpr std::size_t kPhoneDigitsMin = 7;
  const bool is_phone = text[0] == '+' && digits.size() >= kPhoneDigitsMin;
  const bool is_id = digits.find_first_of(".+-") == digits.npos &&
                     (is_phone || digits.find_first_of("eE") != digits.npos);
  const bool rounded =
      value.cell.kind == Cell::Kind::real &&
      significant_digits(digits) != significant_digits(shortest_text(value.cell.real));
  if (!padded && !is_id && !rounded) return;
  value.text = spelled;
  value.field.type = FieldType::text;
  value.cell = Cell();
  value.cell.kind = Cell::Kind::text;
}

}  // namespace dunlin::formats
