#include "common/formats/time_column.h"

#include <algorithm>
#include <array>
#include <cstdlib>
#include <optional>
#include <set>
#include <tuple>

#include "common/base/text/text.h"
#include "common/formats/date_spelling.h"
#include "common/formats/number_spelling.h"
#include "common/formats/stated_zone.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

// Other numbers are more likely durations, counters or ids.
constexpr std::int64_t kStampMinUs = 978'307'200'000'000;    // the year 2001
constexpr std::int64_t kStampMaxUs = 2'524'608'000'000'000;  // the year 2050
// The same years as spreadsheets count them.
constexpr double kSpreadsheetDayMin = 36'892, kSpreadsheetDayMax = 54'789;

// Returns the date of a text such as "2026-03-14 00:00:00", as a spreadsheet saves a day. Returns
// other texts whole. The time may only consist of the characters in `zeros`.
std::string_view without_midnight(std::string_view text, std::string_view zeros = "0:. ") {
  const std::size_t colon = text.find(':'), gap = text.find_last_of(" T", colon);
  if (colon == text.npos || gap == text.npos) return text;
  std::string_view clock = text.substr(gap + 1);
  if (clock.starts_with("12:") && lower(clock).ends_with("am"))
    clock = clock.substr(2, clock.size() - 4);
  return clock.find_first_not_of(zeros) == clock.npos ? text.substr(0, gap) : text;
}

// Returns the moments that a text may mean, with a local time taken as UTC.
std::vector<std::int64_t> moments_meant_by(const std::string& text) {
  if (const Result<std::int64_t> time = TimeFormat().parse(text); time.ok()) return {*time};
  std::vector<std::int64_t> times;
  for (const DateOrder order : {DateOrder::dmy, DateOrder::mdy, DateOrder::ymd}) {
    const std::optional<TimeParser> parser = TimeParser::with_pattern(date_pattern(text, order));
    if (const auto time = parser ? parser->parse(text) : std::nullopt) times.push_back(*time);
  }
  return times;
}

// Returns whether two texts may be one moment in two zones.
bool differ_by_zone(const std::string& one, const std::string& other) {
  constexpr std::int64_t kSecondUs = 1'000'000, kZoneStepS = 900, kZoneMaxS = 56 * kZoneStepS;
  for (const std::int64_t first : moments_meant_by(one)) {
    for (const std::int64_t second : moments_meant_by(other)) {
      const std::int64_t apart = std::abs(first / kSecondUs - second / kSecondUs);
      if (apart <= kZoneMaxS && apart % kZoneStepS == 0) return true;
    }
  }
  return false;
}

class TimeSearch {
 public:
  using Cells = std::vector<std::size_t>;
  using Kind = CsvSample::Kind;

  TimeSearch(const std::vector<std::string>& names, std::span<const CsvSample::Row> rows,
             const CsvFormat& format, bool required)
      : names_(names), format_(format), required_(required) {
    constexpr std::size_t kRowsMax = 100;
    for (const CsvSample::Row& row : rows.first(std::min(rows.size(), kRowsMax))) {
      // Leave out units and repeated headers.
      if (row.has_values() || !format.guesses_spelling()) rows_.push_back(&row);
    }
    if (rows_.empty()) {
      for (const CsvSample::Row& row : rows) rows_.push_back(&row);
    }
  }

  Result<Cells> run() const {
    std::optional<std::pair<Rank, Cells>> best;
    for (std::size_t column = 0; column < names_.size(); ++column) {
      if (!is_free(column)) continue;
      for (const Cells& cells : choices_from(column)) {
        const std::optional<Rank> rank = rank_of(cells);
        if (rank && (!best || *rank > best->first)) best.emplace(*rank, cells);
      }
    }
    DUNLIN_TRY(best ? check_time_of_day(best->second) : check_unread_times());
    return best ? prefer_exact(best->second) : Cells();
  }

