#include "common/formats/parser.h"

#include <algorithm>
#include <map>

#include "common/base/text/encoding.h"
#include "common/formats/csv_reader.h"
#include "common/formats/form.h"
#include "common/formats/json_lines.h"
#include "common/formats/json_reader.h"
#include "common/formats/line_protocol.h"
#include "common/formats/regex_format.h"
#include "common/formats/senml.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

using Readings = std::span<Reading>;
using Source = DataFormat::Source;

// Returns a function that makes a parser from copies of the arguments.
template <typename Kind>
auto parsers_of(auto... arguments) {
  return [=] { return std::make_unique<Kind>(arguments...); };
}

class LineProtocolParser final : public Parser {
 public:
  LineProtocolParser(TimeUnit precision, std::uint8_t decimals) : dialect_{precision, decimals} {}

  Result<Readings> parse(std::string_view line, const Context&) override {
    DUNLIN_ASSIGN(const bool found,
                  parse_line(line, dialect_.precision, reading_, dialect_.decimals));
    return Readings(&reading_, found ? 1 : 0);
  }
  const LineDialect* line_dialect() const override { return &dialect_; }

 private:
  const LineDialect dialect_;
  Reading reading_;
};

DataFormat line_protocol_format(config::Table& table, Source) {
  const std::string name = table.choice("precision", "auto", {"auto", "ns", "us", "ms", "s"});
  const TimeUnit precision = name == "ns"   ? TimeUnit::nanos
                             : name == "us" ? TimeUnit::micros
                             : name == "ms" ? TimeUnit::millis
                             : name == "s"  ? TimeUnit::seconds
                                            : TimeUnit::by_size;
  const auto decimals = static_cast<std::uint8_t>(table.integer("decimals", 6, 0, 9));
  return {parsers_of<LineProtocolParser>(precision, decimals), true, false, {name}};
}

class NumberParser final : public Parser {
 public:
  explicit NumberParser(Field field) : field_(std::move(field)) {}

  Result<Readings> parse(std::string_view line, const Context& context) override {
    if (without_blanks(line).empty()) return Readings();
    reading_ = {context.stream, {}, {{field_}}};
    DUNLIN_TRY(read_value(without_blanks(line), reading_.values[0]));
    return Readings(&reading_, 1);
  }

 private:
  const Field field_;
  Reading reading_;
};

DataFormat number_format(config::Table& table, Source) {
  const Result<FieldSpec> spec = parse_field_spec(table.text("field", "value:double"));
  if (!spec.ok()) table.reject("field", spec.error().context);
  if (spec.ok() && spec->field.type == FieldType::tag)
    table.add_error("field", "cannot be a tag, because a reading needs a value");
  return {parsers_of<NumberParser>(spec.ok() ? spec->field : Field{})};
}

class CsvParser final : public Parser {
 public:
  CsvParser(CsvFormat format, Source source)
      : rows_(std::move(format), source == Source::file), source_(source) {}

  Result<Readings> parse(std::string_view line, const Context& context) override {
    has_text_ = has_text_ || !line.empty();
    reading_.stream = context.stream;
    DUNLIN_ASSIGN(const bool found, rows_.read(line, reading_, context.file));
    return Readings(&reading_, found ? 1 : 0);
  }
  // Only a file must not be empty.
  Result<void> finish() override {
    return has_text_ || source_ == Source::file ? rows_.finish() : Result<void>();
  }
  std::optional<char> csv_delimiter(std::string_view line, bool) const override {
    return rows_.delimiter_for(line);
  }
  bool goes_on(std::string_view line) override { return rows_.goes_on(line); }

 private:
  CsvReader rows_;
  const Source source_;
  bool has_text_ = false;
  Reading reading_;
};

