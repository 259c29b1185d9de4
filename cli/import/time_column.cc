#include "cli/import/time_column.h"

#include <algorithm>
#include <fstream>
#include <vector>

#include "common/base/text/text.h"
#include "common/formats/csv_layout.h"
#include "common/formats/csv_reader.h"
#include "common/formats/lines.h"
#include "common/formats/text.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kRowsMax = 500;
constexpr std::size_t kRowBytesMax = 1 << 20;

constexpr std::string_view kDates[] = {"date", "datum", "day", "tag"};
constexpr std::string_view kTimesOfDay[] = {"time", "zeit", "uhrzeit", "hour"};
constexpr std::string_view kTimes[] = {"timestamp", "datetime",    "date time", "date_time",
                                       "date/time", "zeitstempel", "ts",        "time",
                                       "zeit",      "date",        "datum"};

// Returns the index of the first column whose name contains a word such as "time" or "date".
// Returns columns.size() if there is none.
std::size_t column_like_time(const std::vector<std::string>& columns) {
  constexpr std::string_view kWords[] = {"time",         "date",       "zeit", "datum",
                                         "last_changed", "created_at", "yyyy"};
  for (std::size_t i = 0; i < columns.size(); ++i) {
    const std::string name = lower(columns[i]);
    if (std::any_of(std::begin(kWords), std::end(kWords),
                    [&](std::string_view word) { return name.find(word) != name.npos; }))
      return i;
  }
  return columns.size();
}

// Tries `names` in order and returns the index of the column with that name, ignoring case. Returns
// columns.size() if no name matches.
template <std::size_t N>
std::size_t column_of(const std::vector<std::string>& columns, const std::string_view (&names)[N]) {
  for (const std::string_view name : names) {
    const auto found = std::find_if(columns.begin(), columns.end(), [&](const std::string& column) {
      return lower(column) == name;
    });
    if (found != columns.end()) return static_cast<std::size_t>(found - columns.begin());
  }
  return columns.size();
}

std::vector<std::string> formats() {
  std::vector<std::string> out{"auto", "%Y/%m/%d %I:%M:%S %p", "%Y-%m-%d %I:%M:%S %p"};
  for (const char* date :
       {"%d.%m.%Y", "%d.%m.%y", "%d/%m/%Y", "%m/%d/%Y", "%d/%m/%y", "%m/%d/%y", "%y/%m/%d",
        "%y.%m.%d", "%d-%m-%Y", "%m-%d-%Y", "%d-%b-%Y", "%d %b %Y"}) {
    for (const char* time : {" %H:%M:%S", " %H:%M", " %H.%M.%S", " %I:%M:%S %p", " %I:%M %p", ""}) {
      out.push_back(std::string(date) + time);
    }
  }
  return out;
}

std::size_t count_fitting(const std::string& format, const std::vector<std::string>& times) {
  const formats::TimeFormat reader = formats::TimeFormat::from(format).value();
  return static_cast<std::size_t>(
      std::count_if(times.begin(), times.end(),
                    [&](const std::string& time) { return reader.parse(time).ok(); }));
}

// Returns the time format that parses most of `times`. Some loggers name the column after its
// format, such as "dd/MM/yyyy HH:mm", which settles whether the day or the month comes first.
Result<std::string> format_of(const std::vector<std::string>& times, const std::string& column) {
  std::vector<std::string> best;
  std::size_t most = times.size() / 2;
  for (std::string& format : formats()) {
    if (format.starts_with("%m") && lower(column).starts_with("dd")) continue;
    if (format.starts_with("%d") && lower(column).starts_with("mm")) continue;
    const std::size_t count = count_fitting(format, times);
    if (count > most) best.clear();
    if (count >= std::max<std::size_t>(most, 1)) best.push_back(std::move(format));
    most = std::max(most, count);
  }
  if (best.empty()) {
    return {Errc::not_found, "cannot recognise the format of times such as " +
                                 formats::excerpt(times.front()) + "; name it with --time-format"};
  }
  if (best.size() == 1 || best.front() == "auto") return best.front();
  std::string choices;
  for (const std::string& each : best)
    choices += (choices.empty() ? "" : " or ") + double_quoted(each);
  return {Errc::invalid_argument, "the format of times such as " + formats::excerpt(times.front()) +
                                      " is ambiguous; choose --time-format " + choices};
}

