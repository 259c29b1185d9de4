#include "cli/client/json_rows.h"

#include <charconv>

#include "common/base/text/json.h"
#include "common/http/message.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kJsonRowBytesMax = 256 << 20, kTypesBytesMax = 1 << 20;

Error no_table() {
  return {Errc::malformed, "the node's answer is not a table"};
}

// Returns the length of the JSON value at the front of a text, or 0 if the value may go on.
std::size_t scalar_length(std::string_view text, bool& has_escapes) {
  const bool quoted = text[0] == '"';
  for (std::size_t at = 1; at < text.size(); ++at) {
    if (!quoted && (text[at] == ',' || text[at] == ']')) return at;
    if (quoted && text[at] == '"') return at + 1;
    if (text[at] != '\\') continue;
    has_escapes = true;
    at += 1;
  }
  return 0;
}

template <typename Number>
bool parse_cell(std::string_view text, query::ValueView& cell) {
  Number number{};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  cell = number;
  return error == std::errc() && end == text.data() + text.size();
}

query::ColumnTypes types_in(std::string_view members, std::size_t columns) {
  const auto parsed = parse_json("{" + std::string(members) + "}");
  const auto text_at = [&parsed](const char* key, std::size_t i) {
    const auto list = parsed.find(key);
    const bool known = list != parsed.end() && list->is_array() && i < list->size();
    return known && (*list)[i].is_string() ? (*list)[i].get<std::string>() : "";
  };
  query::ColumnTypes types;
  for (std::size_t i = 0; i < columns; ++i)
    types.push_back({text_at("types", i), text_at("units", i), text_at("zones", i)});
  return types;
}

}  // namespace

Result<void> JsonRows::take(std::string& text) {
  std::string_view rest = text;
  for (bool more = true; more && !rest.empty();) {
    std::string_view after = rest;
    DUNLIN_ASSIGN(more, take_next(after));
    if (more) rest = after;
  }
  text.erase(0, text.size() - rest.size());
  if (text.size() > kJsonRowBytesMax) return no_table();
  return {};
}

Result<void> JsonRows::finish() const {
  if (state_ == State::complete) return {};
  return {Errc::closed,
          "the node ended the connection before the end of the result; it may have "
          "stopped, or the reader of the output paused for more than 10 s"};
}

Result<bool> JsonRows::take_next(std::string_view& text) {
  constexpr std::string_view kColumns = "{\"columns\":", kRows = ",\"rows\":[";
  if (state_ == State::complete) return no_table();
  if (state_ == State::rows && (text[0] == ']' || text[0] == '\n')) return take_end(text);
  const std::string_view before = state_ == State::columns ? kColumns : text[0] == ',' ? "," : "";
  if (text.size() <= before.size()) return false;
  if (!text.starts_with(before)) return no_table();
  text.remove_prefix(before.size());
  DUNLIN_ASSIGN(const bool whole, take_array(text));
  if (!whole) return false;
  if (state_ == State::rows) {
    if (cells_.size() != columns_) return no_table();
    DUNLIN_TRY(sink_.add(cells_));
    return true;
  }
  // The column types may precede the "rows" key. JSON escapes quotes, so no string matches kRows.
  const std::size_t rows = text.find(kRows);
  if (rows == text.npos) return text.size() < kTypesBytesMax ? Result<bool>(false) : no_table();
  if (rows > 0) sink_.describe(types_in(text.substr(1, rows - 1), cells_.size()));
  text.remove_prefix(rows + kRows.size());
  std::vector<std::string> names;
  for (const query::ValueView& cell : cells_) {
    if (!std::holds_alternative<std::string_view>(cell)) return no_table();
    names.emplace_back(std::get<std::string_view>(cell));
  }
  columns_ = names.size();
  state_ = State::rows;
  sink_.begin(names);
  return true;
}

Result<bool> JsonRows::take_array(std::string_view& text) {
  cells_.clear();
  unescaped_.clear();
  for (char separator = '['; !text.empty(); separator = ',') {
    const char next = text[0];
    text.remove_prefix(1);
    if (next == ']' && separator == ',') return true;
    if (next != separator) return no_table();
    bool has_escapes = false;
    const std::size_t length = text.empty() ? 0 : scalar_length(text, has_escapes);
    if (length == 0) return false;
    const std::string_view value = text.substr(0, length);
    text.remove_prefix(length);
    query::ValueView& cell = cells_.emplace_back();
    if (has_escapes) {
      const auto parsed = parse_json(value);
      if (!parsed.is_string()) return no_table();
      cell = std::string_view(unescaped_.emplace_back(parsed.get<std::string>()));
    } else if (value[0] == '"') {
      cell = value.substr(1, length - 2);
    } else if (value != "null" && !parse_cell<std::int64_t>(value, cell) &&
               !parse_cell<double>(value, cell)) {
      return no_table();
    }
  }
  return false;
}

Result<bool> JsonRows::take_end(std::string_view& text) {
  const std::size_t end = text.find('\n', 1);
  if (end == text.npos) return false;
  if (text[0] == '\n')
    return http::error_in(500, std::string(text.substr(1, end))).value_or(no_table());
  if (!text.starts_with("],\"truncated\":false")) return no_table();
  const auto members = parse_json("{" + std::string(text.substr(2, end - 2)));
  if (members.contains("completeness")) completeness_ = members["completeness"];
  text.remove_prefix(end + 1);
  state_ = State::complete;
  return true;
}

}  // namespace dunlin::cli
