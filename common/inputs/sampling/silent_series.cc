#include "common/inputs/sampling/silent_series.h"

#include <algorithm>
#include <set>

#include "common/base/problems/problem_table.h"
#include "common/fleet/silent_sensors.h"
#include "common/ingest/series_keys.h"
#include "common/rules/alert_state.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kSilenceBytesMax = 2 << 20;
constexpr std::size_t kSilentNamedMax = 16;  // a report has no room for more

}  // namespace

void SilentSeries::take(const StreamSchema& schema, const Rows& rows, Instant now) {
  if (std::ranges::count(schema.fields, FieldType::tag, &Field::type) == 0 || !rows.complete() ||
      rows.fields() != schema.fields.size())
    return;
  const ingest::SeriesKeys keys(schema, rows);
  const std::lock_guard lock(mutex_);
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const std::uint64_t id = keys.series(row);
    if (Series* const known = all_.find(id)) {
      known->last = now;
    } else if (keys.has_tags(row) && !full_) {
      Series series{schema.name, tags_json(tags_of(schema.fields, rows, row)), now, now};
      if (series.tags.size() > rules::kSeriesKeyBytesMax) continue;
      full_ = bytes_ + series.bytes() > kSilenceBytesMax;
      if (full_) continue;
      bytes_ += series.bytes();
      all_[id] = std::move(series);
    }
  }
}

std::vector<Problem> SilentSeries::check(Instant now) {
  const std::lock_guard lock(mutex_);
  if (full_ && !crowding_) crowding_ = crowding();
  if (full_) crowded_at_ = now;
  if (now > crowded_at_ + kSilentAfter) crowding_.reset();
  forget_ended(now);
  std::vector<Problem> problems;
  if (std::optional<Problem> silent = silence(now)) problems.push_back(*std::move(silent));
  if (crowding_) problems.push_back(*crowding_);
  return problems;
}

// If room is short, a series that is not established must report every quarter of an hour.
void SilentSeries::forget_ended(Instant now) {
  const Duration patience = full_ ? Duration(std::chrono::minutes(15)) : std::chrono::days(1);
  all_.erase_if([&](const auto& each) {
    const Series& series = each.second;
    const bool ended = now > series.last + (series.established() ? kForgottenAfter : patience);
    if (ended) bytes_ -= series.bytes();
    return ended;
  });
  full_ = false;
}

std::optional<Problem> SilentSeries::silence(Instant now) const {
  std::set<std::string_view> running;  // the status names a wholly silent stream anyway
  std::vector<const Series*> silent;
  for (const auto& [id, series] : all_) {
    if (now <= series.last + kSilentAfter) {
      running.insert(series.stream);
    } else if (series.established()) {
      silent.push_back(&series);
    }
  }
  std::erase_if(silent, [&](const Series* series) { return !running.contains(series->stream); });
  if (silent.empty()) return std::nullopt;
  // Name first the series that have reported longest.
  std::ranges::sort(silent, {}, [](const Series* series) {
    return std::tuple(series->first - series->last, std::string_view(series->tags));
  });
  fleet::SilentSensors sensors{silent.size()};
  silent.resize(std::min(silent.size(), kSilentNamedMax));
  for (const Series* const series : silent)
    sensors.named.push_back({series->stream, rules::tags_of_series(series->tags)});
  return sensors.notice();
}

Problem SilentSeries::crowding() const {
  std::map<std::string_view, std::vector<std::string_view>> streams;
  for (const auto& [id, series] : all_) streams[series.stream].push_back(series.tags);
  const auto& [stream, keys] =
      *std::ranges::max_element(streams, {}, [](const auto& each) { return each.second.size(); });
  return make_notice("too_many_series",
                     "The stream " + foreign_text(std::string(stream)) +
                         " has too many series to notice the silence of each. The tag " +
                         foreign_text(rules::busiest_tag(keys)) + " has the most values.");
}

}  // namespace dunlin::inputs
