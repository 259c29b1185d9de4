#include "common/formats/format_table.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/text.h"
#include "common/base/wall_clock.h"

namespace dunlin::query {

namespace {

// Formats a double with the fewest digits that round-trip. Whole numbers get a trailing ".0".
std::string real_text(double value) {
  char buffer[32];
  const auto end = std::to_chars(buffer, buffer + sizeof buffer, value).ptr;
  std::string text(buffer, end);
  if (std::isfinite(value) && text.find_first_of(".e") == std::string::npos) text += ".0";
  return text;
}

struct PlainText {
  std::string operator()(std::monostate) const { return {}; }
  std::string operator()(std::int64_t value) const { return std::to_string(value); }
  std::string operator()(double value) const { return real_text(value); }
  std::string operator()(const std::string& value) const { return value; }
  std::string operator()(const Bytes& value) const { return to_hex(value); }
};

bool is_control(unsigned char c) {
  return c < 0x20 || c == 0x7f;
}

// Returns whether a text begins with a C1 control character: 0xc2 0x80 to 0xc2 0x9f in UTF-8.
bool is_c1(std::string_view text) {
  return text.size() > 1 && text[0] == '\xc2' && (text[1] & 0xe0) == 0x80;
}

// Approximates the display width by counting code points. Inexact for wide and combining
// characters.
std::size_t width(const std::string& text) {
  return static_cast<std::size_t>(std::count_if(text.begin(), text.end(), [](char c) {
    return (static_cast<unsigned char>(c) & 0xc0) != 0x80;
  }));
}

bool is_number(const Value& value) {
  return std::holds_alternative<std::int64_t>(value) || std::holds_alternative<double>(value);
}

// Semicolons and tabs need quotes, too, because spreadsheets may split a cell there.
std::string csv_field(const std::string& text) {
  std::string cell = escape_formula(text);
  if (!cell.empty() && cell.find_first_of(",;\t\"\r\n") == std::string::npos) return cell;
  return double_quoted(cell);
}

std::string csv_field(const Value& value) {
  if (is_number(value) || std::holds_alternative<std::monostate>(value)) return plain_text(value);
  return csv_field(plain_text(value));
}

template <typename Fields>
std::string csv_line(const Fields& fields) {
  std::string line;
  for (const auto& field : fields) {
    if (&field != &fields.front()) line += ',';
    line += csv_field(field);
  }
  return line + "\r\n";
}

using Json = nlohmann::ordered_json;

struct ToJson {
  Json operator()(std::monostate) const { return nullptr; }
  Json operator()(std::int64_t value) const { return value; }
  Json operator()(double value) const { return std::isfinite(value) ? Json(value) : Json(nullptr); }
  Json operator()(const std::string& value) const { return value; }
  Json operator()(const Bytes& value) const { return to_hex(value); }
};

std::string dump(const Json& json) {
  return json.dump(-1, ' ', false, Json::error_handler_t::replace);
}

// Guesses whether to display an integer as a timestamp. If the column name merely contains "time",
// as in max(time) or uptime, the value must fall between the years 2000 and 2100.
bool is_time(const std::string& column, const Value& value) {
  constexpr std::int64_t kYear2000 = 946'684'800'000'000, kYear2100 = 4'102'444'800'000'000;
  const auto* const number = std::get_if<std::int64_t>(&value);
  if (number == nullptr || column.find("time") == std::string::npos) return false;
  return column == "time" || (*number >= kYear2000 && *number < kYear2100);
}

}  // namespace

std::string printable(const std::string& text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const auto c = static_cast<unsigned char>(text[i]);
    const bool c1 = is_c1(std::string_view(text).substr(i));
    if (c1) ++i;
    if (c == '\n') {
      out += "\\n";
    } else if (c == '\t') {
      out += "\\t";
    } else if (c1 || is_control(c)) {
      const auto code = c1 ? static_cast<std::uint8_t>(text[i]) : static_cast<std::uint8_t>(c);
      out += "\\x" + to_hex(ByteView(&code, 1));
    } else {
      out += text[i];
    }
  }
  return out;
}