 private:
  // In this order: the column is called "time", it is surely a time, its values differ, they have
  // a time of day, and the number of columns.
  using Rank = std::tuple<bool, bool, bool, bool, std::size_t>;

  bool is_free(std::size_t column) const {
    const auto is_it = [&](const std::string& name) { return find_column(names_, name) == column; };
    return std::ranges::none_of(format_.tags, is_it) &&
           std::ranges::none_of(format_.columns, [&](auto& each) { return is_it(each.first); });
  }

  // Returns the texts of the rows that have one in the first of `cells`.
  std::vector<std::string> texts_of(const Cells& cells) const {
    std::vector<std::string> texts;
    for (const CsvSample::Row* const row : rows_) {
      if (row->kind(cells[0]) <= Kind::missing) continue;
      const std::size_t size = std::min(row->cells.size(), std::ranges::max(cells) + 1);
      const std::vector<std::string_view> views(row->cells.data(), row->cells.data() + size);
      join_time_cells(views, cells, format_.guesses_spelling(), texts.emplace_back());
      if (format_.guesses_spelling()) take_zone_suffix(texts.back());
    }
    return texts;
  }

  static bool mostly(const std::vector<std::string>& texts, const auto& fits) {
    return 2 * std::ranges::count_if(texts, fits) > std::ssize(texts);
  }

  // Returns whether the times mean the same in every zone, or their heading names the zone.
  bool are_exact(const Cells& cells, const std::string& example) const {
    const std::optional<StatedZone> zone = zone_named_in(names_[cells.back()]);
    if (zone && zone->is_exact) return true;
    if (TimeFormat().parse(example).ok()) return !TimeFormat().is_local(example);
    return std::ranges::any_of(
        std::array{DateOrder::dmy, DateOrder::mdy, DateOrder::ymd},
        [&](DateOrder order) { return date_pattern(example, order).contains("%z"); });
  }

  // Replaces local times of an unknown zone with columns that have the same moments exactly.
  Cells prefer_exact(const Cells& found) const {
    const std::vector<std::string> local = texts_of(found);
    if (format_.states_zone || !format_.guesses_spelling() || !mostly(local, has_time_of_day) ||
        are_exact(found, local[0]))
      return found;
    for (std::size_t column = 0; column < names_.size(); ++column) {
      if (!is_free(column)) continue;
      for (const Cells& cells : choices_from(column)) {
        const std::vector<std::string> texts = texts_of(cells);
        if (std::ranges::equal(local, texts, differ_by_zone) && are_exact(cells, texts[0]) &&
            (!looks_like_date(texts[0]) || mostly(texts, has_time_of_day)))
          return cells;
      }
    }
    return found;
  }

  bool has_clocks(std::size_t column) const {
    const auto is = [&](Kind kind) {
      return [=](const CsvSample::Row* row) { return row->kind(column) == kind; };
    };
    // 10.15.00 may be a date, too.
    const bool dotted = std::ranges::any_of(rows_, is(Kind::date));
    if (!dotted && std::ranges::none_of(rows_, is(Kind::clock))) return false;
    const bool all_dates = std::ranges::all_of(rows_, is(Kind::date));
    return (!all_dates || time_hint_in(names_[column]) == 2) &&
           mostly(texts_of({column}), looks_like_clock);
  }

