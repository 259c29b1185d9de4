#include "agent/inputs/line_intake.h"

#include <algorithm>
#include <utility>

#include "agent/inputs/schedule.h"
#include "common/formats/field_spec.h"
#include "common/formats/line_protocol.h"
#include "common/formats/senml.h"
#include "common/formats/text.h"

namespace dunlin::agent {

namespace {

// Returns a CSV format without a header. An input that expects JSON uses it for lines of bare
// numbers, such as "23.5,45.2".
CsvFormat plain_rows() {
  CsvFormat format;
  format.header = false;
  return format;
}

// Returns whether the first cell that is not missing is a number. Accepts "23.5,45.2", "nan, 45.2"
// and "23,5;45,2", but not "rst cause:2, boot mode".
bool has_numbers_in_cells(std::string_view line) {
  constexpr std::string_view kDelimiters = ",;\t";
  if (line.find_first_of(kDelimiters) == std::string_view::npos) return false;
  while (!line.empty()) {
    std::string_view cell = line.substr(0, line.find_first_of(kDelimiters));
    line.remove_prefix(std::min(cell.size() + 1, line.size()));
    cell.remove_prefix(std::min(cell.find_first_not_of(' '), cell.size()));
    NamedValue value;
    guess_value(cell, value);
    if (value.cell.kind == Cell::Kind::missing) continue;
    return value.cell.kind == Cell::Kind::integer || value.cell.kind == Cell::Kind::real;
  }
  return false;
}

}  // namespace

LineProtocolFormat line_protocol_format(config::Table& table) {
  const std::string name = table.choice("precision", "auto", {"auto", "ns", "us", "ms", "s"});
  if (name == "auto") return {TimeUnit::by_size};
  if (name == "us") return {TimeUnit::micros};
  if (name == "ms") return {TimeUnit::millis};
  return {name == "s" ? TimeUnit::seconds : TimeUnit::nanos};
}

LineFormat line_format(config::Table& table, const std::string& stream_default) {
  const std::string name =
      table.choice("format", "json", {"json", "csv", "line_protocol", "senml", "number"});
  if (name == "line_protocol") return line_protocol_format(table);
  std::string stream = stream_key(table, stream_default);
  if (name == "json") return JsonLinesFormat{JsonReader::from(table, "time"), std::move(stream)};
  if (name == "csv") {
    CsvFormat csv = CsvFormat::from(table, false);
    if (csv.time.empty()) TimeFormat::refuse_keys(table);
    return CsvLinesFormat{std::move(csv), std::move(stream)};
  }
  if (name == "senml") return SenmlFormat{std::move(stream)};
  const Result<FieldSpec> spec = parse_field_spec(table.text("field", "value:double"));
  if (!spec.ok()) table.add_error("field", spec.error().context);
  return NumberLinesFormat{spec.ok() ? spec->field : Field{}, std::move(stream)};
}

LineIntake::LineIntake(LineFormat format, InputSink& sink)
    : format_(std::move(format)),
      sink_(sink),
      rows_(std::holds_alternative<CsvLinesFormat>(format_) ? std::get<CsvLinesFormat>(format_).csv
                                                            : plain_rows()) {}

std::optional<char> LineIntake::csv_delimiter(std::string_view line, bool continues) const {
  const bool bare_row = std::holds_alternative<JsonLinesFormat>(format_) && document_.empty() &&
                        (continues || has_numbers_in_cells(line));
  if (!bare_row && !std::holds_alternative<CsvLinesFormat>(format_)) return std::nullopt;
  return rows_.delimiter_for(line);
}

Result<void> LineIntake::parse(std::string_view line) {
  readings_.clear();
  if (const auto* protocol = std::get_if<LineProtocolFormat>(&format_)) {
    readings_.emplace_back();
    DUNLIN_ASSIGN(const bool reading, parse_line(line, protocol->precision, readings_.back()));
    if (!reading) readings_.clear();
    return {};
  }
  if (const auto* csv = std::get_if<CsvLinesFormat>(&format_)) return parse_row(line, csv->stream);
  const std::size_t first = line.find_first_not_of(" \t");
  if (first == std::string_view::npos) return {};
  line = line.substr(first, line.find_last_not_of(" \t") - first + 1);
  if (const auto* number = std::get_if<NumberLinesFormat>(&format_)) {
    return parse_number(line, *number);
  }
  return parse_json(line);
}

Result<void> LineIntake::parse_number(std::string_view line, const NumberLinesFormat& format) {
  Reading reading;
  reading.stream = format.stream;
  reading.values.emplace_back().field = format.field;
  DUNLIN_TRY(read_value(line, reading.values.back()));
  readings_.push_back(std::move(reading));
  return {};
}

Result<void> LineIntake::parse_row(std::string_view line, const std::string& stream) {
  DUNLIN_ASSIGN(const bool reading, rows_.read(line, row_));
  if (!reading) return {};
  row_.stream = stream;
  readings_.push_back(row_);
  return {};
}

Result<void> LineIntake::parse_json(std::string_view line) {
  const auto* json = std::get_if<JsonLinesFormat>(&format_);
  const bool opens = line.front() == '{' || line.front() == '[';
  if (document_.empty() && !opens && json != nullptr) {
    if (has_numbers_in_cells(line)) return parse_row(line, json->stream);
    // A line that is not JSON may be the tail of a document whose start was lost.
    if (line.front() != '"' && line.find_first_of(" \"{}[]") != std::string_view::npos) {
      return {Errc::malformed, excerpt(line) + " is not JSON"};
    }
    return json->reader.read(line, json->stream, true, readings_);
  }
  const bool first = document_.empty();
  JsonLines::State state = document_.add(line);
  if (state == JsonLines::State::broken) {
    const Error broken{Errc::malformed,
                       excerpt(line) + " is not JSON and does not continue the JSON before it"};
    if (first || !opens) return broken;
    dropped_ = Error{Errc::truncated, "the JSON document before this line is incomplete"};
    state = document_.add(line);
    if (state == JsonLines::State::broken) return broken;
  }
  if (state == JsonLines::State::open) return {};
  const std::string document = document_.document();
  document_.clear();
  if (json != nullptr) return json->reader.read(document, json->stream, true, readings_);
  return read_senml(document, std::get<SenmlFormat>(format_).stream, sink_.now().time_us,
                    readings_);
}

Result<void> LineIntake::take(const std::string& place, std::uint64_t number,
                              Result<std::string_view> line) {
  const auto refuse = [&](const Error& error) {
    sink_.report(place + ":" + std::to_string(number), error);
  };
  const Result<void> parsed = line.ok() ? parse(*line) : line.error();
  if (dropped_) refuse(*std::exchange(dropped_, std::nullopt));
  if (!parsed.ok()) {
    refuse(parsed.error());
    return {};
  }
  for (Reading& reading : readings_) {
    Result<void> taken = streams_.add(reading, sink_.now(), sink_);
    if (!taken.ok() && taken.error().code == Errc::closed) return taken;
    if (!taken.ok()) refuse(taken.error());
    if (reading.complaint) refuse(*reading.complaint);
  }
  return {};
}

void LineIntake::finish(const std::string& place) {
  if (!document_.empty())
    sink_.report(place, {Errc::truncated, "the last JSON document is incomplete"});
  document_.clear();
}

}  // namespace dunlin::agent
