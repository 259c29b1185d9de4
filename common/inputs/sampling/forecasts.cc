#include "common/inputs/sampling/forecasts.h"

#include <map>

#include "common/base/time/dated_ahead.h"
#include "common/core/log/points.h"
#include "common/inputs/sampling/row_hashes.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kForecastSeriesMax = 4096;

// Returns whether a time shows by itself that it is of a forecast. No time zone is that far ahead,
// and a sensor with a wrong date seldom hits a quarter of an hour.
bool is_planned_time(UtcMicros time, const ingest::Stamp& now) {
  constexpr Duration kQuarter = std::chrono::minutes(15);
  return !now.provisional && time % kQuarter.count() == 0 &&
         time > now.time_us + kInexactClockMax.count() &&
         !seems_misdated({time, time}, now.time_us);
}

// The rows of one series in a batch.
struct SeriesRows {
  TimeSpan times;
  bool has_events = false;  // two of them have the same time and fields, and neither is a revision
  bool is_forecast = false, is_list = false;
};

std::unordered_map<std::uint64_t, SeriesRows> rows_by_series(const RowHashes& hashes,
                                                             const Rows& rows,
                                                             const ingest::Stamp& now) {
  std::unordered_map<std::uint64_t, SeriesRows> all;
  std::unordered_map<std::uint64_t, UtcMicros> last_times;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const UtcMicros time = rows.time(row);
    SeriesRows& series = all[hashes.series(row)];
    series.times.extend({time, time});
    const auto [last, is_first] = last_times.try_emplace(hashes.series_and_fields(row), time);
    if (!is_first && std::exchange(last->second, time) == time && !is_planned_time(time, now))
      series.has_events = true;
  }
  return all;
}

// Returns for each row whether another one has the same series and time.
std::vector<bool> rows_that_share_a_time(const RowHashes& hashes, const Rows& rows) {
  std::vector<bool> shares(rows.size());
  std::map<std::pair<std::uint64_t, UtcMicros>, std::size_t> first_rows;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const auto [first, is_new] = first_rows.try_emplace({hashes.series(row), rows.time(row)}, row);
    if (!is_new) shares[first->second] = shares[row] = true;
  }
  return shares;
}

}  // namespace

std::optional<StreamSchema> Forecasts::mark(const StreamSchema& schema, Rows& rows,
                                            const ingest::Stamp& now) {
  if (rows.empty() || !now.utc()) return std::nullopt;
  const UtcMicros ahead = now.time_us + kInexactClockMax.count();
  if (now.time_us > last_end_ + kUtcDay && !ends_.empty()) ends_.clear();
  const auto is_reserved = [](const Field& field) {
    return field.name == kDatabaseTag || field.name == kNanosField;
  };
  if ((!polls_documents_ && ends_.empty() && std::ranges::max(rows.times()) <= ahead) ||
      std::ranges::any_of(schema.fields, is_reserved))
    return std::nullopt;

  const RowHashes hashes(schema, rows);
  auto by_series = rows_by_series(hashes, rows, now);
  if (lists_.size() >= kForecastSeriesMax) lists_.clear();
  bool found = false;
  for (auto& [hash, series] : by_series) {
    const UtcMicros end = series.times.last;
    if (polls_documents_ && series.times.first < end) lists_.insert(hash);
    series.is_list = lists_.contains(hash);
    found = found || series.is_list;
    const auto known = ends_.find(hash);
    const bool revises =
        known != ends_.end() && (end == known->second || (end > ahead && end < known->second));
    series.is_forecast = !series.has_events && (revises || is_planned_time(end, now) ||
                                                (end > ahead && may_be_forecast(series.times)));
    if (!series.is_forecast) continue;
    found = true;
    if (revises) continue;
    if (ends_.size() >= kForecastSeriesMax) ends_.clear();
    ends_[hash] = end;
    last_end_ = std::max(last_end_, end);
  }
  if (!found) return std::nullopt;

  const std::vector<bool> is_event =
      polls_documents_ ? rows_that_share_a_time(hashes, rows) : std::vector<bool>();
  std::vector<std::size_t> points;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const SeriesRows& series = by_series[hashes.series(row)];
    if (series.is_forecast || (series.is_list && !is_event[row])) points.push_back(row);
  }
  ingest::widen(rows, rows.fields() + 1);
  for (const std::size_t row : points) rows.set_integer(row, rows.fields() - 1, 0);
  StreamSchema wider = schema;
  wider.fields.push_back({std::string(kNanosField), FieldType::int64});
  return wider;
}

bool is_forecast(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  return !schema.fields.empty() && schema.fields.back().name == kNanosField &&
         rows.cell(row, rows.fields() - 1).kind == Cell::Kind::integer &&
         rows.cell(row, rows.fields() - 1).integer == 0;
}

}  // namespace dunlin::inputs
