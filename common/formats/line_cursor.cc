#include "common/formats/line_cursor.h"

#include <array>
#include <cmath>

#include "common/base/text/utf8.h"
#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

// Returns a table that marks these bytes, and all beyond ASCII.
constexpr std::array<bool, 256> special_bytes(std::string_view ascii) {
  std::array<bool, 256> special{};
  for (const char c : ascii) special[static_cast<unsigned char>(c)] = true;
  for (std::size_t byte = 0x80; byte < special.size(); ++byte) special[byte] = true;
  return special;
}
// At these bytes, a name or a text ends or needs a closer look.
constexpr auto kSpecialInNames = special_bytes(",= \\"), kSpecialInTexts = special_bytes("\"\\");

std::string_view plain_start(std::string_view text, const std::array<bool, 256>& special) {
  std::size_t size = 0;
  while (size < text.size() && !special[static_cast<unsigned char>(text[size])]) ++size;
  return text.substr(0, size);
}

}  // namespace

std::string_view LineCursor::name(Name kind) {
  const auto ends = [&] {
    return ends_value(at_) || (kind != Name::measurement && line_[at_] == '=');
  };
  const std::string_view plain = plain_start(line_.substr(at_), kSpecialInNames);
  at_ += plain.size();
  if (ends()) return plain;
  // As in InfluxDB, tags keep a backslash before a quote.
  const std::string_view escaped = kind == Name::tag ? ",= " : ",= \"";
  buffer_ = plain;
  while (!ends()) {
    if (line_[at_] == '\\' && at_ + 1 < line_.size() && escaped.contains(line_[at_ + 1])) ++at_;
    buffer_.push_back(line_[at_++]);
  }
  return is_utf8(buffer_) ? buffer_ : std::string_view();
}

LineCursor::Flaw LineCursor::other_value(Value& out) {
  if (take('"')) return text(out);
  std::size_t end = at_;
  while (!ends_value(end)) ++end;
  const std::string_view word = line_.substr(at_, end - at_);
  if (word.empty()) return Flaw::empty;
  const auto bad = [&](Flaw flaw) {
    out.text = word;
    return flaw;
  };
  if (word.back() == 'i' || word.back() == 'u') {
    const auto integer = parse_integer(word.substr(0, word.size() - 1));
    if (!integer || (word.back() == 'u' && word.starts_with('-'))) return bad(Flaw::bad_integer);
    out.type = FieldType::int64;
    out.cell.kind = Cell::Kind::integer;
    out.cell.integer = *integer;
  } else if (const auto real = parse_real(word)) {
    set_float(*real, out);
  } else if (const auto boolean = parse_boolean(word); boolean.ok()) {
    out.type = FieldType::boolean;
    out.cell.kind = Cell::Kind::boolean;
    out.cell.boolean = *boolean;
  } else {
    return bad(Flaw::bad_word);
  }
  at_ = end;
  return Flaw::none;
}

void LineCursor::set_float(double real, Value& out) const {
  out.type = decimals_ == 0 ? FieldType::float64 : FieldType::decimal;
  out.decimals = decimals_;
  out.cell.kind = Cell::Kind::real;
  out.cell.real = real;
  const auto scale = static_cast<double>(kScales[decimals_]);
  const double scaled = real * scale;
  if (decimals_ == 0 || std::fabs(scaled) >= 1e15) return;
  const auto mantissa = static_cast<std::int64_t>(scaled + (scaled < 0 ? -0.5 : 0.5));
  if (static_cast<double>(mantissa) / scale != real) return;
  out.cell.kind = Cell::Kind::integer;
  out.cell.integer = mantissa;
}

// Reads a quoted text, starting after the opening quote.
LineCursor::Flaw LineCursor::text(Value& out) {
  out.text = plain_start(line_.substr(at_), kSpecialInTexts);
  at_ += out.text.size();
  if (!take('"')) {
    buffer_ = out.text;
    for (;;) {
      if (done()) return Flaw::open_quote;
      char c = line_[at_++];
      if (c == '"') break;
      if (c == '\\' && !done() && (line_[at_] == '"' || line_[at_] == '\\')) c = line_[at_++];
      buffer_.push_back(c);
    }
    if (!is_utf8(buffer_)) return Flaw::bad_utf8;
    out.text = buffer_;
  }
  out.cell.kind = Cell::Kind::text;
  return Flaw::none;
}

Result<LineCursor::Time> LineCursor::time(TimeUnit precision) const {
  std::string_view rest = line_.substr(at_);
  while (rest.ends_with(' ')) rest.remove_suffix(1);
  const auto ticks = parse_integer(rest);
  if (!ticks) return {Errc::malformed, excerpt(rest) + " is not a timestamp"};
  DUNLIN_ASSIGN(const std::int64_t micros, micros_from({*ticks, 0}, precision));
  // Only a number of nanoseconds is so much larger than its microseconds.
  const bool has_nanos =
      precision == TimeUnit::nanos || (precision == TimeUnit::by_size && *ticks / 1000 == micros);
  return Time{micros, has_nanos ? (*ticks % 1000 + 1000) % 1000 : 0};
}

}  // namespace dunlin::formats
