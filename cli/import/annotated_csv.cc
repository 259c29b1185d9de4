#include "cli/import/annotated_csv.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/formats/text.h"
#include "common/query/output/export_format.h"

namespace dunlin::cli {

namespace {

std::string annotation_at(const std::vector<std::string>& annotation, std::size_t column) {
  return column < annotation.size() ? annotation[column] : "";
}

// Returns a cell as the value of a field in line protocol.
Result<std::string> field_value_of(std::string_view cell, std::string_view type) {
  const bool integer = type == "long", natural = type == "unsignedLong";
  if (!integer && !natural && type != "double" && type != "boolean" && type != "field") {
    // InfluxDB writes each line feed of a text with a carriage return.
    std::string text(cell);
    for (std::size_t at = text.find("\r\n"); at != text.npos; at = text.find("\r\n", at + 1))
      text.erase(at, 1);
    return query::quoted_line_text(text);
  }
  if (type != "field" && cell.find_first_of(", \"\n") != cell.npos)
    return {Errc::malformed, formats::excerpt(cell) + " is not of the type " + std::string(type)};
  return std::string(cell) + (integer ? "i" : natural ? "u" : "");
}

}  // namespace

std::size_t csv_row_size(std::string_view text) {
  const std::size_t first_end = std::min(text.find('\n'), text.size());
  for (std::size_t at = 0, end = first_end;;) {
    const std::size_t opening = text.substr(0, end).find('"', at);
    if (opening == text.npos) return end;
    at = opening + 1;
    // Only a quote at the start of a cell opens it. One behind a closing quote opens it again.
    if (opening > 0 && text[opening - 1] != ',' && text[opening - 1] != '"') continue;
    const std::size_t closing = text.find('"', at);
    if (closing == text.npos) return first_end;
    at = closing + 1;
    if (at > end) end = std::min(text.find('\n', at), text.size());
  }
}

Result<bool> AnnotatedCsv::convert(std::string_view row, std::string& line) {
  if (row.ends_with('\r')) row.remove_suffix(1);
  if (row.empty()) {
    // The tables of a query end with an empty line, and a header follows.
    if (!columns_.empty() && columns_[0].key.empty()) columns_.clear();
    return false;
  }
  DUNLIN_TRY(row_.split(row, ','));
  if (row.starts_with('#')) {
    DUNLIN_TRY(take_annotation());
    return false;
  }
  in_annotations_ = false;
  if (is_error_table_)
    return {Errc::unsupported, "InfluxDB ended its answer with an error, so data is missing: " +
                                   std::string(row.substr(0, 300))};
  if (!columns_.empty()) return take_values(line);
  DUNLIN_TRY(take_header());
  return false;
}

Result<void> AnnotatedCsv::take_annotation() {
  std::vector<std::string> cells(row_.cells().begin(), row_.cells().end());
  // In files for `influx write`, the first column has data, and its annotation follows a blank.
  const std::string name = cells[0].substr(0, cells[0].find(' '));
  cells[0].erase(0, name.size() + 1);
  if (name == "#constant" || name == "#timezone" || name == "#concat")
    return {Errc::unsupported, "the annotation " + name + " is not supported"};
  if (name != "#datatype" && name != "#group" && name != "#default") return {};
  if (!std::exchange(in_annotations_, true)) {
    types_.clear();
    groups_.clear();
    defaults_.clear();
    columns_.clear();
  }
  (name == "#datatype" ? types_ : name == "#group" ? groups_ : defaults_) = std::move(cells);
  return {};
}

AnnotatedCsv::Role AnnotatedCsv::role_of(std::size_t column, bool has_field_name,
                                         bool has_time) const {
  const std::string_view name = row_.cells()[column];
  const std::string type = annotation_at(types_, column);
  const bool of_query = row_.cells()[0].empty();
  if (name.empty() || type.starts_with("ignore") || name == "_start" || name == "_stop" ||
      (of_query && ((column == 1 && name == "result") || (column == 2 && name == "table"))))
    return Role::ignored;
  if (name == "_measurement" || type == "measurement") return Role::measurement;
  if (name == "_time" || (!has_time && (type.starts_with("dateTime") || type == "time")))
    return Role::time;
  if (name == "_field") return Role::field_name;
  if (name == "_value" && has_field_name) return Role::field_value;
  // Beside `_field`, a text is a tag even if the query has grouped by other columns.
  const bool tag = type == "tag" || annotation_at(groups_, column) == "true" ||
                   (has_field_name && type == "string");
  return tag ? Role::tag : Role::field;
}

Result<void> AnnotatedCsv::take_header() {
  const std::vector<std::string_view>& names = row_.cells();
  const auto has = [&](std::string_view name) { return std::ranges::count(names, name) > 0; };
  is_error_table_ = names.size() == 3 && has("error") && has("reference");
  if (is_error_table_) return {};
  if (types_.size() != names.size() || (names[0].empty() && groups_.empty() && !has("_field")))
    return {Errc::unsupported,
            "the table lacks the annotations #datatype and #group; export it with `influx query "
            "--raw`"};
  for (std::size_t i = 0; i < names.size(); ++i) {
    const std::string& type = types_[i];
    if (type.find_first_of(":|") != type.npos && type != "dateTime:RFC3339" &&
        type != "dateTime:RFC3339Nano" && type != "dateTime:number")
      return {Errc::unsupported, "the data type " + formats::excerpt(type) + " is not supported"};
    columns_.push_back({role_of(i, has("_field"), has("_time")), query::escaped_line_key(names[i]),
                        type, annotation_at(defaults_, i)});
  }
  const auto count = [&](Role role) { return std::ranges::count(columns_, role, &Column::role); };
  if (count(Role::measurement) != 1 || count(Role::time) != 1 ||
      count(Role::field_name) != count(Role::field_value))
    return {Errc::unsupported,
            "the table needs the columns _measurement and _time, and _field with _value or a "
            "column for each field"};
  return {};
}

Result<bool> AnnotatedCsv::take_values(std::string& line) {
  if (row_.cells().size() != columns_.size())
    return {Errc::malformed, "the row has another number of cells than the header"};
  std::string field_name, field_value;
  std::int64_t time = 0;
  tags_.clear();
  fields_.clear();
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const Column& column = columns_[i];
    const std::string_view cell = row_.cells()[i].empty() ? column.fallback : row_.cells()[i];
    if (column.role == Role::measurement) {
      line = query::escaped_measurement(cell);
    } else if (column.role == Role::time) {
      DUNLIN_ASSIGN(time, nanos_of(cell, column.type));
    } else if (column.role == Role::field_name) {
      field_name = query::escaped_field_key(cell);
    } else if (column.role == Role::field_value && (!cell.empty() || column.type == "string")) {
      DUNLIN_ASSIGN(field_value, field_value_of(cell, column.type));
    } else if (column.role == Role::tag && !cell.empty()) {
      tags_.append(",").append(column.key).append("=").append(query::escaped_line_key(cell));
    } else if (column.role == Role::field && !cell.empty()) {
      DUNLIN_ASSIGN(const std::string value, field_value_of(cell, column.type));
      fields_.append(",").append(column.key).append("=").append(value);
    }
  }
  if (line.empty()) return {Errc::malformed, "the measurement is missing"};
  if (!field_value.empty()) fields_.append(",").append(field_name).append("=").append(field_value);
  if (fields_.empty()) return false;  // such as an empty window of aggregateWindow()
  fields_[0] = ' ';
  line.append(tags_).append(fields_).append(" ").append(std::to_string(time));
  return true;
}

