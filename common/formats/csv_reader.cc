#include "common/formats/csv_reader.h"

#include <algorithm>
#include <set>

#include "common/base/text/text.h"
#include "common/core/log/limits.h"
#include "common/formats/csv_sample.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

constexpr std::size_t kHeaderRowsMax = 100;  // rows in which to look for the header
constexpr std::size_t kWaitingBytesMax = 256 << 10;

bool has_digit(std::string_view text) {
  return std::any_of(text.begin(), text.end(), [](char c) { return c >= '0' && c <= '9'; });
}

}  // namespace

Result<void> check_line_ends(std::string_view start) {
  if (start.find('\n') != start.npos ||
      start.find_first_not_of('\r', start.find('\r')) == start.npos)
    return {};
  return {Errc::config,
          R"(the lines end with only a carriage return; convert them with `tr '\r' '\n'`)"};
}

Error CsvReader::missing_columns() const {
  const Result<void> complete = format_.check_columns(names_);
  if (!complete.ok()) return {Errc::config, complete.error().context};
  return {Errc::truncated, "the file has no row"};
}

// Returns true once the file has a reading. Until then it keeps the lines.
Result<bool> CsvReader::survey(std::string_view line, const WholeFile* file) {
  const FileRows so_far = [&](const std::function<bool(std::string_view)>& take) {
    if (std::ranges::all_of(waiting_, take)) take(line);
  };
  const bool guesses = !format_.states_time && (file == nullptr || !file->is_played);
  early_ = CsvSurvey::of(file != nullptr ? file->rows : so_far, format_,
                         guesses ? CsvSurvey::Time::if_evident : CsvSurvey::Time::as_configured);
  waiting_bytes_ += line.size();
  const bool gives_up = waiting_.size() > 2 * kHeaderRowsMax || waiting_bytes_ > kWaitingBytesMax;
  if (early_.ok() && (early_->has_rows || gives_up)) {
    DUNLIN_TRY(adopt(*early_));
    return true;
  }
  if (!early_.ok() && (early_.error().code == Errc::config || gives_up))
    return {Errc::config, early_.error().context};
  waiting_.emplace_back(line);
  return false;
}

// Completes the settings, and reads the lines that have waited. They have no reading.
Result<void> CsvReader::adopt(CsvSurvey survey) {
  needs_survey_ = false;
  survey_ = std::move(survey);
  format_.delimiter = survey_.delimiter;
  format_.skip_rows = survey_.skip_rows;
  if (survey_.has_rows) format_.time = survey_.time;
  times_ = CsvTimes(format_, survey_);
  Reading none;
  for (const std::string& line : std::exchange(waiting_, {})) {
    const Result<bool> read = read_row(line, none);
    if (!read.ok() && read.error().code == Errc::config) return read.error();
  }
  return {};
}

// Returns `not_found` when a configured column is missing in `names`.
Result<void> CsvReader::choose_columns(const std::vector<std::string>& names) {
  DUNLIN_TRY(format_.check_columns(names));
  std::vector<std::size_t> times = format_.time_cells(names);
  std::vector<Column> columns;
  for (const auto& [name, spec] : format_.columns)
    columns.push_back({find_column(names, name), spec});
  std::set<std::string> taken;
  for (std::size_t i = 0; i < names.size() && format_.columns.empty(); ++i) {
    if (std::find(times.begin(), times.end(), i) != times.end()) continue;
    Column column{i, {{names[i], FieldType::text, "", 0}, true}};
    for (const std::string& tag : format_.tags) {
      if (find_column(names, tag) == i) column.spec = {{tag, FieldType::tag}};
    }
    for (int n = 2; !taken.insert(column.spec.field.name).second; ++n) {
      column.spec.field.name = names[i] + "_" + std::to_string(n);
    }
    columns.push_back(std::move(column));
  }
  if (columns.empty() || columns.size() > kFieldsMax) {
    return {Errc::config, std::to_string(columns.size()) +
                              " columns are selected, but a stream has 1 to 256 fields"};
  }
  for (Column& column : columns) {
    if (column.cell < survey_.columns.size()) column.seen = survey_.columns[column.cell];
    std::string& unit = column.spec.field.unit;
    if (survey_.is_export || !may_have_numbers(column.spec)) column.seen.unit.clear();
    if (unit.empty()) unit = column.seen.unit;
    if (unit != column.seen.unit) column.seen.unit.clear();
  }
  width_ = names.size();
  time_cells_ = std::move(times);
  columns_ = std::move(columns);
  return {};
}

