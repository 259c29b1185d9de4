#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/formats/time_format.h"
#include "dunlin/stream.h"

namespace dunlin::formats {

// How a source writes line protocol. See parse_line().
struct LineDialect {
  TimeUnit precision = TimeUnit::by_size;
  std::uint8_t decimals = 0;
  std::string_view database = {};
};

// Reads the names, values and timestamp of one line of line protocol. parse_line() makes a reading
// of them, and ingest::SelfDefiningStreams a row. A returned text points into the line or into the
// cursor, and is valid until the next call.
class LineCursor {
 public:
  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
  LineCursor(std::string_view line, std::uint8_t decimals, std::size_t at = 0)
      : line_(line), decimals_(decimals), at_(at) {}

  std::size_t at() const { return at_; }
  bool done() const { return at_ == line_.size(); }
  // Returns the bytes from `begin` up to the cursor.
  std::string_view since(std::size_t begin) const { return line_.substr(begin, at_ - begin); }
  bool take(char c) {
    if (done() || line_[at_] != c) return false;
    ++at_;
    return true;
  }
  bool take(std::string_view bytes) {
    if (!line_.substr(at_).starts_with(bytes)) return false;
    at_ += bytes.size();
    return true;
  }
  bool skip_blanks() {
    const std::size_t start = at_;
    while (take(' ')) {
    }
    return at_ > start;
  }

  enum class Name : std::uint8_t { measurement, tag, field };  // `tag` is also for a tag's value
  // Reads a name up to the first unescaped comma, blank or, except in a measurement, equals sign.
  // Returns an empty text if the name is missing or not UTF-8.
  std::string_view name(Name kind);

  struct Value {
    FieldType type = FieldType::text;
    std::uint8_t decimals = 0;
    Cell cell;
    std::string_view text;  // the value of a text, or the spelling of a bad value
  };
  enum class Flaw : std::uint8_t { none, empty, bad_integer, bad_word, open_quote, bad_utf8 };
  // Reads the value of a field into `out`, which must be new. The cursor stays before a bad integer
  // or word.
  Flaw value(Value& out) { return take_short_number(out) ? Flaw::none : other_value(out); }

  struct Time {
    std::int64_t micros = 0;
    std::int64_t nanos = 0;  // beyond the microseconds, 0 to 999
  };
  // Parses the rest of the line as a timestamp, without moving. Returns `malformed`.
  Result<Time> time(TimeUnit precision) const;

 private:
  static constexpr std::int64_t kScales[] = {
      1, 10, 100, 1000, 10'000, 100'000, 1'000'000, 10'000'000, 100'000'000, 1'000'000'000};

  bool ends_value(std::size_t at) const {
    return at == line_.size() || line_[at] == ',' || line_[at] == ' ';
  }
  bool take_short_number(Value& out);
  Flaw other_value(Value& out);
  Flaw text(Value& out);
  void set_float(double real, Value& out) const;

  const std::string_view line_;
  const std::uint8_t decimals_;
  std::size_t at_;
  std::string buffer_;
};

// Takes a number such as -21.5 or 7i without the detour over a double. Gives the same value as
// other_value(), and leaves all other numbers to it.
inline bool LineCursor::take_short_number(Value& out) {
  constexpr std::size_t kExactDigits = 15;  // a double holds every number of so many digits
  const bool negative = !done() && line_[at_] == '-';
  std::size_t end = at_ + (negative ? 1 : 0);
  std::int64_t mantissa = 0;
  const auto take_digits = [&](std::size_t digits_max) {
    const std::size_t begin = end, limit = std::min(line_.size(), begin + digits_max);
    for (; end < limit && line_[end] >= '0' && line_[end] <= '9'; ++end)
      mantissa = mantissa * 10 + (line_[end] - '0');
    return end - begin;
  };
  if (take_digits(kExactDigits - decimals_) == 0) return false;
  const char next = end < line_.size() ? line_[end] : ' ';
  if (next == 'i') {
    if (!ends_value(++end)) return false;
    out.type = FieldType::int64;
  } else {
    std::size_t places = 0;
    if (next == '.') {
      ++end;
      places = take_digits(decimals_);
    }
    if (decimals_ == 0 || !ends_value(end)) return false;
    mantissa *= kScales[decimals_ - places];
    out.type = FieldType::decimal;
    out.decimals = decimals_;
  }
  out.cell.kind = Cell::Kind::integer;
  out.cell.integer = negative ? -mantissa : mantissa;
  at_ = end;
  return true;
}

}  // namespace dunlin::formats
