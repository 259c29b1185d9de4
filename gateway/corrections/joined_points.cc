#include "gateway/corrections/joined_points.h"

#include <algorithm>
#include <functional>
#include <optional>

namespace dunlin::corrections {

namespace {

// Calls `take` for the raw readings of some times, each as a part of its own.
using TakeReading =
    std::function<Result<void>(const Catalog::Log&, const SegmentRows::Part&, UtcMicros)>;
Result<void> for_each_reading(const DryRun& run, ScanFilter filter, TimeSpan times,
                              const TakeReading& take) {
  filter.rollups = false;
  filter.timed = true;
  filter.time_min = times.first;
  filter.time_max = times.last;
  SegmentScan scan(run.context);
  DUNLIN_TRY(scan.start(std::move(filter)));
  while (true) {
    run.extend_time();
    DUNLIN_TRY(run.context.check_time());
    DUNLIN_ASSIGN(const bool more, scan.next());
    if (!more) return {};
    for (SegmentRows::Part one = scan.part(); one.begin < scan.part().end; ++one.begin) {
      one.end = one.begin + 1;
      const std::optional<UtcMicros> time = one.time(one.begin);
      if (time && times.contains(*time)) DUNLIN_TRY(take(scan.log(), one, *time));
    }
  }
}

}  // namespace

std::uint64_t JoinedPoints::target_of(const Catalog::Log& log, const Catalog::Shape& shape,
                                      const Tags& tags) const {
  const bool one_stream = correction_.action == Correction::Action::rename_stream;
  return series_hash(log.node + (one_stream ? "" : shape.stream->name), tags);
}

bool JoinedPoints::has_other_source(const Sources& sources, std::uint64_t own, TimeSpan times) {
  return std::ranges::any_of(sources, [&](const auto& each) {
    return each.first != own &&
           std::ranges::any_of(each.second, std::bind_front(&TimeSpan::overlaps, times));
  });
}

bool JoinedPoints::add_hour(const Chunk& chunk, const TaggedHours& series, const Tags& after,
                            const RolledHour& hour) {
  const std::uint64_t source = series_hash(chunk.shape->stream->name, series.tags);
  const std::uint64_t target = target_of(*chunk.log, *chunk.shape, after);
  const TimeSpan times = hour.times();
  point_times_.extend(times);
  bool meets = false;
  for (const auto& [field, rollups] : hour.fields) {
    if (field >= chunk.shape->fields.size()) continue;
    auto& sources = points_[{target, chunk.shape->fields[field].name}];
    meets = meets || has_other_source(sources, source, times);
    std::vector<TimeSpan>& own = sources[source];
    if (own.empty() || !own.back().overlaps({times.first - kHourMicros, times.last}))
      own.emplace_back();
    own.back().extend(times);
  }
  if (meets) have_met_ = true;
  return meets;
}

Result<void> JoinedPoints::meet_raw_points(const DryRun& run, ScanFilter filter, TimeSpan& hours) {
  filter.wanted.columns.clear();
  const auto meet = [&](const Catalog::Log& log, const SegmentRows::Part& one,
                        UtcMicros time) -> Result<void> {
    const Catalog::Shape& shape = *one.columns->shape;
    Tags tags = one.columns->tags(one.begin);
    const std::uint64_t source = series_hash(shape.stream->name, tags);
    DUNLIN_ASSIGN(const std::size_t selected,
                  correction_.sets_tags() ? run.corrector.count(run.step_for(shape), log, one) : 0);
    if (selected > 0) tags = tags_after(correction_, std::move(tags));
    const std::uint64_t target = target_of(log, shape, tags);
    for (std::size_t i = 0; i < std::min(shape.fields.size(), one.columns->fields.size()); ++i) {
      const auto sources = points_.find({target, shape.fields[i].name});
      if (sources == points_.end() || one.columns->fields[i].tag(one.begin) == CellTag::missing ||
          !has_other_source(sources->second, source, {time, time}))
        continue;
      have_met_ = true;
      hours.extend({start_of_hour(time), start_of_hour(time) + kHourMicros - 1});
    }
    return {};
  };
  return for_each_reading(run, std::move(filter), point_times_, meet);
}

}  // namespace dunlin::corrections
