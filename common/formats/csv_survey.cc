#include "common/formats/csv_survey.h"

#include <algorithm>
#include <cstdio>
#include <cstdlib>

#include "common/base/text/text.h"
#include "common/formats/csv_sample.h"
#include "common/formats/text.h"
#include "common/formats/time_column.h"

namespace dunlin::formats {

namespace {

// Returns the columns of a time as the key `time`.
std::string time_key_of(const std::vector<std::string>& names,
                        const std::vector<std::size_t>& cells) {
  if (cells.size() == 1) return names[cells[0]];
  std::string key;
  for (const std::size_t cell : cells) {
    if (!key.empty()) key += ' ';
    key += names[cell].find_first_of(" \"") == key.npos ? names[cell] : double_quoted(names[cell]);
  }
  return key;
}

class Surveyor {
 public:
  using Row = CsvSample::Row;
  using Kind = CsvSample::Kind;
  using Time = CsvSurvey::Time;

  Surveyor(const FileRows& file, const CsvFormat& format, Time time)
      : file_(file),
        format_(format),
        sample_(CsvSample::of(file, format)),
        time_(format.time.empty() ? time : Time::as_configured),
        required_(time == Time::required) {}

  Result<CsvSurvey> run() {
    if (sample_.rows.empty()) return {Errc::truncated, "the file has no row"};
    out_.delimiter = sample_.delimiter;
    DUNLIN_TRY(find_header());
    out_.has_rows = has_rows();
    if (!out_.has_rows) return out_;
    DUNLIN_TRY(find_time());
    find_zone();
    describe_columns();
    DUNLIN_TRY(settle_spellings());
    return out_;
  }

 private:
  std::vector<std::string> names_in(const Row& row) const {
    const std::vector<std::string_view> cells(row.cells.begin(), row.cells.end());
    return column_names(cells, out_.header);
  }

  // Returns the first row that names all configured columns.
  Result<std::size_t> configured_header() const {
    std::vector<std::string> widest;
    std::optional<std::size_t> dated;  // may be a title such as "Date,2026-03-14"
    for (std::size_t at = 0; at < sample_.rows.size(); ++at) {
      std::vector<std::string> names = names_in(sample_.rows[at]);
      if (format_.check_columns(names).ok()) {
        if (sample_.rows[at].count(Kind::date) == 0) return at;
        dated = dated.value_or(at);
      }
      if (names.size() > widest.size()) widest = std::move(names);
    }
    if (dated) return *dated;
    return format_.check_columns(widest).error();
  }

  Result<void> find_header() {
    out_.header = format_.header;
    std::optional<std::size_t> header;
    if (out_.header) {
      header = sample_.header_of_readings();
      const bool is_configured =
          !format_.time.empty() || !format_.columns.empty() || !format_.tags.empty();
      if (header && is_reading(sample_.rows[*header])) header.reset();
      const bool may_lack_header = required_ && !format_.states_header;
      const bool fits =
          header ? format_.check_columns(names_in(sample_.rows[*header])).ok() : may_lack_header;
      if (is_configured && !fits) {
        DUNLIN_ASSIGN(header, configured_header());
      }
      if (!header && !may_lack_header)
        return {Errc::not_found, "the rows have no header; add one, or set `header` to false"};
      out_.header = header.has_value();
    }
    const std::span<const Row> rows(sample_.rows);
    std::size_t first = header.value_or(0);
    // Without a header, the readings begin below the titles.
    while (!out_.header && first + 1 < rows.size() && rows[first].count(Kind::word) == 1 &&
           !rows[first].has_values() && rows[first + 1].count(Kind::date) > 0)
      ++first;
    out_.skip_rows = rows[first].index;
    out_.names = names_in(rows[first]);
    titles_ = rows.first(first);
    body_ = rows.subspan(out_.header ? first + 1 : first);
    return format_.check_columns(out_.names);
  }

  // Returns whether a row begins with a Unix time.
  static bool is_reading(const Row& row) {
    constexpr double kYear2001 = 978'307'200;
    return parse_real(row.cells[0]).value_or(0) > kYear2001;
  }

