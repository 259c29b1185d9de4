#include "common/query/buckets.h"

namespace dunlin::query {

BucketLayout::BucketLayout(const SeriesRequest& asked, std::size_t field_count)
    : request(asked),
      fields(field_count),
      fills(asked.bucket > 0 && asked.fill >= SeriesRequest::Fill::previous) {
  for (const Aggregate& aggregate : request.aggregates) {
    if (!aggregate.is_auto()) inputs |= bit_of(aggregate.type->input);
    if (aggregate.type->make != nullptr) accumulated.push_back(&aggregate);
  }
  if (inputs == 0) inputs = bit_of(Input::totals);
  ends = fills || needs(Input::first) || needs(Input::last);
}

TimeSpan BucketLayout::find_bucket(UtcMicros time) {
  if (request.bucket == 0) return recent_ = Selector().range();
  if (!request.zone) return recent_ = request.bucket_at(time);
  const auto known = starts_by_end_.lower_bound(time);
  if (known != starts_by_end_.end() && known->second <= time)
    return recent_ = {known->second, known->first};
  recent_ = request.bucket_at(time);
  starts_by_end_[recent_.last] = recent_.first;
  return recent_;
}

UtcMicros BucketLayout::place_expired(UtcMicros time) {
  const UtcMicros at = counts_at(time);
  if (!request.range().contains(at)) return at;
  const TimeSpan within = bucket_at(at).intersection(request.range());
  return std::clamp(time, within.first, within.last);
}

UtcMicros BucketLayout::place(GroupBuckets& group, const Rollup& rollup) {
  if (!rollup.expired) return rollup.times.first;
  if (request.range().contains(rollup.time())) {
    group.has_expired = true;
    if (request.bucket > 0 && request.bucket < kHourMicros) group.hourly.add(rollup.times.first);
  }
  return place_expired(rollup.times.first);
}

std::size_t BucketLayout::cell_at(GroupBuckets& group, UtcMicros time) {
  const UtcMicros start = request.bucket > 0 ? bucket_at(time).first : 0;
  group.first_time = std::min(group.first_time, time);
  if (!group.buckets.empty() && group.buckets.rbegin()->first == start)
    return group.buckets.rbegin()->second;
  const std::size_t known = group.cells.size();
  const std::size_t cell = group.buckets.try_emplace(group.buckets.end(), start, known)->second;
  if (cell < known) return cell;
  const std::size_t size = known + fields;
  cells_ += fields;
  group.cells.resize(size);
  group.slots.resize(size * accumulated.size());
  if (needs(Input::totals)) group.totals.resize(size);
  if (needs(Input::weighted)) group.held.resize(size);
  if (ends) group.first.resize(size);
  if (ends) group.last.resize(size);
  return cell;
}

void BucketLayout::finish(GroupBuckets& group, std::size_t cell, Inputs wanted) {
  for (std::size_t i = 0; i < accumulated.size(); ++i) {
    GroupBuckets::Slot& slot = group.slots[cell * accumulated.size() + i];
    if (slot.running == nullptr || (bit_of(accumulated[i]->type->input) & wanted) == 0) continue;
    bytes_ -= slot.running->bytes;
    if ((group.cells[cell].unknown & bit_of(accumulated[i]->type->input)) == 0)
      slot.result = slot.running->finish();
    slot.running.reset();
  }
}

void BucketLayout::release(GroupBuckets& group) {
  cells_ -= group.cells.size();
  group = {};
}

Result<void> BucketLayout::check_size() const {
  if (is_full())
    return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
  if (bytes_ <= kAccumulatorBytesMax) return {};
  return {Errc::too_large, "an aggregate has too many values; select a shorter time"};
}

}  // namespace dunlin::query
