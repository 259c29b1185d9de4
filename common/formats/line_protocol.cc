#include "common/formats/line_protocol.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <string>
#include <utility>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/core/log/points.h"
#include "common/formats/field_spec.h"
#include "common/formats/form.h"
#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

// Marks the bytes at which a name ends or needs a closer look.
constexpr auto kSpecialInNames = [] {
  std::array<bool, 256> special{};
  for (const char c : {',', '=', ' ', '\\'}) special[static_cast<std::size_t>(c)] = true;
  for (std::size_t byte = 0x80; byte < special.size(); ++byte) special[byte] = true;
  return special;
}();

// The bytes that a backslash escapes. As in InfluxDB, tags keep a backslash before a quote.
constexpr std::string_view kEscapedInTags = ",= ", kEscapedWithQuote = ",= \"";

constexpr double kScales[] = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9};
constexpr std::size_t kExactDigits = 15;  // a double holds every number of so many digits

// Overwrites the values that a reading has from an earlier line, so that their strings keep their
// memory.
class LineScanner {
 public:
  LineScanner(std::string_view line, std::uint8_t decimals, Reading& out)
      : line_(line), decimals_(decimals), out_(out) {}

  Result<void> run(TimeUnit precision, std::string_view database) {
    out_.stream = name(/*ends_at_equals=*/false, kEscapedWithQuote);
    if (out_.stream.empty()) return bad_name("the measurement");
    if (out_.stream.find('=') != std::string::npos) DUNLIN_TRY(check_not_form(line_));
    database_ = database;
    if (!database.empty()) set_tag(add(kDatabaseTag), database);
    while (take(',')) DUNLIN_TRY(tag());
    if (!is_point_) out_.stream = stream_name_from(out_.stream);
    if (is_point_) DUNLIN_TRY(check_measurement(out_.stream));
    if (!skip_blanks()) return fail("the fields are missing");
    do {
      DUNLIN_TRY(field());
    } while (take(','));
    out_.values.resize(values_);
    if (left_out_ == fields_) return *std::exchange(out_.complaint, std::nullopt);
    if (done()) return {};
    if (!skip_blanks()) return fail("a space or the end of the line should follow the value");
    return done() ? Result<void>() : timestamp(precision);
  }

 private:
  bool done() const { return at_ == line_.size(); }
  bool take(char c) {
    if (done() || line_[at_] != c) return false;
    ++at_;
    return true;
  }
  bool skip_blanks() {
    const std::size_t start = at_;
    while (take(' ')) {
    }
    return at_ > start;
  }
  Error fail(std::string_view what) const {
    return {Errc::malformed, "column " + std::to_string(at_ + 1) + ": " + std::string(what)};
  }

  // Parses a name up to the first unescaped comma, space or perhaps equals sign. The result points
  // into the line or into buffer_. It is empty if the name is missing or not UTF-8.
  std::string_view name(bool ends_at_equals, std::string_view escaped) {
    const char *const start = line_.data() + at_, *const last = line_.data() + line_.size();
    const char* end = start;
    while (end != last && !kSpecialInNames[static_cast<unsigned char>(*end)]) ++end;
    const std::string_view plain(start, end);
    name_start_ = std::exchange(at_, at_ + plain.size());
    return ends_name(ends_at_equals) ? plain : unescaped_name(plain, ends_at_equals, escaped);
  }
  bool ends_name(bool ends_at_equals) const {
    return done() || line_[at_] == ',' || line_[at_] == ' ' ||
           (ends_at_equals && line_[at_] == '=');
  }
  std::string_view unescaped_name(std::string_view plain, bool ends_at_equals,
                                  std::string_view escaped) {
    buffer_ = plain;
    while (!ends_name(ends_at_equals)) {
      const bool escape = line_[at_] == '\\' && at_ + 1 < line_.size() &&
                          escaped.find(line_[at_ + 1]) != std::string_view::npos;
      if (escape) ++at_;
      buffer_.push_back(line_[at_++]);
    }
    return is_utf8(buffer_) ? buffer_ : std::string_view();
  }
  // Says why name() has returned nothing.
  Error bad_name(const std::string& what) const {
    return fail(what + (at_ == name_start_ ? " is missing" : " is not UTF-8"));
  }

  // Adds a missing value as value_.
  NamedValue& add(std::string_view name) {
    if (values_ == out_.values.size()) out_.values.emplace_back();
    value_ = &out_.values[values_++];
    if (value_->field.name != name) value_->field.name = name;
    value_->field.type = FieldType::text;
    value_->field.unit.clear();
    value_->field.decimals = 0;
    value_->cell = Cell();
    value_->text.clear();
    return *value_;
  }
  // Parses "name=", and adds a value of this name.
  Result<void> key(const char* what, std::string_view escaped) {
    constexpr std::size_t kValuesMax = 10'000;  // each takes far more memory than its text
    if (values_ == kValuesMax) return fail("the line has too many tags and fields");
    const std::string_view text = name(/*ends_at_equals=*/true, escaped);
    if (text.empty()) return bad_name(what);
    if (!take('=')) return fail("an equals sign should follow the name " + excerpt(text));
    if (is_point_ && text == kNanosField) return fail("the name _ns is reserved");
    add(text);
    return {};
  }
  std::string quoted_key() const { return excerpt(value_->field.name); }
  Cell& set(FieldType type, Cell::Kind kind) {
    value_->field.type = type;
    value_->cell.kind = kind;
    return value_->cell;
  }