  // Returns false if a logger has only written its header so far, perhaps with titles and units.
  bool has_rows() const {
    const auto has_digit = [](const Row& row) {
      return std::ranges::any_of(
          row.cells, [](auto& cell) { return cell.find_first_of("0123456789") != cell.npos; });
    };
    const auto names_time = [](const Row& row) {
      return !row.has_values() && std::ranges::any_of(row.cells, time_hint_in);
    };
    if (body_.empty()) return false;
    if (time_ == Time::as_configured)
      return format_.time.empty() || std::ranges::any_of(body_, has_digit);
    if (std::ranges::none_of(body_, has_digit))
      return std::ranges::none_of(sample_.rows, names_time);
    // The header has not been recognised as such, because no reading follows it.
    return !out_.header || !names_time(body_.back()) || body_.back().count(Kind::word) < 2 ||
           std::ranges::any_of(out_.names, time_hint_in);
  }

  Result<void> find_time() {
    if (time_ == Time::as_configured) {
      cells_ = format_.time_cells(out_.names);
      out_.time = format_.time;
      return {};
    }
    DUNLIN_ASSIGN(cells_, find_time_cells(out_.names, body_, format_, required_));
    out_.time = time_key_of(out_.names, cells_);
    if (!cells_.empty() || !required_) return {};
    return {Errc::not_found, "cannot find a column with times; name it with --time"};
  }

  void note_title(std::string_view title) {
    std::optional<StatedZone> zone = zone_named_in(title);
    if (!zone || out_.zone) return;
    // "Exported at 10:00 UTC" may not speak of the rows.
    for (std::size_t at = title.find(':'); at != title.npos; at = title.find(':', at + 1)) {
      const std::string_view before = title.substr(0, at);
      const std::size_t start = before.find_last_not_of("0123456789");
      if (start + 1 == at || (start != title.npos && (title[start] == '+' || title[start] == '-')))
        continue;
      if (zone->name == "UTC") return;
      zone->is_exact = false;
    }
    out_.zone = std::move(zone);
  }

  // Reads the table that Open-Meteo puts above its readings.
  void note_offset_in_titles() {
    std::vector<std::vector<std::string>> rows;
    CsvRow row;
    for (const std::string& line : sample_.skipped) {
      if (row.split(line, out_.delimiter).ok())
        rows.emplace_back(row.cells().begin(), row.cells().end());
    }
    for (const Row& title : titles_) rows.push_back(title.cells);
    for (std::size_t at = 0; at + 1 < rows.size(); ++at) {
      const std::size_t cell = find_column(rows[at], "utc_offset_seconds");
      const std::vector<std::string>& values = rows[at + 1];
      if (cell >= std::min(rows[at].size(), values.size())) continue;
      if (const std::optional<int> seconds = number_from<int>(values[cell])) {
        char name[32];
        std::snprintf(name, sizeof name, "UTC%c%02d:%02d", *seconds < 0 ? '-' : '+',
                      std::abs(*seconds / 3600), std::abs(*seconds / 60 % 60));
        out_.zone = {name, true};
      }
    }
  }

  // Takes the zones from a column such as "UTC Offset". A bare number has no known unit.
  void note_offset_column(std::size_t column) {
    const std::string name = lower(out_.names[column]);
    const bool is_named =
        name.contains("offset") && (name.contains("utc") || name.contains("gmt") ||
                                    name.contains("tz") || name.contains("zone"));
    if (!is_named && name != "offset") return;
    for (const Row& row : body_) {
      if (row.kind(column) <= Kind::missing || !row.has_values()) continue;
      const std::string& text = row.cells[column];
      // Such as +01:00, -5 or +0100, but not the minutes -300.
      const bool has_form = text.contains(':') || (is_named && text.size() != 4 && text.size() < 6);
      if (has_form && zone_of_cell(text)) {
        out_.zone_cell = column;
      } else if (is_named && !out_.zone) {
        out_.zone = {text, false};
      }
    }
  }

  void find_zone() {
    if (cells_.empty()) return;
    note_offset_in_titles();
    for (const std::size_t cell : cells_) {
      if (auto zone = zone_named_in(out_.names[cell])) {
        out_.zone = zone;
        if (zone->is_exact) return;  // a column of zones then belongs to another time
      }
      // A row of units may have the zone.
      if (!body_[0].has_values() && cell < body_[0].cells.size()) note_title(body_[0].cells[cell]);
    }
    for (const std::string& line : sample_.skipped) note_title(line);
    for (const Row& title : titles_) {
      std::string line;
      for (const std::string& cell : title.cells) line.append(cell).append(",");
      note_title(line);
    }
    for (std::size_t i = 0; i < out_.names.size() && !out_.zone_cell; ++i) {
      const std::string name = lower(out_.names[i]);
      const bool is_named = name == "tz" || name.starts_with("tz_") || name == "zeitzone" ||
                            (name.starts_with("time") && name.ends_with("zone"));
      const auto has_zone = [i](const Row& row) {
        return i < row.cells.size() && zone_of_cell(row.cells[i]);
      };
      if (is_named && std::ranges::any_of(body_, has_zone)) out_.zone_cell = i;
    }
    for (std::size_t i = 0; i < out_.names.size() && !out_.zone_cell; ++i) note_offset_column(i);
  }

