#include "gateway/corrections/rollup_check.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/series/rollups/summary_head.h"
#include "common/series/rollups/withheld.h"
#include "gateway/corrections/rollup_chunks.h"

namespace dunlin::corrections {

// The points of some entries may have merged into the rollups of another log.
bool RollupCheck::concerns_rollups(const Catalog::Log& log) const {
  const auto may_merge = [&log](const auto& each) {
    return each.first.node == log.log.node || log.stamp != 0;
  };
  return selects_log(correction_, log) || std::ranges::any_of(correction_.entries, may_merge);
}

Result<void> RollupCheck::add_stream(const DryRun& run, ScanFilter filter, Preview& preview) {
  const std::string stream = filter.wanted.stream.value_or("");
  if (!run.context.catalog->streams().contains(stream)) return {};
  unchecked_.insert(stream);
  if (run.context.expired()) return {};
  const bool joins = correction_.is_standing() || correction_.sets_tags();
  std::erase_if(filter.tags,
                [&](const TagCondition& tag) { return joins && correction_.column(tag.key); });
  filter.rollups = true;
  filter.logs = [this](const Catalog::Log& log) { return concerns_rollups(log); };
  if (correction_.action == Correction::Action::rename_stream || correction_.sets_tags())
    joined_.push_back(filter);
  ChunkIndex index(run.context);
  DUNLIN_TRY(index.start(std::move(filter)));
  Result<void> counted = index.for_each_rollup([&](const Chunk& chunk,
                                                   const TaggedHours& each) -> Result<void> {
    const auto take = [&](Reach reached, const Tags& tags, const RolledHours::value_type& hour) {
      preview.summarised_hours += reached == Reach::all ? 1 : 0;
      if (joins && !tag_value(tags, kDatabaseTag).empty() &&
          points_.add_hour(chunk, each, tags, hour.second))
        reached = Reach::some;
      if (reached == Reach::some) inexact_.extend({hour.first, hour.first + kHourMicros - 1});
    };
    run.extend_time();
    return run.corrector.try_on_hours(run.step_for(*chunk.shape), chunk, each, take);
  });
  if (counted.ok()) counted = check_summaries(run, index.filter());
  if (counted.ok()) counted = check_archives(run, index);
  if (counted.ok()) unchecked_.erase(stream);
  if (counted.ok() || counted.error().code != Errc::timeout) return counted;
  preview.counted_all = false;
  return {};
}

// Finds the periods of withheld readings whose summaries cannot follow the correction.
Result<void> RollupCheck::check_summaries(const DryRun& run, const ScanFilter& filter) {
  const auto check = [&](const PeriodSummary& each) -> Result<bool> {
    if (each.form == PeriodSummary::Form::raw) return true;
    DUNLIN_ASSIGN(
        const Reach reached,
        run.corrector.reach_in_period(correction_, each.log, each.tags,
                                      {each.first, each.last, each.epoch, each.entries}, true));
    const auto places = std::bind_front(Catalog::totals_places, std::cref(each.shape.fields));
    const bool joins = correction_.action == Correction::Action::rename_field &&
                       places(correction_.new_name)[0] >= 0 &&
                       each.totals(places(correction_.old_name)).count > 0;
    if (reached == Reach::some || joins) withheld_.extend({each.first, each.last});
    return true;
  };
  return SummaryScan(run.context).run(filter, true, check);
}

// Finds the hours that only a sink has, if the correction needs their readings.
Result<void> RollupCheck::check_archives(const DryRun& run, ChunkIndex& index) {
  DUNLIN_ASSIGN(const bool raw_only, run.corrector.needs_readings(correction_));
  const auto takes = [&](const Archive& each) { return each.takes(*index.filter().wanted.stream); };
  if (!raw_only || run.context.archives == nullptr ||
      std::ranges::none_of(*run.context.archives, takes))
    return {};
  DUNLIN_ASSIGN(const auto gaps, index.gaps(correction_.times()));
  for (const ChunkIndex::FoundGap& each : gaps) {
    const TimeSpan times = each.gap.times.intersection({0, kLatestUtc});
    if (each.gap.is_retention() && !times.empty())
      inexact_.extend({start_of_hour(times.first), start_of_hour(times.last) + kHourMicros - 1});
  }
  return {};
}

Result<void> RollupCheck::check_raw_points(const DryRun& run) {
  for (const ScanFilter& filter : joined_) {
    if (!points_.has_hours() || (joined_.size() == 1 && !correction_.sets_tags())) break;
    const Result<void> met = points_.meet_raw_points(run, filter, inexact_);
    if (!met.ok() && met.error().code != Errc::timeout) return met;
    if (!met.ok()) unchecked_.insert(filter.wanted.stream.value_or(""));
  }
  return {};
}

Result<void> RollupCheck::verdict(Reader& reader) const {
  if (!inexact_.empty() || !withheld_.empty()) return refusal_without_readings();
  if (unchecked_.empty() || correction_.drops_streams()) return {};
  return reader.scan(kCheckTimeMax, std::bind_front(&RollupCheck::refuse_unchecked, this));
}

Result<void> RollupCheck::refuse_unchecked(Snapshot& context) const {
  const auto refuse = [this](const Catalog::Log& log, const Catalog::Stream& stream,
                             const storage::ChunkInfo&) -> Result<void> {
    if (!unchecked_.contains(stream.name) || !concerns_rollups(log)) return {};
    return Error{
        Errc::invalid_argument,
        "it takes too long to check whether the rollups of " + stream.name +
            " can follow this correction; try again, or select fewer streams, devices or times",
        "retention"};
  };
  return visit_rollups(context, correction_.times(), refuse);
}

std::string RollupCheck::way_out(const std::string& first_raw) const {
  if (points_.have_met()) return "first delete these hours in one of the series that it joins";
  if (!correction_.entries.empty())
    return "their totals also count other writes, so delete whole hours of UTC by time and tag";
  if (correction_.action == Correction::Action::rename_field)
    return "first set one of the two fields to NULL in these hours";
  return "limit it to the times from " + first_raw +
         " on, or delete whole hours of UTC by time, tag, device and field";
}

Error RollupCheck::refusal_without_readings() const {
  TimeSpan times = inexact_;
  times.extend(withheld_);
  const std::string end = utc_second_text(times.last + 1);
  return {Errc::invalid_argument,
          "this correction needs raw readings between " + utc_second_text(times.first) + " and " +
              end +
              (inexact_.empty() ? ", which devices withhold; run `dunlin reading fetch`, or "
                                : ", which retention has deleted; ") +
              way_out(end),
          "retention"};
}

}  // namespace dunlin::corrections
