#include "gateway/influxql/writer.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cmath>

#include "common/base/text/text.h"
#include "common/query/output/format_table.h"

namespace dunlin::influxql {

namespace {

constexpr std::size_t kPartBytes = 64 << 10;

constexpr std::ptrdiff_t kNumberBytesMax = 32;

// Writes a finite number as InfluxDB does, which has an exponent only for extreme sizes. Returns
// the end of its text.
char* put_number(char* at, const Datum& value) {
  char* const end = at + kNumberBytesMax;
  if (value.kind == Type::integer) return std::to_chars(at, end, value.integer).ptr;
  const double size = std::fabs(value.real);
  if (size < 1e15 && value.real == static_cast<double>(static_cast<std::int64_t>(value.real)))
    return std::to_chars(at, end, static_cast<std::int64_t>(value.real)).ptr;
  const bool extreme = size < 1e-6 || size >= 1e21;
  return std::to_chars(at, end, value.real,
                       extreme ? std::chars_format::scientific : std::chars_format::fixed)
      .ptr;
}

void append_digits(std::string& out, char before, std::int64_t value, std::size_t width) {
  out += before;
  out.append(width, '0');
  for (auto digit = out.rbegin(); value > 0; value /= 10)
    *digit++ = static_cast<char>('0' + value % 10);
}

void append_rfc3339(std::string& out, std::int64_t time, const std::optional<TimeZone>& zone) {
  using namespace std::chrono;
  const std::int64_t utc = time / 1'000'000'000 - (time % 1'000'000'000 < 0 ? 1 : 0);
  const std::int64_t fraction = (time % 1'000'000'000 + 1'000'000'000) % 1'000'000'000;
  const std::int64_t east = zone ? zone->offset_at(utc) / 60 : 0;  // in minutes
  const sys_seconds local{seconds(utc + 60 * east)};
  const year_month_day date(floor<days>(local));
  const std::int64_t second = (local - floor<days>(local)).count();
  append_digits(out, '"', static_cast<int>(date.year()), 4);
  append_digits(out, '-', static_cast<unsigned>(date.month()), 2);
  append_digits(out, '-', static_cast<unsigned>(date.day()), 2);
  append_digits(out, 'T', second / 3600, 2);
  append_digits(out, ':', second / 60 % 60, 2);
  append_digits(out, ':', second % 60, 2);
  if (fraction != 0) append_digits(out, '.', fraction, 9);
  while (fraction != 0 && out.back() == '0') out.pop_back();
  if (east != 0) append_digits(out, east < 0 ? '-' : '+', std::abs(east) / 60, 2);
  if (east != 0) append_digits(out, ':', std::abs(east) % 60, 2);
  out += east != 0 ? "\"" : "Z\"";
}

void append_cell(std::string& out, std::string_view text) {
  if (text.find_first_of(",\"\r\n") == text.npos && !text.starts_with(' ')) {
    out += text;
  } else {
    out += double_quoted(text);
  }
}

}  // namespace

std::string Writer::error_body(std::string_view error) {
  std::string body = "{\"error\":";
  query::append_json(body, error);
  return body + "}\n";
}

void Writer::begin_statement(std::optional<TimeZone> zone) {
  zone_ = std::move(zone);
  statements_ += 1;
  has_series_ = false;
  last_csv_header_.clear();
}

void Writer::begin_series(std::string_view name, const Tags& tags,
                          std::span<const std::string> columns) {
  rows_ = 0;
  head_.clear();
  if (format_.csv) {
    std::string pairs;
    for (const auto& [key, value] : tags) {
      if (!value.empty()) pairs += (pairs.empty() ? "" : ",") + key + "=" + value;
    }
    append_cell(head_, name);
    append_cell(head_ += ',', pairs);
    csv_header_ = "name,tags";
    for (const std::string& column : columns) append_cell(csv_header_ += ',', column);
    return;
  }
  head_ += '{';
  if (!name.empty()) {
    query::append_json(head_ += "\"name\":", name);
    head_ += ',';
  }
  for (const auto& tag : tags) {
    query::append_json(head_ += &tag == &tags.front() ? "\"tags\":{" : ",", tag.first);
    query::append_json(head_ += ':', tag.second);
  }
  head_ += tags.empty() ? "\"columns\":[" : "},\"columns\":[";
  for (const std::string& column : columns)
    query::append_json(head_ += &column == &columns.front() ? "" : ",", column);
  head_ += "],\"values\":[";
}

void Writer::open_result() {
  out_ += statements_ == 1 || format_.chunk_rows > 0 ? "{\"results\":[" : ",";
  out_ += "{\"statement_id\":" + std::to_string(statements_ - 1);
}

