#include "common/query/output/cell_writer.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <nlohmann/json.hpp>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/query/output/digits.h"

namespace dunlin::query {

namespace {

using Syntax = CellWriter::Syntax;

// ---- numbers ----

using digits::kNumberBytesMax;

void write_integer(TextBuffer& out, std::int64_t value) {
  out.end_at(digits::put_integer(out.room(kNumberBytesMax), value));
}

// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
void write_finite(TextBuffer& out, double value, char point) {
  // Most readings have few decimals. Integer arithmetic writes them several times faster.
  const double size = std::abs(value);
  // NOLINTNEXTLINE(bugprone-incorrect-roundings): the next line checks the result
  const std::int64_t millionths = size < 1e9 ? static_cast<std::int64_t>(size * 1e6 + 0.5) : 0;
  if (static_cast<double>(millionths) / 1e6 == size) {
    char* const at = digits::put_sign(out.room(kNumberBytesMax), std::signbit(value));
    return out.end_at(digits::put_fixed(at, static_cast<std::uint64_t>(millionths), 6, point));
  }
  char* const begin = out.room(kNumberBytesMax);
  char* const limit = begin + kNumberBytesMax;
  char* const end = size >= 1 && size < 1e15
                        ? std::to_chars(begin, limit, value, std::chars_format::fixed).ptr
                        : std::to_chars(begin, limit, value).ptr;
  out.end_at(end);
  if (char* const dot = std::find(begin, end, '.'); dot != end) {
    *dot = point;
  } else if (std::find(begin, end, 'e') == end) {
    out.append(point);
    out.append('0');
  }
}

void write_real(TextBuffer& out, double value, CellWriter style) {
  if (std::isfinite(value)) return write_finite(out, value, style.point);
  if (style.syntax == Syntax::exact_json && std::isinf(value))
    return out.append(value > 0 ? R"({"real":"inf"})" : R"({"real":"-inf"})");
  if (style.syntax == Syntax::json || style.syntax == Syntax::exact_json) return out.append("null");
  if (std::signbit(value)) out.append('-');
  out.append(std::isinf(value) ? "inf" : "nan");
}

// ---- texts ----

// Says of each byte in which formats it needs care. CSV quotes semicolons and tabs, too, because
// spreadsheets may split a cell there.
constexpr std::uint8_t kQuotedInCsv = 1, kEscapedInJson = 2, kBeyondAscii = 4;
constexpr std::array<std::uint8_t, 256> kByteKinds = [] {
  std::array<std::uint8_t, 256> kinds{};
  for (std::size_t c = 0; c < kinds.size(); ++c) {
    if (c == ',' || c == ';' || c == '\t' || c == '"' || c == '\r' || c == '\n')
      kinds[c] |= kQuotedInCsv;
    if (c < 0x20 || c == '"' || c == '\\') kinds[c] |= kEscapedInJson;
    if (c >= 0x80) kinds[c] |= kBeyondAscii;
  }
  return kinds;
}();

unsigned kinds_in(std::string_view text) {
  unsigned kinds = 0;
  for (const char c : text) kinds |= kByteKinds[static_cast<unsigned char>(c)];
  return kinds;
}

void write_in_quotes(TextBuffer& out, std::string_view text) {
  out.append('"');
  out.append(text);
  out.append('"');
}

void write_csv_text(TextBuffer& out, std::string_view text) {
  if (text.empty() || (kinds_in(text) & kQuotedInCsv) != 0) {
    out.append(double_quoted(escape_formula(text)));
  } else if (text.front() > '@' || (text.front() >= '0' && text.front() <= '9')) {
    out.append(text);  // no formula begins like this
  } else {
    out.append(escape_formula(text));
  }
}

void write_json_text(TextBuffer& out, std::string_view text) {
  const unsigned kinds = kinds_in(text);
  if ((kinds & kEscapedInJson) == 0 && ((kinds & kBeyondAscii) == 0 || is_utf8(text)))
    return write_in_quotes(out, text);
  out.append(nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
}

void write_line_text(TextBuffer& out, std::string_view text) {
  char* at = out.room(2 * text.size() + 2);
  *at++ = '"';
  for (const char c : text) {
    if (c == '"' || c == '\\') *at++ = '\\';
    *at++ = c;
  }
  *at++ = '"';
  out.end_at(at);
}

void write_text(TextBuffer& out, std::string_view text, Syntax syntax) {
  if (syntax == Syntax::plain) return out.append(text);
  if (syntax == Syntax::csv) return write_csv_text(out, text);
  if (syntax == Syntax::line) return write_line_text(out, text);
  write_json_text(out, text);
}

void write_blob(TextBuffer& out, ByteView blob, Syntax syntax) {
  const std::string hex = to_hex(blob);
  if (syntax == Syntax::exact_json) return out.append(R"({"blob":")" + hex + "\"}");
  if (syntax == Syntax::json || (syntax == Syntax::csv && blob.empty()))
    return write_in_quotes(out, hex);
  out.append(hex);
}

}  // namespace

void TextBuffer::grow(std::size_t count) {
  // resize() fills the room, so much of it would cost time and memory that nobody needs.
  constexpr std::size_t kSlackMax = 4096;
  bytes_.resize(size_ + count + slack_);
  slack_ = std::min(2 * slack_ + 64, kSlackMax);
}

void CellWriter::write(TextBuffer& out, const ValueView& value) const {
  if (const auto* real = std::get_if<double>(&value)) return write_real(out, *real, *this);
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return write_integer(out, *integer);
  if (const auto* text = std::get_if<std::string_view>(&value))
    return write_text(out, *text, syntax);
  if (const auto* blob = std::get_if<ByteView>(&value)) return write_blob(out, *blob, syntax);
  if (syntax == Syntax::json || syntax == Syntax::exact_json) out.append("null");
}

void CellWriter::write(TextBuffer& out, const BatchColumn& column, std::size_t row) const {
  if (const char* const end = digits::put_cell(out.room(kNumberBytesMax), column, row, point))
    return out.end_at(end);
  write(out, column[row]);
}

void CellWriter::append(std::string& out, const ValueView& value) const {
  TextBuffer buffer(std::move(out));
  write(buffer, value);
  out = buffer.take();
}

void TimeWriter::write(TextBuffer& out, UtcMicros time) {
  constexpr std::int64_t kSecond = 1'000'000, kDay = 86'400 * kSecond;
  if (zone_) time += zone_->offset_at(time / kSecond) * kSecond;
  const bool before = time % kDay < 0;
  const std::int64_t day = time / kDay - (before ? 1 : 0);
  if (day_ != day) {
    day_ = day;
    const std::string text = utc_text(time);
    date_ = escape_formula(text.substr(0, text.find('T'))) + (zone_ ? ' ' : 'T');
  }
  out.append(date_);
  const std::int64_t of_day = time % kDay + (before ? kDay : 0);
  const auto seconds = static_cast<std::uint32_t>(of_day / kSecond);
  const auto micros = static_cast<std::uint32_t>(of_day % kSecond);
  char* at = out.room(kNumberBytesMax);
  // The zeros between hours, minutes and seconds make room for the colons.
  digits::put_eight(at, digits::eight_digits(seconds / 3600 * 1'000'000 +
                                             seconds / 60 % 60 * 1'000 + seconds % 60));
  at[2] = at[5] = ':';
  at += 8;
  if (!zone_ || micros != 0) {
    digits::put_eight(at, digits::eight_digits(micros) >> 8);
    *at = '.';
    at += 7;
  }
  if (!zone_) *at++ = 'Z';
  out.end_at(at);
}

}  // namespace dunlin::query