  Result<void> tag() {
    DUNLIN_TRY(key("the name of a tag", kEscapedInTags));
    const std::string_view text = name(/*ends_at_equals=*/true, kEscapedInTags);
    if (text.empty()) return bad_name("the value of the tag " + quoted_key());
    if (!database_.empty() && value_->field.name == kDatabaseTag && text != database_)
      return fail("the tag _db names another database than the request");
    if (!database_.empty() && value_->field.name == "_device")
      return fail("the tag _device is reserved for the name of the Dunlin device");
    if (!database_.empty() && value_->field.name == "_label")
      return fail("the tag _label is reserved for the labels of the Dunlin device");
    set_tag(*value_, text);
    return {};
  }
  void set_tag(NamedValue& tag, std::string_view text) {
    set(FieldType::tag, Cell::Kind::text);
    tag.text.append(text);
    is_point_ = is_point_ || tag.field.name == kDatabaseTag;
  }

  Result<void> field() {
    DUNLIN_TRY(key("the name of a field", kEscapedWithQuote));
    ++fields_;
    if (take('"')) return text();
    if (take_short_decimal()) return {};
    std::size_t end = at_;
    while (end < line_.size() && line_[end] != ',' && line_[end] != ' ') ++end;
    const std::string_view value = line_.substr(at_, end - at_);
    if (value.empty()) return fail("the value of the field " + quoted_key() + " is missing");
    const std::string_view digits = value.substr(0, value.size() - 1);
    if (value.back() == 'i' || value.back() == 'u') {
      const auto integer = parse_integer(digits);
      const bool negative = digits.starts_with('-');
      if (!integer || (value.back() == 'u' && negative)) {
        leave_out(excerpt(value) + " is not a signed 64-bit integer");
      } else {
        set(FieldType::int64, Cell::Kind::integer).integer = *integer;
      }
    } else if (const auto real = parse_real(value)) {
      set_float(*real);
    } else if (const auto boolean = parse_boolean(value); boolean.ok()) {
      set(FieldType::boolean, Cell::Kind::boolean).boolean = boolean.value();
    } else if (is_point_ || !is_missing(value)) {
      leave_out(excerpt(value) + " is not a finite number, boolean or text in quotes");
    }
    at_ = end;
    return {};
  }

  // Takes a number such as -21.5 without the detour over a double. Gives the same value as
  // set_float(), and leaves all other numbers to it.
  bool take_short_decimal() {
    const bool negative = line_.substr(at_).starts_with('-');
    std::size_t end = at_ + (negative ? 1 : 0);
    std::int64_t mantissa = 0;
    const auto take_digits = [&](std::size_t digits_max) {
      const std::size_t begin = end, limit = std::min(line_.size(), begin + digits_max);
      for (; end < limit && line_[end] >= '0' && line_[end] <= '9'; ++end)
        mantissa = mantissa * 10 + (line_[end] - '0');
      return end - begin;
    };
    if (decimals_ == 0 || take_digits(kExactDigits - decimals_) == 0) return false;
    std::size_t places = 0;
    if (end < line_.size() && line_[end] == '.') {
      ++end;
      places = take_digits(decimals_);
    }
    if (end < line_.size() && line_[end] != ',' && line_[end] != ' ') return false;
    mantissa *= static_cast<std::int64_t>(kScales[decimals_ - places]);
    set(FieldType::decimal, Cell::Kind::integer).integer = negative ? -mantissa : mantissa;
    value_->field.decimals = decimals_;
    at_ = end;
    return true;
  }

  void set_float(double real) {
    set(decimals_ == 0 ? FieldType::float64 : FieldType::decimal, Cell::Kind::real).real = real;
    value_->field.decimals = decimals_;
    const double scaled = real * kScales[decimals_];
    if (decimals_ == 0 || std::fabs(scaled) >= 1e15) return;
    const auto mantissa = static_cast<std::int64_t>(scaled + (scaled < 0 ? -0.5 : 0.5));
    if (static_cast<double>(mantissa) / kScales[decimals_] == real)
      set(FieldType::decimal, Cell::Kind::integer).integer = mantissa;
  }

  // Records why the value of the current field is invalid and stays missing. The line's other
  // fields are kept.
  void leave_out(const std::string& why) {
    ++left_out_;
    out_.complain(fail("the field " + quoted_key() + ": " + why));
  }

