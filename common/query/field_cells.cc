#include "common/query/field_cells.h"

#include "common/base/time/wall_clock.h"

namespace dunlin::query {

FieldCells::Shared::Shared(BucketLayout& cells, ReadSet& said)
    : layout(cells),
      read_set(said),
      range(cells.request.range().intersection({-kAnyDistance, kAnyDistance})),
      hold(cells.request.hold > 0 ? cells.request.hold : kAnyDistance),
      now(utc_now()) {}

void FieldCells::enter_hour(const Rollup& expired, UtcMicros at) {
  constexpr std::size_t kHoursMax = 4;  // the step of a counter waits for further values
  TimeSpan hour = whole_hours(expired.times);
  if (last_raw_ >= hour.first) {
    hour.first = std::max(last_raw_ + 1, expired.times.first);
    // A late reading has already ended the bucket of the hour.
    if (shared.range.contains(at) && layout.bucket_at(at).last < last_raw_) {
      const int lost = needed & (bit_of(Input::numbers) | bit_of(Input::counter));
      Inputs& unknown = group.cells[cell_at(at)].unknown;
      unknown = static_cast<Inputs>(unknown | lost);
      shared.read_set.expired = shared.read_set.expired || lost != 0;
    }
  }
  if (hour.empty() || (!expired_.empty() && expired_.back().last >= hour.last)) return;
  if (expired_.size() == kHoursMax) expired_.erase(expired_.begin());
  expired_.push_back(hour);
}

void FieldCells::mark_unknown(TimeSpan times, int inputs) {
  if ((inputs & needed) == 0) return;
  for_each_share(times.first, times.last + 1, [&](std::size_t cell, UtcMicros, UtcMicros) {
    group.cells[cell] = {true, static_cast<Inputs>(group.cells[cell].unknown | inputs)};
    shared.read_set.expired = true;
  });
}

}  // namespace dunlin::query