  // Returns the sets of columns that may form a time whose date is in `column`.
  std::vector<Cells> choices_from(std::size_t column) const {
    std::vector<Cells> choices{{column}};
    const auto is_value = [&](const auto* row) { return row->kind(column) > Kind::missing; };
    const auto first = std::ranges::find_if(rows_, is_value);
    if (first == rows_.end()) return {};
    const bool is_short_number =
        (*first)->kind(column) == Kind::number && (*first)->cells[column].size() != 8;
    if (format_.guesses_spelling() && is_short_number) return choices;
    // A midnight only gives way to a column that is called a time. Others may be durations.
    const bool has_own = format_.guesses_spelling() && has_time_of_day((*first)->cells[column]);
    const int hint_min = has_own ? std::max(1, time_hint_in(names_[column])) : 0;
    // Prefer the nearest time of day on the right.
    for (std::size_t step = 1; step < names_.size(); ++step) {
      const std::size_t other = (column + step) % names_.size();
      if (is_free(other) && time_hint_in(names_[other]) >= hint_min && has_clocks(other)) {
        choices.push_back({column, other});
        break;
      }
    }
    if (!format_.guesses_spelling() && column + 1 < names_.size())
      choices.push_back({column, column + 1});
    const auto is_half = [](const std::string& text) {
      return lower(text) == "am" || lower(text) == "pm";
    };
    for (Cells cells : std::vector(choices)) {
      if (cells.back() + 1 == names_.size() || !mostly(texts_of({cells.back() + 1}), is_half))
        continue;
      cells.push_back(cells.back() + 1);
      choices.push_back(std::move(cells));
    }
    return choices;
  }

  std::optional<Rank> rank_of(const Cells& cells) const {
    const std::vector<std::string> texts = texts_of(cells);
    const int hint = time_hint_in(names_[cells[0]]);
    const bool is_named = hint == 2 || (cells.size() > 1 && time_hint_in(names_[cells[1]]) == 2);
    const bool varies = std::ranges::adjacent_find(texts, std::not_equal_to()) != texts.end();
    const auto is_number = [](const std::string& text) { return parse_real(text).has_value(); };
    const auto parses = [&](const std::string& text) {
      const Result<std::int64_t> time = format_.time_format.parse(text);
      return time.ok() || time.error().code != Errc::malformed;
    };
    if (!format_.guesses_spelling() && !mostly(texts, parses)) return std::nullopt;
    if (mostly(texts, is_number)) {
      const bool sure = !format_.guesses_spelling() && (hint > 0 || cells[0] == 0);
      const std::optional<bool> stamps =
          sure ? std::optional(true) : are_stamps(cells[0], texts, varies);
      if (!stamps) return std::nullopt;
      return Rank{is_named && *stamps, *stamps && hint > 0, varies, *stamps, 1};
    }
    if (format_.guesses_spelling()) {
      DateOrderGuess dates("");
      for (const std::string& text :
           std::span(texts).first(std::min<std::size_t>(texts.size(), 20)))
        dates.add(text);
      if (dates.orders().empty() || !mostly(texts, looks_like_date)) return std::nullopt;
    }
    const bool has_clock = cells.size() > 1 || std::ranges::any_of(texts, has_time_of_day);
    // A lone day may be that of a calibration.
    if (!required_ && !has_clock && !varies && hint == 0 && cells[0] > 0) return std::nullopt;
    return Rank{is_named, true, varies, has_clock, cells.size()};
  }

  static bool has_time_of_day(const std::string& text) {
    return std::ranges::any_of(std::array{DateOrder::dmy, DateOrder::mdy, DateOrder::ymd},
                               [&](DateOrder order) {
                                 const std::string pattern = date_pattern(text, order);
                                 return pattern.contains("%H") || pattern.contains("%I");
                               });
  }

  // Returns whether the numbers of a column look like Unix times. Returns false if only the name
  // speaks for that, and nothing if the column cannot be the time.
  std::optional<bool> are_stamps(std::size_t column, const std::vector<std::string>& texts,
                                 bool varies) const {
    std::vector<std::int64_t> times;
    const TimeFormat numbers = format_.guesses_spelling() ? TimeFormat() : format_.time_format;
    for (const std::string& text : texts) {
      const Result<std::int64_t> time = numbers.parse(text);
      if (time.ok() && *time > kStampMinUs && *time < kStampMaxUs) times.push_back(*time);
    }
    const bool plausible = 2 * times.size() > texts.size();
    if (time_hint_in(names_[column]) > 0) {
      if (plausible) return true;
      return required_ && !are_spreadsheet_days(texts) ? std::optional(false) : std::nullopt;
    }
    const bool ordered =
        std::ranges::is_sorted(times) || std::ranges::is_sorted(times, std::greater());
    const bool likely = required_ || (column == 0 && ordered && (varies || texts.size() == 1));
    return plausible && likely ? std::optional(true) : std::nullopt;
  }

