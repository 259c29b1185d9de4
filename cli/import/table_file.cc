#include "cli/import/table_file.h"

#include <sqlite3.h>

#include <algorithm>
#include <cmath>
#include <span>

#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/formats/csv_sample.h"
#include "common/formats/date_spelling.h"
#include "common/formats/number_spelling.h"
#include "common/formats/text.h"

namespace dunlin::cli {

namespace {

// Makes a number of a text only if SQLite would print it alike, so that 1.50 keeps its spelling.
SqlValue bare_value(std::string_view text) {
  if (const auto integer = number_from<std::int64_t>(text);
      integer && std::to_string(*integer) == text)
    return *integer;
  char again[32];
  const std::optional<double> real = formats::parse_real(text);
  if (real && text == sqlite3_snprintf(sizeof again, again, "%!.15g", *real)) return *real;
  return std::string(text);
}

// Returns the number in a text of the form of number.h. An id such as 007 is none, nor is a number
// with more digits than a REAL keeps.
std::optional<SqlValue> exact_number(std::string_view text) {
  constexpr std::size_t kRealBytesMax = 19;  // 17 digits, a sign and a point
  formats::NamedValue value;
  formats::guess_quoted_value(text, value);
  const Cell::Kind kind = value.cell.kind;
  if (kind != Cell::Kind::integer && kind != Cell::Kind::real) return std::nullopt;
  if (const std::optional<std::int64_t> integer = formats::parse_integer(text)) return *integer;
  if (kind == Cell::Kind::integer && text.size() > kRealBytesMax &&
      text.find_first_of("eE") == text.npos)
    return std::nullopt;
  return formats::parse_real(text);
}

bool is_table_number(std::string_view text) {
  std::optional<std::string> plain = formats::plain_number(text, '.');
  if (!plain) plain = formats::plain_number(text, ',');
  return plain && exact_number(*plain);
}

// Returns whether a row below the header only lists units, such as ",,kg,[mm]".
bool lists_units(std::span<const std::string_view> cells) {
  return cells[0].empty() && std::ranges::all_of(cells, [](std::string_view cell) {
           return is_missing(cell) || cell.starts_with('[') ||
                  formats::split_quantity("1 " + std::string(cell));
         });
}

// Returns whether the last row is called "Total", and has the sum of the rows above it.
bool ends_with_total(const std::vector<SqlValues>& rows) {
  const auto* const label =
      rows.size() > 2 ? std::get_if<std::string>(&rows.back().front()) : nullptr;
  if (label == nullptr ||
      !std::string_view(" total totals sum summe gesamt ").contains(" " + lower(*label) + " "))
    return false;
  const auto real_of = [](const SqlValue& value) {
    if (const auto* const integer = std::get_if<std::int64_t>(&value))
      return static_cast<double>(*integer);
    return std::holds_alternative<double>(value) ? std::get<double>(value) : 0;
  };
  for (std::size_t column = 1; column < rows.back().size(); ++column) {
    double sum = 0;
    for (const SqlValues& row : std::span(rows).first(rows.size() - 1)) sum += real_of(row[column]);
    if (sum != 0 && std::abs(real_of(rows.back()[column]) / sum - 1) < 1e-9) return true;
  }
  return false;
}

// Returns whether a text with the form of a date may as well be a code, such as 10-12-14.
bool may_be_code(std::string_view text) {
  constexpr std::size_t kBytesMax = 8;
  const bool has_full_year = std::ranges::search_n(text, 4, true, {}, [](char c) {
                               return c >= '0' && c <= '9';
                             }).size() == 4;
  return text.size() <= kBytesMax && !has_full_year &&
         text.find_first_not_of("0123456789-./ ") == text.npos;
}

Error error_in_row(std::size_t index, const std::string& what) {
  return {Errc::malformed, "row " + std::to_string(index + 1) + " after the header: " + what};
}

}  // namespace

Result<TableFile> TableFile::read(InputFile& file, Options options) {
  std::vector<std::string> lines;
  Result<void> whole;
  const auto delimiter = [&](std::string_view line, bool) {
    return options.delimiter.value_or(formats::delimiter_of(line));
  };
  DUNLIN_TRY(file.read_rows(delimiter, [&](const Result<std::string_view>& line) {
    if (line.ok()) lines.emplace_back(*line);
    if (!line.ok()) whole = {Errc::malformed, line.error().context};
    return line.ok();
  }));
  DUNLIN_TRY(whole);
  const auto sample = formats::CsvSample::of(
      [&](const std::function<bool(std::string_view)>& take) {
        (void)std::ranges::all_of(lines, take);
      },
      {.skip_rows = options.skip_rows, .delimiter = options.delimiter});
  if (sample.rows.empty()) return {Errc::malformed, "the file is empty"};
  TableFile table;
  table.options_ = std::move(options);
  table.delimiter_ = sample.delimiter;
  const auto header = static_cast<std::size_t>(sample.rows[sample.header_of_table()].index);
  formats::CsvRow row;
  DUNLIN_TRY(row.split(lines[header], sample.delimiter));
  table.headings_ = formats::column_names(row.cells(), true);
  const std::size_t width = table.headings_.size();
  // Some programs quote every cell, so that quotes say nothing.
  bool quotes_all = true;
  for (std::size_t i = 0; i < width; ++i) quotes_all = quotes_all && row.is_quoted(i);
  for (const std::string& line : std::span(lines).subspan(header + 1)) {
    if (const Result<void> split = row.split(line, sample.delimiter); !split.ok())
      return error_in_row(table.rows_.size(), split.error().context);
    const std::span<const std::string_view> cells = row.cells();
    const auto are_empty = [](auto some) {
      return std::ranges::all_of(some, &std::string_view::empty);
    };
    if (are_empty(cells) && (quotes_all || !line.contains('"'))) continue;
    if (table.rows_.empty() && !are_empty(cells) && lists_units(cells)) continue;
    if (cells.size() < width || !are_empty(cells.subspan(width)))
      return error_in_row(table.rows_.size(), "the row has " + count_of(cells.size(), "cell") +
                                                  " instead of " + std::to_string(width));
    std::vector<TextCell>& taken = table.rows_.emplace_back();
    for (std::size_t i = 0; i < width; ++i)
      taken.push_back({std::string(unescape_formula(cells[i])),
                       row.is_quoted(i) && !quotes_all && !cells[i].contains(sample.delimiter)});
  }
  return table;
}

// Returns whether the spelling of numbers applies to a column.
bool TableFile::has_numbers(std::size_t column, const std::optional<std::string>& type) const {
  if (type) return *type == "INTEGER" || *type == "REAL";
  bool found = false;
  for (const std::vector<TextCell>& row : rows_) {
    const TextCell& cell = row[column];
    if (is_missing(cell.text)) continue;
    if (cell.is_marked || !is_table_number(cell.text)) return false;
    found = true;
  }
  return found;
}

// Returns the cells of a column in ISO 8601, if all are local dates in another spelling.
Result<std::vector<std::string>> TableFile::iso_dates(std::size_t column) const {
  using formats::DateOrder;
  const std::vector<std::string> none;
  if (options_.dates == "text") return none;
  formats::DateOrderGuess guess(headings_[column]);
  bool is_plain = formats::time_hint_in(headings_[column]) > 0;
  for (const std::vector<TextCell>& row : rows_) {
    const std::string& text = row[column].text;
    if (is_missing(text)) continue;
    const bool is_iso = text.size() >= 10 && text[4] == '-' && text[7] == '-';
    if (is_iso || !formats::looks_like_date(text)) return none;
    guess.add(text);
    // The option may be meant for another column than one of part numbers.
    is_plain = is_plain || !may_be_code(text) || (!options_.dates.empty() && !text.contains('-'));
  }
  if (!is_plain) return none;
  std::vector<DateOrder> orders = guess.orders();
  if (orders.size() > 1 && !options_.dates.empty())
    orders = {options_.dates == "dmy"   ? DateOrder::dmy
              : options_.dates == "mdy" ? DateOrder::mdy
                                        : DateOrder::ymd};
  if (orders.empty()) return none;
  if (orders.size() > 1)
    return {Errc::malformed,
            "the order of day, month and year in " + formats::excerpt(guess.example()) +
                " is ambiguous; name it with --dates, or keep the texts with --dates text"};
  std::vector<std::string> dates;
  for (const std::vector<TextCell>& row : rows_) {
    const std::string& text = row[column].text;
    dates.emplace_back();
    if (is_missing(text)) continue;
    const std::string pattern = formats::date_pattern(text, orders[0]);
    const std::optional<TimeParser> parser = TimeParser::with_pattern(pattern);
    const std::optional<UtcMicros> time = parser ? parser->parse(text) : std::nullopt;
    if (!time || pattern.contains("%z")) return none;
    const bool has_clock = pattern.contains("%H") || pattern.contains("%I");
    // The sizes of 2026-03-14, and of that with 10:00, 10:00:00 and 10:00:00.000.
    const std::size_t size = !has_clock                ? 10
                             : !pattern.contains("%S") ? 16
                             : *time % 1'000'000 == 0  ? 19
                                                       : 23;
    dates.back() = utc_text(*time).substr(0, size);
    std::ranges::replace(dates.back(), 'T', ' ');
  }
  return dates;
}

Result<std::vector<SqlValues>> TableFile::values(
    const std::vector<std::optional<std::string>>& types) const {
  formats::NumberSpelling numbers(delimiter_, options_.decimal_comma);
  std::vector<bool> numeric;
  for (std::size_t column = 0; column < headings_.size(); ++column) {
    numeric.push_back(has_numbers(column, types[column]));
    // A column without a type has numbers among its texts.
    const bool may_have_numbers = numeric.back() || types[column].value_or("TEXT") != "TEXT";
    for (std::size_t i = 0; i < rows_.size() && may_have_numbers; ++i) {
      const auto& [text, is_marked] = rows_[i][column];
      if (numeric.back() || (!is_marked && !text.contains(delimiter_))) numbers.note(text);
    }
  }
  if (const Result<void> clear = numbers.check(); !clear.ok())
    return {Errc::malformed, clear.error().context};
  std::vector<SqlValues> rows(rows_.size(), SqlValues(headings_.size()));
  for (std::size_t column = 0; column < headings_.size(); ++column) {
    DUNLIN_ASSIGN(const std::vector<std::string> dates, iso_dates(column));
    const bool is_untyped = types[column] && !numeric[column] && types[column] != "TEXT";
    for (std::size_t i = 0; i < rows_.size(); ++i) {
      const auto& [text, is_marked] = rows_[i][column];
      SqlValue& value = rows[i][column];
      if (numeric[column]) {
        const std::string_view plain = numbers.plain(text);
        if (!is_missing(text)) value = exact_number(plain).value_or(std::string(plain));
      } else if (!dates.empty()) {
        if (!dates[i].empty()) value = dates[i];
      } else if (is_marked || !text.empty()) {
        const bool is_bare = is_untyped && !is_marked && !text.contains(delimiter_);
        value =
            is_bare ? bare_value(text.contains(',') ? numbers.plain(text) : text) : SqlValue(text);
      }
    }
  }
  if (ends_with_total(rows)) rows.pop_back();
  return rows;
}

}  // namespace dunlin::cli