// Ends the series or chunk before, and writes the head of the next one.
void Writer::open_series() {
  const bool follows = std::exchange(has_series_, true);
  if (format_.csv) {
    if (csv_header_ == last_csv_header_) return;
    last_csv_header_ = csv_header_;
    out_ += (std::exchange(has_csv_, true) ? "\n" : "") + csv_header_ + "\n";
    return;
  }
  if (follows) out_ += rows_ > 0 ? "],\"partial\":true}" : "]}";
  if (follows) out_ += format_.chunk_rows > 0 ? "],\"partial\":true}]}\n" : ",";
  if (!follows || format_.chunk_rows > 0) {
    open_result();
    out_ += ",\"series\":[";
  }
  out_ += head_;
  rows_ = 0;
}

// Writes a value that is no finite number.
void Writer::add_other(const Datum& value) {
  if (value.kind == Type::boolean) {
    out_ += value.integer != 0 ? "true" : "false";
  } else if (format_.csv) {
    if (value.kind == Type::text) append_cell(out_, value.text());
  } else if (value.kind == Type::text) {
    query::append_json(out_, value.text());
  } else {
    out_ += "null";
  }
}

Result<void> Writer::add_row(std::optional<std::int64_t> time, std::span<const Datum> values) {
  if (rows_ == 0 || rows_ == format_.chunk_rows) open_series();
  // Most rows have only numbers and nulls, and reach `out_` in one piece.
  char piece[8 * kNumberBytesMax];
  char* at = piece;
  const auto flush = [&] {
    out_.append(piece, static_cast<std::size_t>(std::exchange(at, piece) - piece));
  };
  if (format_.csv) out_ += head_;
  if (format_.csv || rows_ > 0) *at++ = ',';
  if (!format_.csv) *at++ = '[';
  rows_ += 1;
  if (time && format_.epoch == 0 && !format_.csv) {
    flush();
    append_rfc3339(out_, *time, zone_);
  } else if (time) {
    at = put_number(at, Datum::of_integer(format_.epoch > 1 ? *time / format_.epoch : *time));
  }
  for (const Datum& value : values) {
    if (time || &value != &values.front()) *at++ = ',';
    const bool is_number = value.is_number() && std::isfinite(value.number());
    if (is_number) at = put_number(at, value);
    if (value.is_null() && !format_.csv) at = std::copy_n("null", 4, at);
    const bool is_other = !is_number && !value.is_null();
    if (is_other || std::end(piece) - at < kNumberBytesMax + 2) flush();
    if (is_other) add_other(value);
  }
  *at++ = format_.csv ? '\n' : ']';
  flush();
  if (out_.size() < kPartBytes || !write_) return {};
  std::string part = take_text();
  out_.reserve(kPartBytes + kPartBytes / 16);
  return write_(std::move(part));
}

void Writer::end_statement(std::string_view error, const Warnings& warnings,
                           std::string_view notice) {
  if (format_.csv) {
    if (error.empty()) return;
    append_cell(out_ += std::exchange(has_csv_, true) ? "\nerror\n" : "error\n", error);
    out_ += '\n';
    return;
  }
  if (has_series_) {
    out_ += "]}]";
  } else {
    open_result();
  }
  std::string messages;  // each one follows a comma
  const auto add = [&messages](std::string_view text, std::string_view code) {
    query::append_json(messages += R"(,{"level":"warning","text":)", text);
    if (!code.empty()) query::append_json(messages += R"(,"code":)", code);
    messages += '}';
  };
  for (const Warning& each : warnings) add(each.text, dunlin::to_string(each.code));
  if (!notice.empty()) add(notice, {});
  if (!messages.empty()) out_ += R"(,"messages":[)" + messages.substr(1) + "]";
  if (!error.empty()) query::append_json(out_ += ",\"error\":", error);
  out_ += format_.chunk_rows > 0 ? "}]}\n" : "}";
}

std::string Writer::finish() {
  if (!format_.csv && statements_ == 0) out_ += "{}\n";
  if (!format_.csv && statements_ > 0 && format_.chunk_rows == 0) out_ += "]}\n";
  return take_text();
}

std::string Writer::take_text() {
  std::string plain = std::exchange(out_, {});
  if (!format_.pretty || format_.csv) return plain;
  std::string text;
  const auto new_line = [&] { text.append(1, '\n').append(4 * depth_, ' '); };
  for (const char c : plain) {
    if (!in_text_ && (c == ']' || c == '}')) {
      depth_ -= 1;
      new_line();
    }
    text += c;
    if (c == '"' && !escaped_) in_text_ = !in_text_;
    escaped_ = c == '\\' && !escaped_;
    if (in_text_) continue;
    if (c == ':') text += ' ';
    if (c == '[' || c == '{') depth_ += 1;
    if (c == '[' || c == '{' || c == ',') new_line();
  }
  return text;
}

}  // namespace dunlin::influxql