DataFormat csv_format(config::Table& table, Source source) {
  const CsvFormat csv = CsvFormat::from(table, source == Source::file);
  if (csv.time.empty() && (csv.states_time || source != Source::file))
    TimeFormat::refuse_keys(table);
  return {.make_parser = parsers_of<CsvParser>(csv, source),
          .time_settings = {csv.time, table.text("time_format"), table.text("timezone"),
                            table.text("decimal")}};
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

// Parses JSON with `reader`, or SenML if that is null. Joins a document that spans several lines.
class DocumentParser final : public Parser {
 public:
  DocumentParser(std::shared_ptr<const JsonReader> reader, Source source)
      : reader_(std::move(reader)), source_(source) {}

  Result<Readings> parse(std::string_view line, const Context& context) override {
    if (source_ == Source::messages) return read(line, context);
    line = without_blanks(line);
    if (line.empty()) return Readings();
    const bool opens = line.front() == '{' || line.front() == '[';
    const bool first = lines_.empty();
    if (first && !opens && reader_ != nullptr) {
      if (has_numbers_in_cells(line)) return bare_rows_.parse(line, context);
      // A line that is not JSON may be the tail of a document whose start was lost.
      if (line.front() != '"' && line.find_first_of(" \"{}[]") != std::string_view::npos)
        return {Errc::malformed, excerpt(line) + " is not JSON"};
      return read(line, context);
    }
    JsonLines::State state = lines_.add(line);
    if (state == JsonLines::State::broken && !first && opens) {
      dropped_ = Error{Errc::truncated, "the JSON document before this line is incomplete"};
      state = lines_.add(line);
    }
    if (state == JsonLines::State::broken)
      return {Errc::malformed,
              excerpt(line) + " is not JSON and does not continue the JSON before it"};
    if (state == JsonLines::State::open) return Readings();
    const Result<Readings> readings = read(lines_.document(), context);
    lines_.clear();
    return readings;
  }

  Result<void> finish() override {
    if (lines_.empty()) return {};
    lines_.clear();
    return {Errc::truncated, "the last JSON document is incomplete"};
  }

  std::optional<char> csv_delimiter(std::string_view line, bool continues) const override {
    const bool row =
        reader_ != nullptr && lines_.empty() && (continues || has_numbers_in_cells(line));
    return row ? bare_rows_.csv_delimiter(line, continues) : std::nullopt;
  }

  bool reads_now() const override { return reader_ == nullptr; }

 private:
  Result<Readings> read(std::string_view json, const Context& context) {
    readings_.clear();
    const auto arrival = source_ == Source::file ? std::nullopt : std::optional(context.now_us);
    DUNLIN_TRY(reader_ != nullptr ? reader_->read(json, context.stream, source_ != Source::messages,
                                                  readings_, arrival)
                                  : read_senml(json, context.stream, context.now_us, readings_));
    return Readings(readings_);
  }

  const std::shared_ptr<const JsonReader> reader_;
  const Source source_;
  JsonLines lines_;
  CsvParser bare_rows_{{.header = false}, Source::lines};  // for lines such as "23.5,45.2"
  std::vector<Reading> readings_;
};

DataFormat json_format(config::Table& table, Source source) {
  const bool messages = source == Source::messages;
  const auto reader =
      std::make_shared<const JsonReader>(JsonReader::from(table, messages ? "" : "time"));
  return {.make_parser = parsers_of<DocumentParser>(reader, source),
          .whole_messages = messages,
          .time_settings = {table.text("time"), table.text("time_format"), table.text("timezone")}};
}

DataFormat senml_format(config::Table&, Source source) {
  return {.make_parser = parsers_of<DocumentParser>(nullptr, source),
          .whole_messages = source == Source::messages};
}

class FormParser final : public Parser {
 public:
  FormParser(std::shared_ptr<const JsonReader> reader, std::string time_key, std::string encoding)
      : documents_(std::move(reader), Source::messages),
        time_key_(std::move(time_key)),
        encoding_(std::move(encoding)) {}

  Result<Readings> parse(std::string_view line, const Context& context) override {
    if (without_blanks(line).empty()) return Readings();
    DUNLIN_ASSIGN(const std::string json, json_of_form(without_blanks(line), time_key_, encoding_));
    return documents_.parse(json, context);
  }

 private:
  DocumentParser documents_;
  const std::string time_key_, encoding_;
};

DataFormat form_format(config::Table& table, Source) {
  const std::string time = table.text("time", "dateutc");
  const auto reader = std::make_shared<const JsonReader>(JsonReader::from(table, time));
  return {.make_parser = parsers_of<FormParser>(reader, time, table.text("encoding", "UTF-8")),
          .time_settings = {time, table.text("time_format"), table.text("timezone")}};
}

DataFormat regex_format(config::Table& table, Source) {
  return {.make_parser = regex_parsers(table),
          .time_settings = {table.text("time"), table.text("time_format"), table.text("timezone")}};
}

// The list of all formats. Every input that receives bytes accepts each of them.
const std::map<std::string, DataFormat (*)(config::Table&, Source)> kFormats = {
    {"csv", csv_format},       {"form", form_format},
    {"json", json_format},     {"line_protocol", line_protocol_format},
    {"number", number_format}, {"regex", regex_format},
    {"senml", senml_format},
};

}  // namespace

DataFormat DataFormat::from(config::Table& table, const std::string& name, Source source) {
  DataFormat format = kFormats.at(name)(table, source);
  format.encoding = table.text("encoding", "UTF-8");
  if (const Result<void> known = check_encoding(format.encoding); !known.ok())
    table.add_error("encoding", known.error().context);
  return format;
}

std::vector<std::string> DataFormat::names() {
  std::vector<std::string> all;
  for (const auto& [name, read] : kFormats) all.push_back(name);
  return all;
}

}  // namespace dunlin::formats
