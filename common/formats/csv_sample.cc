#include "common/formats/csv_sample.h"

#include <algorithm>
#include <set>
#include <span>

#include "common/base/text/text.h"
#include "common/formats/date_spelling.h"
#include "common/formats/number_spelling.h"
#include "common/formats/stated_zone.h"

namespace dunlin::formats {

namespace {

using SampleRow = CsvSample::Row;
using CellKind = CsvSample::Kind;

constexpr std::size_t kSampleRowsMax = 300, kSampleRowsMin = 8;
constexpr std::size_t kSampleBytes = 64 << 10;

CellKind kind_of_cell(std::string_view cell) {
  if (cell.empty()) return CellKind::empty;
  if (is_missing(cell)) return CellKind::missing;
  if (is_spelled_number(cell) || split_quantity(cell)) return CellKind::number;
  std::string moment(moment_in(cell));
  take_zone_suffix(moment);
  if (looks_like_date(moment)) return CellKind::date;
  return looks_like_clock(moment) ? CellKind::clock : CellKind::word;
}

// Returns the delimiter that splits the most rows in succession. So a comma in a title or in
// decimal numbers does not count, because the header lacks it.
char delimiter_of_rows(const std::vector<std::string>& lines) {
  char best = ',';
  std::size_t longest = 0;
  CsvRow row;
  for (const char delimiter : {'\t', ';', ',', '|'}) {
    std::size_t run = 0;
    for (const std::string& line : lines) {
      if (line.find_first_not_of(' ') == line.npos) continue;
      const bool splits = row.split(line, delimiter).ok() && row.cells().size() > 1;
      run = splits ? run + 1 : 0;
      if (run > longest) best = delimiter;
      longest = std::max(longest, run);
    }
  }
  return best;
}

// Returns the columns that most of `rows` fill.
std::vector<std::size_t> filled_columns(std::span<const SampleRow> rows) {
  std::vector<std::size_t> counts, columns;
  for (const SampleRow& row : rows) {
    counts.resize(std::max(counts.size(), row.cells.size()));
    for (std::size_t i = 0; i < row.cells.size(); ++i) counts[i] += row.cells[i].empty() ? 0U : 1U;
  }
  for (std::size_t i = 0; i < counts.size(); ++i) {
    if (2 * counts[i] > rows.size()) columns.push_back(i);
  }
  return columns;
}

std::size_t filled_cells(const SampleRow& row) {
  return row.cells.size() - row.count(CellKind::empty);
}

std::size_t unnamed_among(const SampleRow& row, const std::vector<std::size_t>& columns) {
  return static_cast<std::size_t>(std::ranges::count_if(
      columns, [&](std::size_t column) { return row.kind(column) == CellKind::empty; }));
}

// Returns whether a row is one such as "Start date,2026-03-14".
bool is_key_and_value(const SampleRow& row) {
  return filled_cells(row) == 2 && row.kind(0) == CellKind::word &&
         row.kind(1) != CellKind::empty && (row.has_values() || row.cells[0].ends_with(':'));
}

// Returns whether a row lists units, or repeats a word, as a row of names does not.
bool is_like_units(const SampleRow& row) {
  std::set<std::string_view> seen;
  return row.count(CellKind::missing) > 0 ||
         std::ranges::any_of(row.cells, [&](const std::string& cell) {
           return !cell.empty() && (!seen.insert(cell).second || cell[0] == '[' || cell[0] == '(' ||
                                    split_quantity("1 " + cell));
         });
}

// Returns how many signs say that a row is not the header of `columns`.
std::size_t doubts_about(const SampleRow& row, const std::vector<std::size_t>& columns) {
  const bool is_comment = row.cells[0].starts_with("# ") || row.cells[0].starts_with("sep=");
  return unnamed_among(row, columns) + (row.has_values() ? 1U : 0U) + (is_comment ? 1U : 0U);
}

// Returns whether the first of `rows` has a word in a column that mostly has values below it.
bool has_word_above_values(std::span<const SampleRow> rows) {
  for (std::size_t i = 0; i < rows[0].cells.size(); ++i) {
    int balance = 0;
    for (const SampleRow& row : rows.subspan(1))
      balance += row.kind(i) == CellKind::word ? -1 : row.kind(i) > CellKind::word ? 1 : 0;
    if (rows[0].kind(i) == CellKind::word && balance > 0) return true;
  }
  return false;
}

// Returns whether a row with a date describes the file, above the header of the readings.
bool describes_file(std::span<const SampleRow> rows, std::size_t at) {
  if (rows[at].count(CellKind::number) > 0) return false;
  bool is_apart = is_key_and_value(rows[at]);
  for (const SampleRow& later : rows.subspan(at + 1)) {
    is_apart = is_apart || later.follows_gap;
    if (later.has_values() || later.count(CellKind::word) < 2) continue;
    return is_apart && std::ranges::count(rows.first(at), later.cells, &SampleRow::cells) == 0;
  }
  return false;
}

}  // namespace

int time_hint_in(std::string_view name) {
  constexpr std::string_view kWords =
      " time date datetime ts epoch unix unixtime hour zeit datum uhrzeit yyyy ";
  const std::string small = lower(name);
  if (small == "time" || small == "timestamp") return 2;
  for (std::size_t at = 0; at < small.size();) {
    const std::string word =
        small.substr(at, small.find_first_not_of("abcdefghijklmnopqrstuvwxyz", at) - at);
    if (kWords.contains(' ' + word + ' ') || word.ends_with("stamp") || word.ends_with("stempel"))
      return 1;
    at += word.size() + 1;
  }
  return 0;
}

std::size_t CsvSample::Row::count(Kind wanted) const {
  return static_cast<std::size_t>(std::ranges::count(kinds, wanted));
}

CsvSample CsvSample::of(const FileRows& file, const CsvFormat& format) {
  CsvSample sample;
  sample.starts_where_told = format.skip_rows > 0;
  std::vector<std::string> lines;
  std::size_t bytes = 0;
  std::int64_t index = 0;
  file([&](std::string_view line) {
    if (index++ < format.skip_rows) {
      if (sample.skipped.size() < kSampleRowsMax) sample.skipped.emplace_back(line.substr(0, 200));
      return true;
    }
    lines.emplace_back(line.size() > kSampleBytes ? "" : line);
    bytes += lines.back().size();
    return lines.size() < (bytes < kSampleBytes ? kSampleRowsMax : kSampleRowsMin);
  });
  sample.delimiter = format.delimiter ? *format.delimiter : delimiter_of_rows(lines);
  index = format.skip_rows;
  CsvRow split;
  bool follows_gap = false;
  for (const std::string& line : lines) {
    Row row{index++, std::exchange(follows_gap, true)};
    if (!split.split(line, sample.delimiter).ok()) continue;
    for (const std::string_view cell : split.cells()) {
      row.cells.emplace_back(unescape_formula(cell));
      row.kinds.push_back(kind_of_cell(row.cells.back()));
    }
    follows_gap = filled_cells(row) == 0;
    if (!follows_gap) sample.rows.push_back(std::move(row));
  }
  return sample;
}

std::size_t CsvSample::header_of_table() const {
  const std::span<const Row> all(rows);
  const std::vector<std::size_t> columns = filled_columns(all.subspan(rows.size() / 2));
  const auto precedes_gap = [&](std::size_t at) {
    return at + 1 < rows.size() && rows[at + 1].follows_gap;
  };
  const auto doubts = [&](std::size_t at) {
    return doubts_about(rows[at], columns) + (precedes_gap(at) ? 1U : 0U);
  };
  std::size_t best = 0;
  bool only_titles = true;  // above the row `at`
  for (std::size_t at = 0; at < rows.size(); ++at) {
    const Row& row = rows[at];
    // The first column may lack a name, as in files of pandas.
    const std::size_t unnamed = unnamed_among(row, columns);
    const bool is_full = unnamed <= (row.cells[0].empty() ? 1U : 0U);
    const bool may_head = only_titles || (!row.has_values() && !is_like_units(row) &&
                                          has_word_above_values(all.subspan(at)));
    if (may_head && doubts(at) < doubts(best)) best = at;
    // Names may be numbers, such as years. A later row of words must not displace them.
    const bool is_wide = columns.size() > 2 && !precedes_gap(at) && !row.cells[0].starts_with("# ");
    if (best == at && is_full && (is_wide || starts_where_told)) break;
    only_titles = only_titles && !is_full &&
                  (2 * unnamed >= columns.size() || is_key_and_value(row) || precedes_gap(at));
  }
  return best;
}

std::optional<std::size_t> CsvSample::header_of_readings() const {
  // The readings begin with the first date of the column that has the most dates.
  std::vector<std::pair<std::size_t, std::size_t>> dates;  // for each column: count, first row
  for (std::size_t at = 0; at < rows.size(); ++at) {
    if (rows[at].count(Kind::date) == 0 || describes_file(rows, at)) continue;
    dates.resize(std::max(dates.size(), rows[at].cells.size()));
    for (std::size_t i = 0; i < rows[at].cells.size(); ++i) {
      if (rows[at].kind(i) == Kind::date && dates[i].first++ == 0) dates[i].second = at;
    }
  }
  const auto most = std::ranges::max_element(dates);
  if (most == dates.end() || 2 * most->first <= rows.size() - most->second)
    return header_of_table();
  const auto column = static_cast<std::size_t>(most - dates.begin());
  const std::vector<std::size_t> columns = filled_columns(std::span(rows).subspan(most->second));
  std::optional<std::size_t> best;
  std::pair<std::size_t, int> fewest{SIZE_MAX, 0};
  for (std::size_t at = 0; at < most->second; ++at) {
    const Row& row = rows[at];
    const std::size_t doubts = doubts_about(row, columns);
    if (at == 0 && starts_where_told && doubts == 0) return at;
    const bool is_named = row.kind(column) == Kind::word;
    const bool is_title = 2 * unnamed_among(row, columns) > columns.size();
    if (is_title || (!is_named && row.kind(column) != Kind::empty)) continue;
    // Of equal rows, the lowest is the header, and the others are titles.
    const std::pair rank(doubts + (is_like_units(row) ? 1U : 0U),
                         is_named ? -time_hint_in(row.cells[column]) : 0);
    if (rank > fewest) continue;
    best = at;
    fewest = rank;
  }
  return best;
}

}  // namespace dunlin::formats