  void describe_columns() {
    out_.columns.resize(out_.names.size());
    for (std::size_t i = 0; i < out_.names.size(); ++i) {
      std::size_t words = 0, numbers = 0, with_unit = 0;
      std::string_view unit;
      for (const Row& row : body_) {
        if (row.kind(i) <= Kind::missing || !row.has_values()) continue;
        ++(row.kind(i) == Kind::number ? numbers : words);
        const std::optional<Quantity> quantity = split_quantity(row.cells[i]);
        if (quantity && unit.empty()) unit = quantity->unit;
        if (quantity) ++with_unit;
      }
      out_.columns[i].has_words = words > numbers;
      if (2 * with_unit > words + numbers) out_.columns[i].unit = unit;
    }
    // An export has times such as 2026-03-14T10:00:00.000000Z, or local ones.
    const std::string& time = body_[0].cells[0];
    out_.is_export = begins_like_export(out_.names) && time.size() == 27 && time.ends_with('Z');
  }

  // Returns the columns whose numbers show the decimal sign.
  std::vector<std::size_t> number_cells() const {
    std::vector<std::size_t> cells;
    for (std::size_t i = 0; i < out_.names.size() && !out_.is_export; ++i) {
      const auto is_it = [&](const std::string& name) {
        return find_column(out_.names, name) == i;
      };
      const auto is_number = [&](const std::pair<std::string, FieldSpec>& column) {
        return is_it(column.first) && may_have_numbers(column.second);
      };
      if (!out_.columns[i].has_words && std::ranges::count(cells_, i) == 0 &&
          std::ranges::none_of(format_.tags, is_it) &&
          (format_.columns.empty() || std::ranges::any_of(format_.columns, is_number)))
        cells.push_back(i);
    }
    return cells;
  }

  Result<void> settle_spellings() {
    out_.numbers = NumberSpelling(out_.delimiter, format_.decimal_comma);
    DateOrderGuess dates(out_.time);
    const std::vector<std::size_t> numbers = number_cells();
    CsvRow row;
    std::string time;
    std::int64_t index = 0;
    file_([&](std::string_view line) {
      if (index++ < body_.front().index || !row.split(line, out_.delimiter).ok()) return true;
      join_time_cells(row.cells(), cells_, format_.guesses_spelling(), time);
      if (out_.time_example.empty() && time.find_first_of("0123456789") != time.npos)
        out_.time_example = time;
      take_zone_suffix(time);
      if (format_.guesses_spelling()) dates.add(time);
      for (const std::size_t i : numbers) {
        if (i >= row.cells().size()) break;
        const auto quantity =
            out_.columns[i].unit.empty() ? std::nullopt : split_quantity(row.cells()[i]);
        out_.numbers.note(quantity ? quantity->number : row.cells()[i]);
      }
      return index <= body_.back().index || dates.orders().size() > 1 || !out_.numbers.check().ok();
    });
    DUNLIN_TRY(out_.numbers.check());
    const std::vector<DateOrder> orders = dates.orders();
    if (orders.size() == 1) out_.date_order = orders[0];
    if (orders.size() < 2) return {};
    std::string choices;
    for (const DateOrder order : orders)
      choices +=
          (choices.empty() ? "" : " or ") + double_quoted(date_pattern(dates.example(), order));
    return {Errc::config, "the order of day, month and year in " + excerpt(dates.example()) +
                              " is ambiguous; choose " + choices +
                              " with --time-format, or with `time_format` in an input"};
  }

  const FileRows& file_;
  const CsvFormat& format_;
  const CsvSample sample_;
  const Time time_;
  const bool required_;
  CsvSurvey out_;
  std::span<const Row> titles_, body_;
  std::vector<std::size_t> cells_;  // of the time
};

}  // namespace

Result<CsvSurvey> CsvSurvey::of(const FileRows& file, const CsvFormat& format, Time time) {
  return Surveyor(file, format, time).run();
}

}  // namespace dunlin::formats
