#include "common/query/output/format_table.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/time_text.h"

namespace dunlin::query {

namespace {

constexpr std::size_t kPartBytes = 64 << 10;
constexpr std::size_t kPageRowsMax = 10'000, kPageBytesMax = 8 << 20;

void append_integer(std::string& out, std::int64_t value) {
  char buffer[24];
  const char* const end = std::to_chars(buffer, std::end(buffer), value).ptr;
  out.append(buffer, static_cast<std::size_t>(end - buffer));
}

// Appends a double with the fewest digits that round-trip. Whole numbers get a trailing ".0".
void append_real(std::string& out, double value) {
  char buffer[40];
  // Most readings have few decimals. Integer arithmetic writes them several times faster.
  const double size = std::abs(value);
  const std::int64_t millionths = size < 1e9 ? static_cast<std::int64_t>(size * 1e6 + 0.5) : 0;
  if (static_cast<double>(millionths) / 1e6 == size) {
    const auto fraction = static_cast<std::uint64_t>(millionths % 1'000'000);
    if (std::signbit(value)) out += '-';
    append_integer(out, millionths / 1'000'000);
    const char* end = std::to_chars(buffer, std::end(buffer), 1'000'000 + fraction).ptr;
    buffer[0] = '.';  // replaces the leading 1, which has kept the zeros behind it
    while (end - buffer > 2 && end[-1] == '0') --end;
    out.append(buffer, static_cast<std::size_t>(end - buffer));
    return;
  }
  const char* const end =
      size >= 1 && size < 1e15
          ? std::to_chars(buffer, std::end(buffer), value, std::chars_format::fixed).ptr
          : std::to_chars(buffer, std::end(buffer), value).ptr;
  const std::string_view text(buffer, static_cast<std::size_t>(end - buffer));
  out += text;
  if (std::isfinite(value) && text.find_first_of(".e") == text.npos) out += ".0";
}

void append_plain(std::string& out, const ValueView& value) {
  if (const auto* real = std::get_if<double>(&value)) return append_real(out, *real);
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return append_integer(out, *integer);
  if (const auto* text = std::get_if<std::string_view>(&value)) out += *text;
  if (const auto* blob = std::get_if<ByteView>(&value)) out += to_hex(*blob);
}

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

// Guesses whether to display an integer as a timestamp. If the column name merely contains "time",
// as in max(time) or uptime, the value must fall between the years 2000 and 2100.
bool is_time(const std::string& column, const Value& value) {
  constexpr std::int64_t kYear2000 = 946'684'800'000'000, kYear2100 = 4'102'444'800'000'000;
  const auto* const number = std::get_if<std::int64_t>(&value);
  if (number == nullptr || column.find("time") == std::string::npos) return false;
  return column == "time" || (*number >= kYear2000 && *number < kYear2100);
}

std::size_t bytes_of(const ValueView& value) {
  if (const auto* text = std::get_if<std::string_view>(&value)) return text->size();
  const auto* blob = std::get_if<ByteView>(&value);
  return blob == nullptr ? 0 : blob->size();
}

std::string format_whole(const Table& table, RowWriter::Format format) {
  RowWriter writer(format);
  writer.begin(table.columns);
  (void)writer.add_all(table);  // only a function that writes can fail
  return writer.finish(table.truncated);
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

void append_csv(std::string& out, const ValueView& value) {
  if (const auto* blob = std::get_if<ByteView>(&value); blob != nullptr && blob->empty())
    out += "\"\"";
  const auto* text = std::get_if<std::string_view>(&value);
  if (text == nullptr) return append_plain(out, value);
  if (text->empty() || (kinds_in(*text) & kQuotedInCsv) != 0) {
    out += double_quoted(escape_formula(*text));
  } else if (text->front() > '@' || (text->front() >= '0' && text->front() <= '9')) {
    out += *text;  // no formula begins like this
  } else {
    out += escape_formula(*text);
  }
}

void append_json(std::string& out, const ValueView& value) {
  const auto* text = std::get_if<std::string_view>(&value);
  const auto* real = std::get_if<double>(&value);
  const unsigned kinds = text == nullptr ? 0 : kinds_in(*text);
  if ((kinds & kEscapedInJson) != 0 || ((kinds & kBeyondAscii) != 0 && !is_utf8(*text))) {
    out += nlohmann::json(*text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  } else if (text != nullptr || std::holds_alternative<ByteView>(value)) {
    out += '"';
    append_plain(out, value);
    out += '"';
  } else if (value.index() == 0 || (real != nullptr && !std::isfinite(*real))) {
    out += "null";
  } else {
    append_plain(out, value);
  }
}

std::string format_text(const Table& table) {
  return format_whole(table, RowWriter::Format::text);
}

std::string format_csv(const Table& table) {
  return format_whole(table, RowWriter::Format::csv);
}

std::string format_json(const Table& table) {
  return format_whole(table, RowWriter::Format::json);
}

std::string format_json(const SharedTables::Written& written) {
  const std::string head = "{\"changed\":" + std::to_string(written.rows) +
                           ",\"entry\":" + std::to_string(written.entry);
  if (written.returned.columns.empty()) return head + "}";
  return head + "," + format_json(written.returned).substr(1);
}

std::string format_json(const Reading& reading) {
  std::string out = "{";
  const auto add_key = [&out](std::string_view key) {
    if (out.back() != '{') out += ',';
    append_json(out, key);
    out += ':';
  };
  const auto add = [&](std::string_view key, const ValueView& value) {
    add_key(key);
    append_json(out, value);
  };
  add("time", view_of(reading.time));
  add("stream", reading.stream);
  add("node", reading.node);
  add("name", reading.name);
  if (!reading.tags.empty()) {
    out += ",\"tags\":{";
    for (const auto& [key, value] : reading.tags) add(key, value);
    out += '}';
  }
  out += ",\"fields\":{";
  for (const auto& [name, value] : reading.fields) add(name, view_of(value));
  return out + "}}";
}

std::string plain_text(const Value& value) {
  std::string out;
  append_plain(out, view_of(value));
  return out;
}

static void append_exact_json(std::string& out, const ValueView& value) {
  const auto* real = std::get_if<double>(&value);
  if (const auto* blob = std::get_if<ByteView>(&value)) {
    out += R"({"blob":")" + to_hex(*blob) + "\"}";
  } else if (real != nullptr && std::isinf(*real)) {
    out += *real > 0 ? R"({"real":"inf"})" : R"({"real":"-inf"})";
  } else {
    append_json(out, value);
  }
}

RowWriter::Format RowWriter::format_named(std::string_view name) {
  return name == "csv" ? Format::csv : name == "json" ? Format::json : Format::text;
}

void RowWriter::describe(const ColumnTypes& types) {
  types_ = types;
  for (std::size_t i = 0; i < types.size() && format_ == Format::text; ++i) {
    const Result<TimeZone> zone = TimeZone::from(types[i].zone);
    zones_.push_back(zone.ok() ? *zone : TimeZone());
  }
}

std::string RowWriter::types_json(Types place) const {
  if (place != types_place_ || types_.empty()) return "";
  std::string out;
  for (const auto& [key, member] : {std::pair("types", &ColumnType::name),
                                    {"units", &ColumnType::unit},
                                    {"zones", &ColumnType::zone}}) {
    out += std::string(",\"") + key + "\":";
    for (const ColumnType& type : types_) {
      out += &type == &types_.front() ? '[' : ',';
      append_json(out, (type.*member).empty() ? ValueView() : ValueView(type.*member));
    }
    out += ']';
  }
  return out;
}

std::string RowWriter::cell_text(std::size_t column, const Value& value) const {
  const bool typed = column < zones_.size() && !types_[column].name.empty();
  const auto* const number = std::get_if<std::int64_t>(&value);
  if (number != nullptr &&
      ((typed && types_[column].name == "time") || is_time(page_.columns[column], value)))
    return local_text(*number, typed ? zones_[column] : TimeZone());
  return printable(plain_text(value));
}

void RowWriter::begin(const std::vector<std::string>& columns) {
  page_.columns = columns;
  if (format_ == Format::text) return;
  const bool json = format_ == Format::json;
  out_ = json ? "{\"columns\":[" : "";
  for (const std::string& column : columns) {
    if (&column != &columns.front()) out_ += ',';
    (json ? append_json : append_csv)(out_, column);
  }
  out_ += json ? "]" + types_json(Types::first) + ",\"rows\":[" : "\r\n";
}

Result<bool> RowWriter::add(std::span<const ValueView> row) {
  bool delivered = false;
  const auto is_full = [this] { return out_.size() >= kPartBytes && write_; };
  const auto deliver = [&] {
    delivered = true;
    std::string part = std::exchange(out_, {});
    out_.reserve(kPartBytes + kPartBytes / 16);
    return write_(std::move(part));
  };
  rows_ += 1;
  if (format_ == Format::text) {
    SqlValues& copy = page_.rows.emplace_back();
    for (const ValueView& value : row) {
      copy.push_back(copy_of(value));
      page_bytes_ += sizeof(Value) + bytes_of(value);
    }
    if (write_ && (page_.rows.size() == kPageRowsMax || page_bytes_ > kPageBytesMax)) format_page();
    if (is_full()) DUNLIN_TRY(deliver());
    return delivered;
  }
  const bool json = format_ == Format::json;
  Result<void> sent;
  if (json) out_ += rows_ == 1 ? "[" : ",[";
  for (const ValueView& value : row) {
    if (&value != &row.front()) out_ += ',';
    (!json ? append_csv : exact_ ? append_exact_json : append_json)(out_, value);
    // A row can be huge, so deliver inside it. After a failure, rest() has the end of the row.
    if (is_full() && sent.ok()) sent = deliver();
    if (out_.size() > kPageBytesMax && !sent.ok()) break;
  }
  if (!json) out_ += '\r';
  out_ += json ? ']' : '\n';
  if (!sent.ok()) return sent.error();
  return delivered;
}

Result<void> RowWriter::add_all(const Table& table) {
  std::vector<ValueView> views;
  for (const SqlValues& row : table.rows) {
    views.clear();
    for (const Value& value : row) views.push_back(view_of(value));
    DUNLIN_TRY(add(views));
  }
  return {};
}

void RowWriter::format_page() {
  const std::size_t columns = page_.columns.size();
  const std::size_t headers = widths_.empty() && columns > 0 ? 1 : 0;
  std::vector<std::vector<std::string>> cells(headers + page_.rows.size());
  widths_.resize(columns);
  for (std::size_t row = 0; row < cells.size(); ++row) {
    for (std::size_t i = 0; i < columns; ++i) {
      const std::string& column = page_.columns[i];
      cells[row].push_back(row < headers ? printable(column)
                                         : cell_text(i, page_.rows[row - headers][i]));
      widths_[i] = std::max(widths_[i], width(cells[row].back()));
    }
  }
  for (std::size_t row = 0; row < cells.size(); ++row) {
    std::string line;
    for (std::size_t i = 0; i < columns; ++i) {
      const std::string padding(widths_[i] - width(cells[row][i]), ' ');
      const bool right = row >= headers && is_number(page_.rows[row - headers][i]);
      if (i > 0) line += "  ";
      line += right ? padding + cells[row][i] : cells[row][i] + padding;
    }
    line.erase(line.find_last_not_of(' ') + 1);
    out_ += line + '\n';
  }
  page_.rows.clear();
  page_bytes_ = 0;
}

std::string RowWriter::rest() {
  if (format_ == Format::text) format_page();
  return std::exchange(out_, {});
}

std::string RowWriter::finish(bool truncated, std::string_view members) {
  std::string out = rest();
  if (format_ == Format::json)
    out += std::string("],\"truncated\":") + (truncated ? "true" : "false") +
           types_json(Types::last) + std::string(members) + "}";
  if (format_ == Format::text && truncated)
    out += "(only the first " + std::to_string(rows_) + " rows)\n";
  return out;
}

void print_warning(const Warning& warning) {
  std::fprintf(stderr, "Note: %s [%s]\n", printable(warning.text).c_str(), to_string(warning.code));
}

}  // namespace dunlin::query