std::string for_terminal(std::string_view text) {
  std::string out;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const bool c1 = is_c1(text.substr(i));
    if (c1) ++i;
    const auto code = static_cast<std::uint8_t>(text[i]);
    const bool layout = code == '\n' || code == '\t' || text.substr(i).starts_with("\r\n");
    if (c1 || (is_control(code) && !layout)) {
      out += "\\u00" + to_hex(ByteView(&code, 1));
    } else {
      out += text[i];
    }
  }
  return out;
}

std::string format_text(const Table& table) {
  std::vector<std::vector<std::string>> cells(table.rows.size() + 1);
  std::vector<std::size_t> widths;
  for (const std::string& column : table.columns) {
    cells[0].push_back(printable(column));
    widths.push_back(width(cells[0].back()));
  }
  for (std::size_t row = 0; row < table.rows.size(); ++row) {
    for (std::size_t i = 0; i < table.columns.size(); ++i) {
      const Value& value = table.rows[row][i];
      cells[row + 1].push_back(is_time(table.columns[i], value)
                                   ? utc_text(std::get<std::int64_t>(value))
                                   : printable(std::visit(PlainText{}, value)));
      widths[i] = std::max(widths[i], width(cells[row + 1].back()));
    }
  }
  std::string out;
  for (std::size_t row = 0; row < cells.size(); ++row) {
    std::string line;
    for (std::size_t i = 0; i < table.columns.size(); ++i) {
      const std::string padding(widths[i] - width(cells[row][i]), ' ');
      const bool right = row > 0 && is_number(table.rows[row - 1][i]);
      if (i > 0) line += "  ";
      line += right ? padding + cells[row][i] : cells[row][i] + padding;
    }
    line.erase(line.find_last_not_of(' ') + 1);
    out += line + '\n';
  }
  if (table.truncated)
    out +=
        "(only the first " + std::to_string(table.rows.size()) + " rows; csv and json have all)\n";
  return out;
}

std::string format_csv(const Table& table) {
  return PartFormatter(false).part(table);
}

std::string format_json(const Table& table) {
  PartFormatter formatter(true);
  return formatter.part(table) + formatter.end(table.truncated);
}

std::string format_json(const SharedTables::Written& written) {
  const std::string head = "{\"changed\":" + std::to_string(written.rows) +
                           ",\"entry\":" + std::to_string(written.entry);
  if (written.returned.columns.empty()) return head + "}";
  return head + "," + format_json(written.returned).substr(1);
}

std::string format_json(const Reading& reading) {
  Json fields = Json::object();
  for (const auto& [name, value] : reading.fields) fields[name] = std::visit(ToJson{}, value);
  return dump({{"time", std::visit(ToJson{}, reading.time)},
               {"stream", reading.stream},
               {"node", reading.node},
               {"name", reading.name},
               {"fields", std::move(fields)}});
}

std::string plain_text(const Value& value) {
  return std::visit(PlainText{}, value);
}

std::string PartFormatter::part(const Table& rows) {
  std::string out;
  if (std::exchange(first_, false)) {
    out = json_ ? "{\"columns\":" + dump(rows.columns) + ",\"rows\":[" : csv_line(rows.columns);
  }
  for (const std::vector<Value>& row : rows.rows) {
    if (!json_) {
      out += csv_line(row);
      continue;
    }
    if (!std::exchange(empty_, false)) out += ',';
    Json items = Json::array();
    for (const Value& value : row) items.push_back(std::visit(ToJson{}, value));
    out += dump(items);
  }
  return out;
}

std::string PartFormatter::end(bool truncated) const {
  if (!json_) return "";
  return std::string("],\"truncated\":") + (truncated ? "true}" : "false}");
}

}  // namespace dunlin::query
