#include "common/formats/csv_reader.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <set>

#include "common/base/config/nearest.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/core/log/limits.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

constexpr std::size_t kHeaderRowsMax = 100;  // rows in which to look for the header

std::string utf8_from_latin1(std::string_view text) {
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte >= 0x80) out += static_cast<char>(0xc0 | byte >> 6);
    out += static_cast<char>(byte < 0x80 ? byte : 0x80 | (byte & 0x3f));
  }
  return out;
}

bool has_digit(std::string_view text) {
  return std::any_of(text.begin(), text.end(), [](char c) { return c >= '0' && c <= '9'; });
}

// Returns whether a text is an integer such as "1.021". Three dots may be an IP address.
bool has_thousands(std::string_view text, char separator) {
  if (text.starts_with('-') || text.starts_with('+')) text.remove_prefix(1);
  if (text.size() < 5 || text.size() > 11 || text[0] == '0' || text[0] == separator) return false;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const bool is_digit = text[i] >= '0' && text[i] <= '9';
    if ((text.size() - i) % 4 == 0 ? text[i] != separator : !is_digit) return false;
  }
  return true;
}

// Returns the zone in a text such as "Date Time, GMT-07:00" or "Time (EDT)", or "".
std::string zone_named_in(std::string_view text) {
  for (const char* const start : {"GMT+", "GMT-", "UTC+", "UTC-"}) {
    if (const std::size_t at = text.find(start); at != text.npos)
      return std::string(text.substr(at, text.find_first_not_of("0123456789:", at + 4) - at));
  }
  constexpr std::string_view kZones =
      " ACDT ACST ADT AEDT AEST AKDT AKST AST AWST BRT BST CDT CEST CET CST EDT EEST EET EST HKT "
      "HST IST JST KST MDT MESZ MEZ MSK MST NZDT NZST PDT PST SAST SGT ";
  while (!text.empty()) {
    const std::string word(text.substr(0, text.find_first_of(" \t,;:_/()[]\"")));
    if (kZones.find(' ' + word + ' ') != kZones.npos) return word;
    text.remove_prefix(std::min(word.size() + 1, text.size()));
  }
  return "";
}

}  // namespace

Result<void> check_line_ends(std::string_view start) {
  if (start.find('\n') != start.npos ||
      start.find_first_not_of('\r', start.find('\r')) == start.npos)
    return {};
  return {Errc::config,
          R"(the lines end with only a carriage return; convert them with `tr '\r' '\n'`)"};
}

// Returns the columns that form the time. The key `time` is a column's name or several names
// separated by blanks.
std::vector<std::string> CsvReader::time_names(const std::vector<std::string>& names) const {
  if (format_.time.empty()) return {};
  if (std::find(names.begin(), names.end(), format_.time) != names.end()) return {format_.time};
  CsvRow parts;
  if (!parts.split(format_.time, ' ').ok()) return {format_.time};
  return {parts.cells().begin(), parts.cells().end()};
}

Error CsvReader::missing_columns() const {
  std::vector<std::string> wanted = time_names(names_);
  for (const auto& [column, spec] : format_.columns) wanted.push_back(column);
  wanted.insert(wanted.end(), format_.tags.begin(), format_.tags.end());
  for (const std::string& name : wanted) {
    if (std::find(names_.begin(), names_.end(), name) != names_.end()) continue;
    return {Errc::config,
            "there is no column " + excerpt(name) + config::did_you_mean(name, names_)};
  }
  return {Errc::truncated, "the file has no row"};
}