  static bool are_spreadsheet_days(const std::vector<std::string>& texts) {
    return mostly(texts, [](const std::string& text) {
      const double day = parse_real(plain_number(text, ',').value_or(text)).value_or(0);
      return day > kSpreadsheetDayMin && day < kSpreadsheetDayMax;
    });
  }

  // Refuses to store the rows of a day at midnight, if another column seems to have their hours.
  Result<void> check_time_of_day(const Cells& cells) const {
    const std::vector<std::string> days = texts_of(cells);
    const std::set<std::string> distinct(days.begin(), days.end());
    const bool is_named = time_hint_in(names_[cells[0]]) == 2;
    const auto has_hours = [&](const std::string& day) {
      return has_time_of_day(is_named ? day : std::string(without_midnight(day, "0:. +Z")));
    };
    if (cells.size() > 1 || distinct.size() == days.size() || !mostly(days, looks_like_date) ||
        std::ranges::any_of(days, has_hours))
      return {};
    for (std::size_t column = 0; column < names_.size(); ++column) {
      const std::vector<std::string> texts = texts_of({column});
      if (column == cells[0] || !is_free(column) || time_hint_in(names_[column]) == 0 ||
          texts.empty() || mostly(texts, looks_like_date))
        continue;
      return {Errc::config, "the column " + excerpt(names_[column]) +
                                " may have the time of day, such as " + excerpt(texts[0]) +
                                "; name the columns of the time and their format with --time "
                                "and --time-format, or with `time` and `time_format` in an input"};
    }
    return {};
  }

  // Refuses to give rows the present time, if a column seems to have their own.
  Result<void> check_unread_times() const {
    if (!required_ && !format_.columns.empty()) return {};
    for (std::size_t column = 0; column < names_.size(); ++column) {
      const std::vector<std::string> texts = texts_of({column});
      if (!is_free(column) || time_hint_in(names_[column]) == 0) continue;
      const bool are_days = are_spreadsheet_days(texts);
      const auto is_unknown = [](const std::string& text) {
        return text.find_first_of("0123456789") != text.npos && !is_spelled_number(text);
      };
      if (!are_days && !mostly(texts, is_unknown)) continue;
      return {Errc::config,
              "cannot recognise the format of times such as " + excerpt(texts[0]) +
                  " in the column " + excerpt(names_[column]) +
                  "; name it with --time-format, or with `time_format` in an input" +
                  (are_days ? ". The days of a spreadsheet have the format \"spreadsheet\"" : "") +
                  (required_ ? "" : ". If the rows have no times, set time = \"\"")};
    }
    return {};
  }

  const std::vector<std::string>& names_;
  const CsvFormat& format_;
  const bool required_;
  std::vector<const CsvSample::Row*> rows_;
};

}  // namespace

Result<std::vector<std::size_t>> find_time_cells(const std::vector<std::string>& names,
                                                 std::span<const CsvSample::Row> rows,
                                                 const CsvFormat& format, bool required) {
  return TimeSearch(names, rows, format, required).run();
}

void join_time_cells(std::span<const std::string_view> row, const std::vector<std::size_t>& cells,
                     bool loose, std::string& time) {
  time.clear();
  for (const std::size_t at : cells) {
    if (at >= row.size() || row[at].empty()) continue;
    const std::string_view part = loose ? moment_in(row[at]) : row[at];
    if (loose && !time.empty() && looks_like_clock(part))
      time.resize(without_midnight(time).size());
    if (!time.empty()) time += ' ';
    time += part;
  }
}

}  // namespace dunlin::formats
