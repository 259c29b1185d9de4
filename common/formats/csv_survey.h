#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/formats/csv_layout.h"
#include "common/formats/date_spelling.h"
#include "common/formats/number_spelling.h"
#include "common/formats/stated_zone.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// What the rows of a CSV file show about the settings that the user has left open.
struct CsvSurvey {
  enum class Time : std::uint8_t { as_configured, if_evident, required };
  struct Column {
    bool has_words = false;  // more of them than numbers
    std::string unit = {};   // of its numbers, such as "W" for "850 W" and "1.2 kW"
  };

  // Reads the first rows, and further ones while dates or numbers are ambiguous. Returns
  // `truncated` for a file without rows, `not_found` if it lacks the header, a configured column or
  // a required time, and `config` if it is ambiguous. The error text tells the user what to do.
  static Result<CsvSurvey> of(const FileRows& file, const CsvFormat& format, Time time);

  char delimiter = ',';
  std::int64_t skip_rows = 0;      // the rows above the header
  bool header = true;              // false also if a required time is in the first row
  std::vector<std::string> names;  // of the columns
  // Whether rows follow the header. If not, the members below are empty.
  bool has_rows = false;
  std::vector<Column> columns;
  NumberSpelling numbers;
  bool is_export = false;  // Dunlin wrote the file, so its texts are no numbers in another spelling

  std::string time;          // as the key `time`; "" if the rows have none
  std::string time_example;  // of a row
  std::optional<DateOrder>
      date_order;                  // unless the user has named the format, or times are numbers
  std::optional<StatedZone> zone;  // from the name of the time's column, or from a title
  std::optional<std::size_t> zone_cell;  // a column with the zone of each row
};

}  // namespace dunlin::formats