std::vector<std::string> CsvReader::names_in_row() const {
  return column_names(row_.cells(), format_.header);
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
    if (is_number(text)) return Likeness::reading;
    if (!is_known && (is_missing(text) || !words.insert(text).second)) return Likeness::reading;
    if (is_known) ++known;
  }
  const auto displaced = std::ranges::count_if(columns_, [this](const Column& column) {
    return column.had_number && !cell(column.cell).empty();
  });
  if (known > 0 && displaced > 0) return Likeness::header;
  return known > 1 || displaced > 1 ? Likeness::doubtful : Likeness::reading;
}

// Refuses a row whose hour contradicts an AM or PM in the next cell.
Result<void> CsvReader::check_half_of_day() const {
  const std::string_view time = times_.text();
  const std::size_t next = time_cells_.back() + 1, colon = time.find(':');
  if (cell(next).size() != 2 || colon == time.npos) return {};
  const std::string half = lower(cell(next));
  if (half != "am" && half != "pm") return {};
  const auto column = std::ranges::find(columns_, next, &Column::cell);
  if (column != columns_.end() && !column->spec.inferred) return {};  // the user knows it
  const std::string_view before = time.substr(0, colon);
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
    std::string_view text = cell(column.cell);
    if (const auto quantity = column.seen.unit.empty() ? std::nullopt : split_quantity(text))
      text = quantity->number;
    if (is_respelled(column, text)) survey_.numbers.note(text);
  }
  return survey_.numbers.check();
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
  if (is_file_ && format_.time.empty() && format_.columns.empty() && format_.tags.empty() &&
      std::ranges::any_of(names, [this](const std::string& name) { return is_number(name); })) {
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
  if (names.size() > names_.size()) names_ = std::move(names);
  if (!format_.header || ++headless_ == kHeaderRowsMax) return missing_columns();
  return false;
}

// Makes a column of a program's output the time, if the current row has a time of a known zone
// there.
Result<void> CsvReader::take_evident_time() {
  if (format_.states_time || !format_.time.empty()) return {};
  for (std::size_t i = 0; i < names_.size(); ++i) {
    const auto column = std::ranges::find(columns_, i, &Column::cell);
    const bool is_free = column == columns_.end() ||
                         (format_.columns.empty() && column->spec.inferred && columns_.size() > 1);
    if (!is_free || (i > 0 && time_hint_in(names_[i]) == 0) || !cell(i).contains(':') ||
        !format_.time_format.parse(cell(i)).ok() ||
        (!format_.states_zone && format_.time_format.is_local(cell(i))))
      continue;
    format_.time = names_[i];
    return choose_columns(names_);
  }
  return {};
}

// Returns whether the current row is an extra header row, such as one that lists units.
bool CsvReader::is_units_row() {
  if (time_cells_.empty() || std::any_of(time_cells_.begin(), time_cells_.end(),
                                         [&](auto at) { return has_digit(cell(at)); })) {
    return false;
  }
  // A row that has numbers is a reading with a missing time, so it is not part of the header.
  if (std::ranges::any_of(columns_,
                          [this](const Column& each) { return is_number(cell(each.cell)); }))
    return false;
  for (Column& column : columns_) {
    if (column.spec.field.type == FieldType::tag) continue;
    const std::string_view unit = cell(column.cell);
    std::string& known = column.spec.field.unit;
    if (!has_units_ && known.empty() && !is_missing(unit) && unit.size() <= kNameBytesMax)
      known = unit;
  }
  return has_units_ = true;
}

Result<std::int64_t> CsvReader::time_of_row(std::optional<Duration>* repeats_after) {
  return times_.parse(row_.cells(), time_cells_, repeats_after);
}

