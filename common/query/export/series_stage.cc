#include "common/query/export/series_stage.h"

#include <algorithm>
#include <set>

namespace dunlin::query {

namespace {

// A page has about a chunk of each of this many series.
constexpr std::size_t kMergedSeriesMax = 8;
// Each page of the stage decodes these readings of the head again.
constexpr std::int64_t kLateReadingsMax = 1'000'000;
// So does each slice. Slices need an index that knows the tags as they are shown.
constexpr std::int64_t kLateReadingsOfSlicesMax = 10'000;
constexpr std::size_t kUnslicedSeriesMax = 500, kFirstSliceSize = 64;

bool has_corrected_tags(const series::Catalog::Stream& stream) {
  const auto changes_tags = [&stream](const series::Catalog::Step& step) {
    const auto renamed = std::ranges::find(stream.columns, step.correction->new_name,
                                           &series::Catalog::Column::name);
    return step.correction->sets_tags() || (renamed != stream.columns.end() && renamed->is_tag);
  };
  return std::ranges::any_of(stream.shapes, [&](const series::Catalog::Shape* shape) {
    return std::ranges::any_of(shape->steps, changes_tags);
  });
}

// Returns how many readings the head segments have that overlap some times.
Result<std::int64_t> count_head(series::ChunkIndex& index, TimeSpan times) {
  std::int64_t readings = 0;
  for (const series::ChunkIndex::Log& log : index.logs()) {
    DUNLIN_ASSIGN(storage::Statement select, index.snapshot().db->cached(R"sql(
SELECT sum(readings) FROM segments INDEXED BY segments_head
WHERE compacted = 0 AND readings > 0 AND log = ?1 AND time_max >= ?2 AND time_min <= ?3)sql"));
    select.with(log.log->id, times.first, times.last);
    DUNLIN_FOR_EACH_ROW(select) {
      readings += select.integer(0);
    }
  }
  return readings;
}

// Returns the time of the newest reading in chunks. It leaves out a few series, which may be
// forecasts. There must be more series than that.
UtcMicros end_of_chunks(series::SeriesSet& set) {
  std::vector<UtcMicros> ends;
  for (const series::Series& each : set.series()) {
    for (const series::Series::Indexed& indexed : each.indexed)
      ends.push_back(indexed.stored.time_max);
  }
  std::ranges::nth_element(ends, ends.begin() + kMergedSeriesMax, std::greater());
  return ends[kMergedSeriesMax];
}

}  // namespace

Result<SeriesStage> plan_series_stage(series::Snapshot& snapshot, const series::Selector& device,
                                      const series::ChosenFields& fields) {
  if (!snapshot.catalog->has_history() ||
      std::ranges::none_of(fields.stream->columns, &series::Catalog::Column::is_tag))
    return SeriesStage();
  series::SeriesSet set(snapshot, device, fields, {.reach = device.range()});
  DUNLIN_TRY(set.open());
  if (set.series().size() <= kMergedSeriesMax) return SeriesStage();
  // Mixed chunks are read like the head, and may have any times.
  DUNLIN_ASSIGN(const std::vector<series::StoredSeries> mixed, set.index().series());
  if (!std::ranges::all_of(mixed, &series::StoredSeries::untimed)) return SeriesStage();
  const UtcMicros until = std::min(end_of_chunks(set), device.time_max);
  DUNLIN_ASSIGN(const std::int64_t late, count_head(set.index(), {device.time_min, until}));
  if (until < device.time_min || late > kLateReadingsMax) return SeriesStage();
  const bool has_slices = set.series().size() > kUnslicedSeriesMax &&
                          late <= kLateReadingsOfSlicesMax && !has_corrected_tags(*fields.stream);
  return SeriesStage{.count = set.series().size(),
                     .until = until,
                     .retags = retags_of(*fields.stream),
                     .step = has_slices ? kFirstSliceSize : 0};
}

std::uint32_t retags_of(const series::Catalog::Stream& stream) {
  std::set<std::string_view> ids;
  for (const series::Catalog::Shape* const shape : stream.shapes) {
    for (const series::Catalog::Step& step : shape->steps) {
      if (step.correction->sets_tags()) ids.insert(step.correction->id);
    }
  }
  std::string all;
  for (const std::string_view id : ids) all.append(id).append(" ");
  return static_cast<std::uint32_t>(std::hash<std::string>()(all));
}

}  // namespace dunlin::query