Result<std::int64_t> AnnotatedCsv::nanos_of(std::string_view text, const std::string& type) {
  const auto bad = [&] {
    return Error{Errc::malformed, formats::excerpt(text) + " is not a time"};
  };
  if (const auto number = number_from<std::int64_t>(text); number && !type.ends_with("RFC3339"))
    return *number;
  // RFC 3339 is 2026-01-31T23:59:59, a fraction, and the offset. Parsing a date is slow, so we do
  // it once for each hour.
  constexpr std::size_t kHourSize = 13, kSecondSize = 19;
  if (text.size() <= kSecondSize || text[kHourSize] != ':' || text[kHourSize + 3] != ':')
    return bad();
  const auto minute = number_from<std::uint8_t>(text.substr(kHourSize + 1, 2));
  const auto second = number_from<std::uint8_t>(text.substr(kHourSize + 4, 2));
  if (!minute || !second || *minute > 59 || *second > 59) return bad();
  std::int64_t nanos = (std::int64_t{*minute} * 60 + *second) * 1'000'000'000;
  std::string_view rest = text.substr(kSecondSize);
  if (rest[0] == '.') {
    rest.remove_prefix(1);
    for (std::int64_t unit = 100'000'000; !rest.empty() && rest[0] >= '0' && rest[0] <= '9';
         unit /= 10) {
      nanos += unit * (rest[0] - '0');
      rest.remove_prefix(1);
    }
  }
  if (!hour_text_.starts_with(text.substr(0, kHourSize)) ||
      std::string_view(hour_text_).substr(kSecondSize) != rest) {
    const std::string whole = std::string(text.substr(0, kHourSize)).append(":00:00").append(rest);
    const std::optional<UtcMicros> hour = times_.parse(whole);
    if (!hour) return bad();
    hour_text_ = whole;
    hour_ = *hour;
  }
  std::int64_t time = 0;
  if (__builtin_mul_overflow(hour_, 1000, &time) || __builtin_add_overflow(time, nanos, &time))
    return bad();
  return time;
}

}  // namespace dunlin::cli