  // Parses a quoted string, starting after the opening quote.
  Result<void> text() {
    buffer_.clear();
    for (;;) {
      if (done()) {
        return Error{Errc::malformed,
                     fail("the quote of the field " + quoted_key() + " is not closed").context,
                     kOpenQuote};
      }
      char c = line_[at_++];
      if (c == '"') break;
      if (c == '\\' && !done() && (line_[at_] == '"' || line_[at_] == '\\')) c = line_[at_++];
      buffer_.push_back(c);
    }
    if (!is_utf8(buffer_)) return fail("the text of " + quoted_key() + " is not UTF-8");
    set(FieldType::text, Cell::Kind::text);
    value_->text = buffer_;
    return {};
  }

  Result<void> timestamp(TimeUnit precision) {
    std::string_view rest = line_.substr(at_);
    while (rest.ends_with(' ')) rest.remove_suffix(1);
    const auto ticks = parse_integer(rest);
    if (!ticks) return fail(excerpt(rest) + " is not a timestamp");
    const auto micros = micros_from({*ticks, 0}, precision);
    if (!micros.ok()) return fail(micros.error().context);
    out_.time_us = micros.value();
    // Only a number of nanoseconds is so much larger than its microseconds.
    const bool nanos = precision == TimeUnit::nanos ||
                       (precision == TimeUnit::by_size && *ticks / 1000 == *micros);
    if (const std::int64_t rest_ns = (*ticks % 1000 + 1000) % 1000;
        is_point_ && nanos && rest_ns > 0)
      out_.add_integer(kNanosField, rest_ns);
    return {};
  }

  std::string_view line_, database_;
  const std::uint8_t decimals_;
  Reading& out_;
  std::size_t at_ = 0, name_start_ = 0;
  std::size_t values_ = 0, fields_ = 0, left_out_ = 0;
  NamedValue* value_ = nullptr;  // the tag or field that is being parsed
  bool is_point_ = false;
  std::string buffer_;
};

}  // namespace

Result<bool> parse_line(std::string_view line, TimeUnit precision, Reading& out,
                        std::uint8_t decimals, std::string_view database) {
  out.time_us.reset();
  out.reached.reset();
  out.complaint.reset();
  if (line.ends_with('\r')) line.remove_suffix(1);
  const std::size_t start = line.find_first_not_of(" \t");
  if (start == std::string_view::npos || line[start] == '#') return false;
  if (start > 0) {
    return Error{Errc::malformed, "column 1: a line must not start with a space"};
  }
  DUNLIN_TRY(LineScanner(line, decimals, out).run(precision, database));
  return true;
}

void LineProtocolReader::feed(std::string_view piece, bool last) {
  if (skipping_) {
    const std::size_t end = piece.find('\n');
    if (end == std::string_view::npos) return;
    piece.remove_prefix(end + 1);
    skipping_ = false;
  }
  std::string_view text = rest_.empty() ? piece : rest_.append(piece);
  while (const std::size_t size = text.empty() ? 0 : read(text, last)) text.remove_prefix(size);
  if (text.data() != rest_.data()) rest_ = std::string(text);
}

Result<bool> LineProtocolReader::parse(std::string_view line) {
  constexpr std::uint8_t kDecimals = 6;
  line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
  return parse_line(line, precision_, reading_, kDecimals, database_);
}

std::size_t LineProtocolReader::read(std::string_view text, bool last) {
  constexpr std::size_t kLineBytesMax = 1 << 20;
  constexpr int kJoinsMax = 16;  // texts with line feeds in one reading; bounds the work
  const auto end_after = [text](std::size_t at) {
    return std::min(text.find('\n', at), text.size());
  };
  const auto may_grow = [&](std::size_t end) {
    return end == text.size() && !last && end <= kLineBytesMax;
  };
  std::size_t end = end_after(0);
  if (may_grow(end)) return 0;
  skipping_ = end == text.size() && !last;
  Result<bool> parsed = end > kLineBytesMax ? Error{Errc::too_large, "the line has more than 1 MiB"}
                                            : parse(text.substr(0, end));
  // Join the following lines while a text is open. If that fails, only the first line is bad.
  std::size_t joined = end;
  Result<bool> whole = parsed;
  for (int n = 0; n < kJoinsMax && !whole.ok() && whole.error().reason == kOpenQuote; ++n) {
    const std::string_view near = text.substr(0, kLineBytesMax + 1);
    do {
      joined = std::min(near.find('"', joined + 1), near.size());
    } while (joined < near.size() && near[joined - 1] == '\\' && near[joined - 2] != '\\');
    joined = end_after(joined);
    if (may_grow(joined)) return 0;
    if (joined > kLineBytesMax) break;
    whole = parse(text.substr(0, joined));
  }
  const std::uint64_t line = line_++;
  if (!parsed.ok() && whole.ok()) {
    line_ += static_cast<std::uint64_t>(std::ranges::count(text.substr(0, joined), '\n'));
    parsed = whole;
    end = joined;
  }
  if (!parsed.ok()) take_(line, parsed.error());
  if (parsed.ok() && *parsed) take_(line, &reading_);
  return std::min(end + 1, text.size());
}

}  // namespace dunlin::formats