std::vector<std::string> first_rows(std::istream& file) {
  std::vector<std::string> rows;
  const formats::LineSplitter::OnLine keep = [&](std::uint64_t, Result<std::string_view> row) {
    if (row.ok() && rows.size() < kRowsMax) rows.emplace_back(*row);
  };
  formats::LineSplitter lines(
      kRowBytesMax, [](std::string_view line, bool) { return formats::delimiter_of(line); });
  for (std::string line; rows.size() < kRowsMax && std::getline(file, line);)
    lines.feed(line + '\n', keep);
  lines.finish(keep);
  if (!rows.empty() && rows[0].starts_with("\xef\xbb\xbf")) rows[0].erase(0, 3);
  return rows;
}

// Finds the time column of a CSV file by its name. If `usual` is set, the whole name must be a
// well-known one. Otherwise it is enough that the name contains a word such as "time" or "date".
Result<TimeColumn> find_column(const std::string& path, const std::string& format, bool usual) {
  std::ifstream file(path, std::ios::binary);
  if (!file) return Error{Errc::not_found, "cannot open " + path};
  TimeColumn out;
  char delimiter = ',';
  std::vector<std::size_t> cells;
  std::vector<std::string> times;
  formats::CsvRow row;
  for (const std::string& line : first_rows(file)) {
    if (cells.empty() && (line.starts_with("\xff\xfe") || line.starts_with("\xfe\xff")))
      return Error{Errc::invalid_argument,
                   "the file is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`"};
    if (cells.empty()) DUNLIN_TRY(formats::check_line_ends(line));
    if (cells.empty()) delimiter = formats::delimiter_of(line);
    if (!row.split(line, delimiter).ok()) continue;
    if (cells.empty()) {
      const std::vector<std::string> names(row.cells().begin(), row.cells().end());
      const std::size_t date = column_of(names, kDates), hour = column_of(names, kTimesOfDay);
      const std::size_t one = usual ? column_of(names, kTimes) : column_like_time(names);
      if (date < names.size() && hour < names.size()) {
        cells = {date, hour};
        out.time = names[date] + " " + names[hour];
      } else if (one < names.size()) {
        cells = {one};
        out.time = names[one];
      }
      continue;
    }
    std::string time;
    for (const std::size_t cell : cells) {
      if (cell < row.cells().size())
        time += (time.empty() ? "" : " ") + std::string(row.cells()[cell]);
    }
    // Skip values of the time column that have no digit. They come from extra header rows, such as
    // a row that lists units.
    if (time.find_first_of("0123456789") != std::string::npos) times.push_back(std::move(time));
  }
  if (cells.empty() && usual) return find_column(path, format, false);
  if (cells.empty()) {
    return Error{Errc::not_found,
                 "cannot find the column with the time in " + path + "; name it with --time"};
  }
  if (times.empty()) return Error{Errc::truncated, path + " has no row with a time"};
  DUNLIN_ASSIGN(out.format,
                format.empty() ? format_of(times, out.time) : Result<std::string>(format));
  DUNLIN_ASSIGN(const formats::TimeFormat utc, formats::TimeFormat::from(out.format));
  DUNLIN_ASSIGN(const formats::TimeFormat local,
                formats::TimeFormat::from(out.format, TimeZone::from("+01:00").value()));
  out.needs_zone = std::ranges::any_of(times, [&](const std::string& time) {
    const Result<std::int64_t> one = utc.parse(time), other = local.parse(time);
    return one.ok() && other.ok() && *one != *other;
  });
  return out;
}

}  // namespace

Result<TimeColumn> find_time_column(const std::string& path, const std::string& format) {
  return find_column(path, format, true);
}

}  // namespace dunlin::cli
