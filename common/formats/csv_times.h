#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/formats/csv_layout.h"
#include "common/formats/csv_survey.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Reads the times of CSV rows, in the spelling and the zone that a survey has found. The user's
// `time_format` and `timezone` win. For one thread.
class CsvTimes {
 public:
  CsvTimes(const CsvFormat& format, const CsvSurvey& survey);

  // Returns `malformed` if the cells are no time, and `config` if the file states a zone that is
  // ambiguous. TimeZone::to_utc() explains `repeats_after`.
  Result<std::int64_t> parse(std::span<const std::string_view> row,
                             const std::vector<std::size_t>& cells,
                             std::optional<Duration>* repeats_after = nullptr);
  // Returns the text that parse() has read last.
  const std::string& text() const { return text_; }

 private:
  Result<void> use_zone(const std::optional<StatedZone>& zone);
  Result<std::int64_t> parse_text(std::optional<Duration>* repeats_after);

  TimeFormat configured_;
  std::string pattern_;  // the key `time_format`
  bool states_zone_;
  std::optional<DateOrder> order_;
  std::optional<StatedZone> file_zone_;
  std::optional<std::size_t> zone_cell_;

  std::string text_;
  std::string cell_text_;                // the last cell with a zone
  std::optional<StatedZone> cell_zone_;  // and its meaning
  std::string zone_name_;                // of `zoned_`; "" for the configured zone
  TimeFormat zoned_;
  std::optional<TimeFormat> spelled_;  // the last date's pattern, in the zone of `zoned_`
};

}  // namespace dunlin::formats
