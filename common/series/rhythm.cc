#include "common/series/rhythm.h"

#include <algorithm>

namespace dunlin::series {

void Rhythm::insert(UtcMicros time) {
  const UtcMicros start = time - (time % kSlotMicros + kSlotMicros) % kSlotMicros;
  recent_ = {start, start + kSlotMicros - 1};
  std::size_t place = 0;
  while (place < size_ && starts_[place] > start) ++place;
  if (place < size_ && starts_[place] == start) return;
  size_ = std::min(size_ + 1, starts_.size());
  std::copy_backward(&starts_[place], &starts_[size_ - 1], starts_.data() + size_);
  starts_[place] = start;
}

void Rhythm::add(const Rollup& rollup) {
  const std::int64_t span = rollup.times.last - rollup.times.first;
  if (rollup.pause <= kSlotMicros) {
    if (!may_change(rollup.times.last)) return;
    add(rollup.times.last);
    if (span / kSlotMicros >= std::ssize(starts_) && rollup.times.last >= starts_[0]) {
      for (size_ = 1; size_ < starts_.size(); ++size_)
        starts_[size_] = starts_[size_ - 1] - kSlotMicros;
      return;
    }
    for (UtcMicros at = rollup.times.last; at > rollup.times.first && may_change(at);
         at -= kSlotMicros)
      add(at);
    return add(rollup.times.first);
  }
  // Values with about equal pauses count as evenly spaced. Of others, only the ends are known.
  std::int64_t pauses =
      std::max<std::int64_t>(static_cast<std::int64_t>(rollup.totals.count), 2) - 1;
  if (pauses > 5 * span / (2 * rollup.pause)) pauses = 1;
  for (std::int64_t i = 0; i <= pauses; ++i) add(rollup.times.first + span * i / pauses);
}

void Rhythm::follow(const Datum& before, UtcMicros time, const Datum& value) {
  add(time);
  rests_ = comes_to_rest(before, value);
}

void Rhythm::follow(const Datum& before, const Rollup& rollup) {
  add(rollup);
  rests_ = comes_to_rest(rollup.single ? before : Datum(), rollup.last);
}

UtcMicros Rhythm::end_of_long_pause(UtcMicros newest, UtcMicros next) const {
  constexpr std::size_t kEqualPauses = 10, kFirstPauses = 4;
  constexpr std::int64_t kMissedReadings = 5, kLostInARow = 4;
  if (size_ <= kFirstPauses) return next;
  std::array<std::int64_t, std::tuple_size_v<decltype(starts_)>> room{};
  const std::span pauses = std::span(room).first(size_ - 1);  // in slots
  for (std::size_t i = 0; i < pauses.size(); ++i)
    pauses[i] = (starts_[i] - starts_[i + 1]) / kSlotMicros;
  std::ranges::sort(pauses);
  if (pauses.size() < kEqualPauses && pauses.back() > 1) return next;
  const auto longest_equal = [](std::int64_t pause) { return pause + 1 + pause / 10; };
  // A lossy link makes some pauses longer, but none shorter.
  bool regular = pauses[(pauses.size() - 1) / 2] <= longest_equal(pauses[0]) &&
                 pauses.back() <= kLostInARow * pauses[(pauses.size() - 1) / 2];
  for (std::size_t i = 0; i + kEqualPauses <= pauses.size(); ++i)
    regular = regular || pauses[i + kEqualPauses - 1] <= longest_equal(pauses[i]);
  const std::int64_t usual = pauses[(pauses.size() - 1) / 2] * kSlotMicros;
  if (!regular || next - newest <= kMissedReadings * usual) return next;
  return std::clamp(starts_[0] + usual, newest + 1, next);
}

bool comes_to_rest(const Datum& before, const Datum& value) {
  const std::optional<double> from = before.as_number(), to = value.as_number();
  if (to && *to == 0) return true;
  if (before.is_null() || value.is_null()) return false;
  if (from && to) return 5 * std::abs(*to) <= std::abs(*from) || (*from == 0 && *to == 1);
  return from || to || before.text() != value.text();
}

}  // namespace dunlin::series