// Returns `not_found` when a configured column is missing in `names`.
Result<void> CsvReader::choose_columns(const std::vector<std::string>& names) {
  const auto cell_of = [&](const std::string& name) {
    return static_cast<std::size_t>(std::find(names.begin(), names.end(), name) - names.begin());
  };
  std::vector<std::size_t> times;
  for (const std::string& name : time_names(names)) times.push_back(cell_of(name));
  std::vector<Column> columns;
  for (const auto& [name, spec] : format_.columns) columns.push_back({cell_of(name), spec});
  const bool complete =
      std::ranges::all_of(format_.tags, [&](auto& tag) { return cell_of(tag) < names.size(); }) &&
      std::all_of(times.begin(), times.end(), [&](auto cell) { return cell < names.size(); }) &&
      std::all_of(columns.begin(), columns.end(), [&](auto& c) { return c.cell < names.size(); });
  if (!complete) return {Errc::not_found, "a column is missing"};
  std::set<std::string> taken;
  for (std::size_t i = 0; i < names.size() && format_.columns.empty(); ++i) {
    if (std::find(times.begin(), times.end(), i) != times.end()) continue;
    Column column{i, {{names[i], FieldType::text, "", 0}, true}};
    if (std::ranges::count(format_.tags, names[i]) > 0) column.spec = {{names[i], FieldType::tag}};
    for (int n = 2; !taken.insert(column.spec.field.name).second; ++n) {
      column.spec.field.name = names[i] + "_" + std::to_string(n);
    }
    columns.push_back(std::move(column));
  }
  if (columns.empty() || columns.size() > kFieldsMax) {
    return {Errc::config, std::to_string(columns.size()) +
                              " columns are selected, but a stream has 1 to 256 fields"};
  }
  width_ = names.size();
  time_cells_ = std::move(times);
  columns_ = std::move(columns);
  return {};
}

std::vector<std::string> CsvReader::names_in_row() const {
  std::vector<std::string> names;
  for (std::size_t i = 0; i < row_.cells().size(); ++i) names.emplace_back(cell(i));
  while (format_.header && !names.empty() && names.back().empty()) names.pop_back();
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (!format_.header || names[i].empty()) names[i] = "column_" + std::to_string(i + 1);
  }
  return names;
}

// Returns whether the current row is a header with other columns than the known ones.
bool CsvReader::is_other_header() {
  return format_.header && !time_cells_.empty() &&
         std::ranges::count(row_.cells(), std::string_view(names_[time_cells_[0]])) > 0 &&
         !time_of_row().ok() && names_in_row() != names_;
}

// Judges a row where no column of times tells headers from readings. A header has distinct words
// and no numbers. It repeats known names, or has words in columns of numbers.
CsvReader::Likeness CsvReader::likeness_without_time() {
  if (!format_.header || !time_cells_.empty()) return Likeness::reading;
  std::set<std::string_view> words;
  std::size_t known = 0;
  for (std::size_t i = 0; i < row_.cells().size(); ++i) {
    const std::string_view text = cell(i);
    if (text.empty()) continue;
    const bool is_known = std::find(names_.begin(), names_.end(), text) != names_.end();
    if (parse_real(without_blanks(number(text)))) return Likeness::reading;
    if (!is_known && (is_missing(text) || !words.insert(text).second)) return Likeness::reading;
    if (is_known) ++known;
  }
  const auto displaced = std::ranges::count_if(columns_, [this](const Column& column) {
    return column.had_number && !cell(column.cell).empty();
  });
  if (known > 0 && displaced > 0) return Likeness::header;
  return known > 1 || displaced > 1 ? Likeness::doubtful : Likeness::reading;
}

// Looks for a zone in a title, or in a table above the readings as Open-Meteo writes it.
void CsvReader::note_zone_above_header(std::string_view line) {
  if (stated_zone_.empty()) stated_zone_ = zone_named_in(line);
  if (const std::optional<int> seconds = number_from<int>(cell(offset_cell_))) {
    char zone[32];
    std::snprintf(zone, sizeof zone, "UTC%c%02d:%02d", *seconds < 0 ? '-' : '+',
                  std::abs(*seconds / 3600), std::abs(*seconds / 60 % 60));
    stated_zone_ = zone;
  }
  offset_cell_ = SIZE_MAX;
  for (std::size_t i = 0; i < row_.cells().size(); ++i) {
    if (cell(i) == "utc_offset_seconds") offset_cell_ = i;
  }
}