bool CsvReader::is_number(std::string_view text) const {
  return parse_real(without_blanks(text)) || (decimal_comma_ && plain_number(text, ','));
}

// Returns whether the survey's knowledge of numbers applies to a cell. Among words, only the plain
// decimal comma counts.
bool CsvReader::is_respelled(const Column& column, std::string_view text) const {
  if (!is_file_ || survey_.is_export || !may_have_numbers(column.spec)) return false;
  if (!column.seen.has_words) return true;
  return decimal_comma_ && !text.ends_with('-') &&
         text.find_first_not_of("0123456789.,+-eE") == text.npos;
}

// Returns a column's cell, with a number in the form of number.h. The view is valid until the next
// call.
std::string_view CsvReader::number(const Column& column, Reading& out) {
  const std::string_view text = cell(column.cell);
  if (const auto quantity = column.seen.unit.empty() ? std::nullopt : split_quantity(text)) {
    if (quantity->unit != column.seen.unit) {
      out.complain({Errc::malformed, column.spec.field.name + ": " + excerpt(text) +
                                         " has another unit than " + column.seen.unit});
      return text;
    }
    number_ = survey_.numbers.plain(quantity->number);
    if (quantity->exponent != 0) number_.append("e").append(std::to_string(quantity->exponent));
    return number_;
  }
  if (is_respelled(column, text)) return survey_.numbers.plain(text);
  // A program's output cannot be surveyed, so only the settings and the delimiter count.
  if (!decimal_comma_ || !may_have_numbers(column.spec) ||
      (!format_.decimal_comma && !text.contains(',')) || text.ends_with('-') ||
      text.find_first_not_of("0123456789.,+-eE ") != text.npos)
    return text;
  number_ = plain_number(text, ',').value_or(std::string(text));
  return number_;
}

Result<bool> CsvReader::read(std::string_view line, Reading& out, const WholeFile* file) {
  out.time_us.reset();
  out.repeats_after.reset();
  out.complaint.reset();
  if (needs_survey_) {
    DUNLIN_ASSIGN(const bool has_rows, survey(line, file));
    if (!has_rows) return false;
  }
  return read_row(line, out);
}

Result<bool> CsvReader::read_row(std::string_view line, Reading& out) {
  if (++lines_ <= format_.skip_rows) return false;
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
  if (!is_file_ && !std::exchange(sought_time_, true)) DUNLIN_TRY(take_evident_time());
  if (!time_cells_.empty()) {
    DUNLIN_ASSIGN(out.time_us, time_of_row(&out.repeats_after));
    if (is_file_) DUNLIN_TRY(check_half_of_day());
  }
  if (is_file_) DUNLIN_TRY(check_decimal_sign());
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
    const std::string_view text = number(columns_[i], out);
    if (time_cells_.empty() && !columns_[i].had_number)
      columns_[i].had_number = parse_real(without_blanks(text)).has_value();
    if (spec.inferred) {
      const bool quoted =
          !raw.empty() && row_.is_quoted(columns_[i].cell) && columns_[i].seen.unit.empty();
      quoted ? guess_quoted_value(text, value) : guess_value(text, value);
      if (value.cell.kind != Cell::Kind::text) continue;
      // A spreadsheet saves true as TRUE.
      const bool is_truth = is_file_ && !survey_.is_export && (raw == "TRUE" || raw == "FALSE");
      value.text = is_truth ? lower(raw) : std::string(raw);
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
  if (needs_survey_ && early_.ok() && !format_.time.empty() && !adopt(*early_).ok()) return false;
  return ready() && format_.header && !time_cells_.empty() && row_.split(line, delimiter_).ok() &&
         row_.cells().size() == width_ && time_of_row().ok();
}

Result<void> CsvReader::finish() const {
  if (!needs_survey_) return ready() ? Result<void>() : missing_columns();
  if (early_.ok()) return {};
  const Error& error = early_.error();
  return {error.code == Errc::truncated ? Errc::truncated : Errc::config, error.context};
}

}  // namespace dunlin::formats
