#include "gateway/sinks/files/line_reader.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/core/codec/checksum.h"
#include "common/core/log/points.h"
#include "common/query/output/export_format.h"

namespace dunlin::gateway {

namespace {

std::uint64_t cell_hash(std::string_view text, std::uint64_t seed = 0) {
  return xxh64(as_bytes(text), seed);
}

// A part of a line as it was written, and the character that ends it.
struct WrittenCell {
  std::string_view text;
  char end;
};

WrittenCell cut_cell(std::string_view& text, std::size_t size) {
  const WrittenCell cell{text.substr(0, size), size < text.size() ? text[size] : '\n'};
  text.remove_prefix(std::min(size + 1, text.size()));
  return cell;
}

WrittenCell take_csv_cell(std::string_view& text) {
  std::size_t size = 0;
  for (bool quoted = false; size < text.size(); ++size) {
    if (text[size] == '"') quoted = !quoted;
    if (!quoted && (text[size] == ',' || text[size] == '\n')) break;
  }
  WrittenCell cell = cut_cell(text, size);
  if (cell.end == '\n' && cell.text.ends_with('\r')) cell.text.remove_suffix(1);
  return cell;
}

// Takes a name or a value of line protocol. Only the value of a field can be in quotes.
WrittenCell take_line_cell(std::string_view& text, bool is_field_value) {
  std::size_t size = 0;
  if (is_field_value && text.starts_with('"')) {
    for (size = 1; size < text.size() && text[size] != '"'; ++size)
      size += text[size] == '\\' ? 1U : 0U;
  }
  for (; size < text.size(); ++size) {
    const char c = text[size];
    const bool escaped = size > 0 && text[size - 1] == '\\';
    if (c == '\n' || (!escaped && (c == ',' || c == ' ' || c == '='))) break;
  }
  return cut_cell(text, size);
}

// Joins the last 18 digits of a time, which suffice for a day in both formats.
std::int64_t digits_of_time(std::string_view time) {
  constexpr std::uint64_t kLimit = 1'000'000'000'000'000'000;
  std::uint64_t digits = 0;
  for (const char c : time) {
    if (c >= '0' && c <= '9') digits = (digits * 10 + static_cast<std::uint64_t>(c - '0')) % kLimit;
  }
  return static_cast<std::int64_t>(digits);
}

PointLine take_protocol_line(std::string_view& text) {
  PointLine line;
  WrittenCell cell{};
  do {
    cell = take_line_cell(text, false);
    line.series = cell_hash(cell.text, line.series);
  } while (cell.end == ',' || cell.end == '=');
  for (bool more = cell.end == ' '; more; more = cell.end == ',') {
    cell = take_line_cell(text, false);
    if (cell.end != '=') break;
    const std::uint64_t name = cell_hash(cell.text);
    cell = take_line_cell(text, true);
    line.fields.emplace_back(name, cell_hash(cell.text));
  }
  if (cell.end == ' ') line.time = digits_of_time(take_line_cell(text, false).text);
  return line;
}

}  // namespace

LineReader::LineReader(std::string_view header, const std::set<std::string>& tags) {
  std::set<std::string> tag_cells;
  for (const std::string& tag : tags) {
    std::string cell;
    query::CsvDialect().append(cell, tag);
    tag_cells.insert(std::move(cell));
  }
  for (WrittenCell cell = take_csv_cell(header); cell.end == ',';) {
    cell = take_csv_cell(header);
    using enum Column::Kind;
    // The device comes first, under one of several names. A tag `time` has another name there.
    const bool is_key = tag_cells.contains(std::string(cell.text)) ||
                        (cell.text.starts_with("time_2") && tags.contains("time"));
    if (columns_.empty()) {
      columns_.push_back({0, key});
    } else {
      columns_.push_back({cell_hash(cell.text), is_key                     ? key
                                                : cell.text == kNanosField ? nanos
                                                                           : field});
    }
  }
}

PointLine LineReader::take(std::string_view& text) const {
  return columns_.empty() ? take_protocol_line(text) : take_csv(text);
}

PointLine LineReader::take_csv(std::string_view& text) const {
  WrittenCell cell = take_csv_cell(text);
  PointLine line{.time = digits_of_time(cell.text)};
  for (std::size_t i = 0; cell.end == ','; ++i) {
    cell = take_csv_cell(text);
    if (cell.text.empty() || i >= columns_.size()) continue;
    const Column& column = columns_[i];
    if (column.kind == Column::Kind::field) {
      line.fields.emplace_back(column.name, cell_hash(cell.text));
    } else if (column.kind == Column::Kind::key || cell.text != "0") {
      line.series += cell_hash(cell.text, column.name);
    }
  }
  return line;
}

}  // namespace dunlin::gateway