// Refuses the default of UTC if the zone that the file states gives the current row another time.
Result<void> CsvReader::check_zone(std::int64_t time_us) {
  // London has UTC only in winter, so check each further hour if the first row has stated a zone.
  const std::int64_t hour = time_us / 3'600'000'000;
  if (!below_header_ && zone_hour_.value_or(hour) == hour) return {};
  std::string name = zone_named_in(format_.time);
  if (name.empty()) name = stated_zone_;
  for (std::size_t i = 0; i < names_.size() && name.empty(); ++i) {
    const std::string column = lower(names_[i]);
    if (column.starts_with("tz") || (column.starts_with("time") && column.ends_with("zone")))
      name = TimeZone::from(cell(i)).ok() ? std::string(cell(i)) : zone_named_in(cell(i));
  }
  if (name.empty() || format_.format_without_zone.empty()) return {};
  Result<TimeZone> zone = TimeZone::from(name);
  // For an abbreviation, any offset shows whether the time depends on the zone.
  if (!zone.ok() && name.find_first_of("+-") == name.npos) zone = TimeZone::from("+01:00");
  if (!zone.ok()) return {};
  DUNLIN_ASSIGN(const TimeFormat stated, TimeFormat::from(format_.format_without_zone, *zone));
  DUNLIN_ASSIGN(const std::int64_t stated_us, stated.parse(time_text_));
  if (stated_us == time_us) {
    zone_hour_ = hour;
    return {};
  }
  return {Errc::config,
          "the file states the zone " + name +
              "; name the zone of its times with --timezone, or with `timezone` in an input"};
}

// Refuses a row whose hour contradicts an AM or PM in the next cell.
Result<void> CsvReader::check_half_of_day() const {
  const std::size_t next = time_cells_.back() + 1, colon = time_text_.find(':');
  if (cell(next).size() != 2 || colon == time_text_.npos) return {};
  const std::string half = lower(cell(next));
  if (half != "am" && half != "pm") return {};
  const auto column = std::ranges::find(columns_, next, &Column::cell);
  if (column != columns_.end() && !column->spec.inferred) return {};  // the user knows it
  const std::string_view before = std::string_view(time_text_).substr(0, colon);
  const int hour =
      number_from<int>(before.substr(before.find_last_not_of("0123456789") + 1)).value_or(0);
  if (half == "am" ? hour != 12 : hour >= 12) return {};
  return {Errc::config,
          "AM or PM has a column of its own; add it to --time and use %I and %p in --time-format, "
          "or in `time` and `time_format` of an input"};
}

// Refuses a number such as 1.021 if the rows so far suggest that it may mean 1021.
Result<void> CsvReader::check_decimal_sign() {
  for (const Column& column : columns_) {
    const FieldType type = column.spec.field.type;
    if (!column.spec.inferred && (type == FieldType::tag || type == FieldType::text)) continue;
    const std::string_view text = without_blanks(cell(column.cell));
    const std::size_t sign = text.find_last_of(".,");
    if (sign == text.npos || !parse_real(number(text))) continue;
    if (text[sign] == ',') {
      saw_comma_ = true;
      if (has_thousands(text, ',')) doubtful_comma_ = text;
    } else if (has_thousands(text, '.')) {
      doubtful_point_ = text;
    } else {
      saw_point_ = true;
    }
  }
  std::string_view doubtful;
  if (saw_comma_ || (delimiter_ == ';' && !saw_point_)) doubtful = doubtful_point_;
  if (doubtful.empty() && saw_point_) doubtful = doubtful_comma_;
  if (doubtful.empty()) return {};
  return {Errc::config, excerpt(doubtful) +
                            " may have a separator of thousands; name the decimal sign, \",\" or "
                            "\".\", with --decimal, or with `decimal` in an input"};
}

