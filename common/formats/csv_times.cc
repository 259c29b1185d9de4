#include "common/formats/csv_times.h"

#include "common/formats/time_column.h"

namespace dunlin::formats {

CsvTimes::CsvTimes(const CsvFormat& format, const CsvSurvey& survey)
    : configured_(format.time_format),
      pattern_(format.time_pattern),
      states_zone_(format.states_zone),
      order_(survey.date_order),
      file_zone_(states_zone_ ? std::nullopt : survey.zone),
      zone_cell_(states_zone_ ? std::nullopt : survey.zone_cell),
      zoned_(configured_) {}

Result<void> CsvTimes::use_zone(const std::optional<StatedZone>& zone) {
  const std::string_view name = zone && zone->is_exact ? std::string_view(zone->name) : "";
  if (name == zone_name_) return {};
  zoned_ = configured_;
  if (!name.empty()) {
    DUNLIN_ASSIGN(TimeZone stated, TimeZone::from(name));
    DUNLIN_ASSIGN(zoned_, TimeFormat::from(pattern_, std::move(stated)));
  }
  zone_name_ = name;
  spelled_.reset();
  return {};
}

// The spelling may change from row to row. A spreadsheet leaves out the time of midnight.
Result<std::int64_t> CsvTimes::parse_text(std::optional<Duration>* repeats_after) {
  Result<std::int64_t> time = (spelled_ ? *spelled_ : zoned_).parse(text_, repeats_after);
  if (time.ok() || time.error().code != Errc::malformed || !order_) return time;
  const std::string pattern = date_pattern(text_, *order_);
  if (pattern.empty()) return zoned_.parse(text_, repeats_after);
  DUNLIN_ASSIGN(spelled_, zoned_.with_format(pattern));
  return spelled_.value_or(zoned_).parse(text_, repeats_after);
}

Result<std::int64_t> CsvTimes::parse(std::span<const std::string_view> row,
                                     const std::vector<std::size_t>& cells,
                                     std::optional<Duration>* repeats_after) {
  join_time_cells(row, cells, order_.has_value(), text_);
  std::optional<StatedZone> zone = order_ ? take_zone_suffix(text_) : std::nullopt;
  if (!zone && zone_cell_ && *zone_cell_ < row.size()) {
    if (row[*zone_cell_] != cell_text_) cell_zone_ = zone_of_cell(row[*zone_cell_]);
    cell_text_ = row[*zone_cell_];
    zone = cell_zone_;
  }
  if (!zone) zone = file_zone_;
  if (!zone || zone->is_exact || states_zone_) {
    DUNLIN_TRY(use_zone(zone));
    return parse_text(repeats_after);
  }
  // A time with an offset of its own is the same in any two zones.
  DUNLIN_TRY(use_zone(StatedZone{"+1", true}));
  DUNLIN_ASSIGN(const std::int64_t east, parse_text(nullptr));
  DUNLIN_TRY(use_zone(StatedZone{"UTC", true}));
  DUNLIN_ASSIGN(const std::int64_t time, parse_text(nullptr));
  if (time == east) return time;
  return {Errc::config, "the file states the zone " + zone->name +
                            ", which is ambiguous; name the zone of its times with --timezone, or "
                            "with `timezone` in an input"};
}

}  // namespace dunlin::formats
