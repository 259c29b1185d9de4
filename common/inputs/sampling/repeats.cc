#include "common/inputs/sampling/repeats.h"

#include <map>

#include "common/core/log/points.h"
#include "common/inputs/sampling/forecasts.h"
#include "common/inputs/sampling/row_hashes.h"
#include "common/node/new_rows.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kRepeatSeriesMax = 8192;
constexpr std::uint32_t kSureToBeNew = UINT32_MAX;

// Exempts all writes of a point that the batch has more than once. Otherwise the last one could
// count as a copy of the stored value, and an earlier one would win.
void exempt_revisions(const StreamSchema& schema, const Rows& rows, const RowHashes& hashes,
                      std::vector<std::uint32_t>& exempt) {
  std::map<std::pair<std::uint64_t, UtcMicros>, std::size_t> first_rows;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    if (!is_forecast(schema, rows, row)) continue;
    const auto [first, is_new] = first_rows.try_emplace({hashes.series(row), rows.time(row)}, row);
    if (!is_new) exempt[first->second] = exempt[row] = kSureToBeNew;
  }
}

// Removes each row that equals one of an earlier pass over its series, also from `exempt`.
void drop_replayed(const StreamSchema& schema, Rows& rows, const std::vector<std::uint32_t>& passes,
                   std::vector<std::uint32_t>& exempt) {
  std::map<std::pair<UtcMicros, std::size_t>, std::uint32_t> first_passes;
  Rows kept(rows.fields());
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const std::pair reading(rows.time(row), node::hash_of_values(schema, rows, row));
    if (first_passes.try_emplace(reading, passes[row]).first->second != passes[row] &&
        !is_forecast(schema, rows, row))
      continue;
    exempt[kept.size()] = exempt[row];
    kept.add_row(rows, row);
    if (!rows.source().empty()) kept.reached(rows.source(), rows.reached(row));
  }
  exempt.resize(kept.size());
  rows = std::move(kept);
}

}  // namespace

Repeats::Plan Repeats::plan(const StreamSchema& schema, Rows& rows, bool compares_all) {
  compared_.clear();
  // The points of a database replace their copies, so a lookup would only save room.
  if (defines_points(schema) && !polls_) return {compares_all};
  if (series_.size() > kRepeatSeriesMax) series_.clear();
  batch_ += 1;
  const RowHashes hashes(schema, rows, kNanosField);
  std::vector<std::uint32_t> exempt(rows.size()), passes(rows.size());
  bool steps_back = false, has_forecast = false;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const UtcMicros time = rows.time(row);
    const bool forecast = is_forecast(schema, rows, row);
    const std::uint64_t key = hashes.series_and_fields(row);
    Series& series = series_[key];
    const bool is_first = std::exchange(series.batch, batch_) != batch_;
    if (is_first) series.newest_before = series.newest;
    if (time < std::exchange(series.last, time)) {
      series.pass += 1;
      series.replays = true;
      steps_back = steps_back || !is_first;
    }
    if (time > series.newest) {
      series.newest = time;
      series.replays = false;
    }
    passes[row] = series.pass;
    has_forecast = has_forecast || forecast;
    if (compares_all || time < series.newest_before ||
        (time == series.newest_before && (series.replays || polls_ || forecast)) ||
        (!series.is_ahead && (time < known_until_ || forecast))) {
      compared_.push_back(key);
    } else {
      exempt[row] = kSureToBeNew;
    }
  }
  if (compares_all && !has_forecast) return {true};
  if (has_forecast) exempt_revisions(schema, rows, hashes, exempt);
  if (steps_back && !compares_all) drop_replayed(schema, rows, passes, exempt);
  return {!compared_.empty(), std::move(exempt)};
}

void Repeats::found_no_copies() {
  for (const std::uint64_t key : compared_) series_[key].is_ahead = true;
}

}  // namespace dunlin::inputs