// Tries to determine the columns from a line at the start of the input. Returns true if that line
// holds a reading rather than a header.
Result<bool> CsvReader::begin(std::string_view line) {
  delimiter_ = format_.delimiter.value_or(delimiter_of(line));
  decimal_comma_ = format_.decimal_comma.value_or(delimiter_ != ',');
  DUNLIN_TRY(row_.split(line, delimiter_));
  std::vector<std::string> names = names_in_row();
  if (names.empty()) return false;
  // No configured name confirms this header, and a truncated file begins with a reading.
  const auto is_number = [this](const std::string& name) {
    return parse_real(without_blanks(number(name))).has_value();
  };
  if (is_file_ && format_.time.empty() && format_.columns.empty() && format_.tags.empty() &&
      std::ranges::any_of(names, is_number)) {
    return {Errc::config,
            "the header has a number; if this row is a reading, add a header or set `header` to "
            "false, and otherwise list the columns"};
  }
  const Result<void> chosen = choose_columns(names);
  if (chosen.ok()) {
    names_ = std::move(names);
    below_header_ = format_.header;
    return !format_.header;
  }
  if (chosen.error().code != Errc::not_found) return chosen.error();
  note_zone_above_header(line);
  if (names.size() > names_.size()) names_ = std::move(names);
  if (!format_.header || ++headless_ == kHeaderRowsMax) return missing_columns();
  return false;
}

// Returns whether the current row is an extra header row, such as one that lists units.
bool CsvReader::is_units_row() {
  if (time_cells_.empty() || std::any_of(time_cells_.begin(), time_cells_.end(),
                                         [&](auto at) { return has_digit(cell(at)); })) {
    return false;
  }
  // A row that has numbers is a reading with a missing time, so it is not part of the header.
  for (const Column& column : columns_) {
    NamedValue value;
    guess_value(number(cell(column.cell)), value);
    if (value.cell.kind != Cell::Kind::missing && value.cell.kind != Cell::Kind::text) return false;
  }
  for (Column& column : columns_) {
    if (column.spec.field.type == FieldType::tag) continue;
    const std::string_view unit = cell(column.cell);
    std::string& known = column.spec.field.unit;
    if (!has_units_ && known.empty() && unit.size() <= kNameBytesMax) known = unit;
  }
  return has_units_ = true;
}

Result<std::int64_t> CsvReader::time_of_row(std::optional<Duration>* repeats_after) {
  time_text_.clear();
  for (const std::size_t at : time_cells_) {
    if (!time_text_.empty()) time_text_ += ' ';
    time_text_ += cell(at);
  }
  return format_.time_format.parse(time_text_, repeats_after);
}

// Converts "1.021,5" to "1021.5" if the format has decimal commas. Converts "1.021" to "1021" only
// if the user has named the decimal sign.
std::string_view CsvReader::number(std::string_view text) {
  if (format_.decimal_comma.value_or(false) && has_thousands(without_blanks(text), '.')) {
    number_.assign(text);
    std::erase(number_, '.');
    return number_;
  }
  if (!decimal_comma_ || std::count(text.begin(), text.end(), ',') != 1) return text;
  if (without_blanks(text).find_first_not_of("0123456789.,+-eE") != std::string_view::npos)
    return text;
  const std::size_t comma = text.find(',');
  if (text.find('.', comma) != std::string_view::npos) return text;
  number_.assign(text.substr(0, comma));
  std::erase(number_, '.');
  number_ += '.';
  number_ += text.substr(comma + 1);
  return number_;
}

Result<bool> CsvReader::read(std::string_view line, Reading& out) {
  out.time_us.reset();
  out.repeats_after.reset();
  out.complaint.reset();
  if (lines_++ == 0) {
    if (line.starts_with("\xff\xfe") || line.starts_with("\xfe\xff"))
      return Error{Errc::config, "the file is UTF-16; convert it to UTF-8 or Latin-1"};
    if (line.starts_with("\xef\xbb\xbf")) line.remove_prefix(3);
  }
  if (lines_ <= format_.skip_rows) return false;
  if (!is_utf8(line)) line = utf8_ = utf8_from_latin1(line);
  if (!ready()) {
    DUNLIN_ASSIGN(const bool reading, begin(line));
    if (!reading) return false;
  }
  DUNLIN_TRY(row_.split(line, delimiter_));
  const Likeness likeness = likeness_without_time();
  if (likeness == Likeness::header && names_in_row() == names_) return false;
  if (likeness != Likeness::reading)
    out.complain(
        {Errc::malformed, "the row may be a new header, but the columns keep their names"});
  if (is_other_header() || (is_file_ && likeness == Likeness::header)) {
    // A file resumes in its middle after a restart, and would then miss the second header.
    if (is_file_)
      return {Errc::config, "a second header changes the columns; split the file before it"};
    width_ = 0;
    has_units_ = false;
    out.values.clear();
    return begin(line);
  }
  // If the file has no header, a row with more cells than earlier rows defines new columns.
  if (!format_.header && row_.cells().size() > width_) DUNLIN_TRY(begin(line));
  const auto filled = [](std::string_view cell) { return !cell.empty(); };
  const auto& cells = row_.cells();
  const auto end = cells.begin() + static_cast<std::ptrdiff_t>(std::min(width_, cells.size()));
  const bool more = std::any_of(end, cells.end(), filled);
  if (!more && std::none_of(cells.begin(), end, filled)) return false;
  if (format_.header && (more || cells.size() < width_)) {
    Error wrong{Errc::malformed, "the row has " + count_of(cells.size(), "cell") + " instead of " +
                                     std::to_string(width_)};
    // Accept a row with too few cells if it has at least one value.
    const bool valued = std::any_of(columns_.begin(), columns_.end(), [&](const Column& column) {
      return !cell(column.cell).empty();
    });
    if (more || !valued) return wrong;
    out.complaint = std::move(wrong);
  }
  if (below_header_ && is_units_row()) return false;
  if (!time_cells_.empty()) {
    DUNLIN_ASSIGN(out.time_us, time_of_row(&out.repeats_after));
    if (is_file_) DUNLIN_TRY(check_zone(*out.time_us));
    if (is_file_) DUNLIN_TRY(check_half_of_day());
  }
  if (is_file_ && decimal_comma_ && !format_.decimal_comma) DUNLIN_TRY(check_decimal_sign());
  below_header_ = false;
  read_values(out);
  return true;
}

void CsvReader::read_values(Reading& out) {
  if (out.values.size() != columns_.size()) {
    out.values.assign(columns_.size(), {});
    for (std::size_t i = 0; i < columns_.size(); ++i) out.values[i].field = columns_[i].spec.field;
  }
  for (std::size_t i = 0; i < columns_.size(); ++i) {
    const FieldSpec& spec = columns_[i].spec;
    NamedValue& value = out.values[i];
    const std::string_view raw = cell(columns_[i].cell);
    const std::string_view text = spec.field.type == FieldType::tag ? raw : number(raw);
    if (time_cells_.empty() && !columns_[i].had_number)
      columns_[i].had_number = parse_real(without_blanks(text)).has_value();
    if (spec.inferred) {
      const bool quoted = !raw.empty() && row_.is_quoted(columns_[i].cell);
      quoted ? guess_quoted_value(text, value) : guess_value(text, value);
      if (value.cell.kind == Cell::Kind::text) value.text = raw;
      continue;
    }
    value.field.type = spec.field.type;
    value.field.decimals = spec.field.decimals;
    if (const Result<void> read = read_value(text, value); !read.ok()) out.complain(read.error());
  }
}

// Returns the cell at index `at`, or "" if the current row is shorter. Removes the apostrophe with
// which an export marks a text as no formula.
std::string_view CsvReader::cell(std::size_t at) const {
  return at < row_.cells().size() ? unescape_formula(row_.cells()[at]) : std::string_view();
}

bool CsvReader::goes_on(std::string_view line) {
  return ready() && format_.header && !time_cells_.empty() && row_.split(line, delimiter_).ok() &&
         row_.cells().size() == width_ && time_of_row().ok();
}

Result<void> CsvReader::finish() const {
  return ready() ? Result<void>() : missing_columns();
}

}  // namespace dunlin::formats
