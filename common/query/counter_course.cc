#include "common/query/counter_course.h"

namespace dunlin::query {

void CounterCourse::add(UtcMicros time, double number) {
  add_piece({{{time, time}, number, number}});
}

void CounterCourse::add(const Rollup& rollup) {
  const auto first = rollup.first.as_number(), last = rollup.last.as_number();
  if (!first || !last) return;
  add_piece({{rollup.times, *first, *last, rollup.single, rollup.single || rollup.steady},
             rollup.resets < 0 ? 0 : *last - *first + rollup.resets});
}

void CounterCourse::add_piece(const Piece& next) {
  if (overflows_ || (pending_ && next.times.first < pending_->times.last)) return;
  if (!pending_ || !pending_->single || pieces_.empty() ||
      !is_outlier(pieces_.back().last, pending_->first, next.first))
    accept_pending();
  pending_ = next;
}

void CounterCourse::accept_pending() {
  constexpr std::size_t kPiecesMax = 12'000;
  if (!pending_) return;
  const Piece& next = *pending_;
  if (!next.single) watch({next.times, next.first, next.last, next.rise});
  if (pieces_.empty() || apart_ > 0 ||
      start_of_hour(next.times.first) > pieces_.back().times.first ||
      is_jump(pieces_.back().last, next.first)) {
    if (apart_ > 0) apart_ -= 1;
    if (!pieces_.empty() && is_far_off(pieces_.back().last, next.first)) apart_ = kDetourValuesMax;
    pieces_.push_back(next);
    overflows_ = pieces_.size() > kPiecesMax && watched_.empty();
    return;
  }
  Piece& last = pieces_.back();
  const double amount = amount_of_step(last.last, next.first);
  watch({{last.times.last, next.times.first}, last.last, next.first, amount});
  last.rise += amount + next.rise;
  last.steady = last.steady && next.steady && last.last == next.first;
  last.single = false;
  last.last = next.last;
  last.times.last = next.times.last;
}

bool CounterCourse::is_watched(TimeSpan step) const {
  return watched_.contains(step.last) && !(is_marked_ && is_marked_(step));
}

void CounterCourse::watch(const CounterStep& step) {
  if (is_watched(step.times) && (!largest_ || std::abs(step.amount) > std::abs(largest_->amount)))
    largest_ = step;
}

void CounterCourse::finish() {
  accept_pending();
  if (overflows_) pieces_ = {};
  const auto at = [this](std::size_t i) -> const CounterStretch& { return pieces_[i]; };
  for (std::size_t i = 1; i < pieces_.size(); ++i) {
    Piece& piece = pieces_[i];
    const Piece& before = pieces_[i - 1];
    piece.returns_at = end_of_excursion(i, pieces_.size(), at);
    if (piece.returns_at > 0) pieces_[piece.returns_at].left_at = i;
    piece.excursions = before.excursions + (piece.returns_at > 0 ? 1U : 0U);
  }
  find_detours();
  add_up();
}

// Leaves only those detours marked that are dropouts. A daily counter with few readings makes
// detours too, but it counts as much on other days, or makes them all the time.
void CounterCourse::find_detours() {
  constexpr std::size_t kOthersMax = 2;
  const auto at = [this](std::size_t i) -> const CounterStretch& { return pieces_[i]; };
  struct Detour {
    std::size_t begin, end;
    UtcMicros time;
  };
  std::vector<Detour> all;
  for (std::size_t i = 1; i < pieces_.size(); ++i) {
    const std::size_t end = end_of_detour(i, pieces_.size(), at);
    if (end == 0) continue;
    all.push_back({i, end, pieces_[i].times.first});
    for (std::size_t piece = i; piece <= end; ++piece) pieces_[piece].detour = i;
    i = end;
  }
  add_up();
  for (const auto& [begin, end, time] : all) {
    const Piece& level = pieces_[begin - 1];
    const Side before = week_before(begin), after = week_from(end);
    const auto near = std::ranges::upper_bound(all, time + kWeekMicros, {}, &Detour::time) -
                      std::ranges::lower_bound(all, time - kWeekMicros, {}, &Detour::time);
    const std::size_t others =
        static_cast<std::size_t>(near) - 1 + before.excursions + after.excursions;
    const std::int64_t micros = pieces_[end].times.first - level.times.last;
    const bool brief =
        micros <= kHourMicros && 10 * static_cast<double>(micros) * static_cast<double>(others) <
                                     before.micros + after.micros;
    if (before.amount < level.last / 2 && (others <= kOthersMax || brief)) continue;
    for (std::size_t piece = begin; piece <= end; ++piece) pieces_[piece].detour = 0;
  }
}

void CounterCourse::add_up() {
  for (std::size_t i = 1; i < pieces_.size(); ++i) {
    Piece& piece = pieces_[i];
    const Piece& before = pieces_[i - 1];
    double amount = amount_of_step(before.last, piece.first);
    // A large fall must not hide the rise that makes up for it, nor may either cancel the other.
    if (is_large(before.last, piece.first))
      amount = is_reset(before.last, piece.first) ? 0 : std::abs(amount);
    if (piece.returns_at > 0 || piece.left_at > 0 || piece.detour > 0) amount = 0;
    piece.counted = before.counted + before.rise + amount;
  }
}

CounterStep CounterCourse::step_into(std::size_t piece) const {
  const Piece &before = pieces_[piece - 1], &after = pieces_[piece];
  return {{before.times.last, after.times.first},
          before.last,
          after.first,
          amount_of_step(before.last, after.first)};
}

std::size_t CounterCourse::find(const CounterStep& step) const {
  const auto begins = [](const Piece& each) { return each.times.first; };
  for (auto at = std::ranges::lower_bound(pieces_, step.times.last, {}, begins);
       at != pieces_.end() && at->times.first == step.times.last; ++at) {
    if (at != pieces_.begin() && at->first == step.to && std::prev(at)->last == step.from)
      return static_cast<std::size_t>(at - pieces_.begin());
  }
  return 0;
}

CounterCourse::Side CounterCourse::between(std::size_t first, std::size_t last) const {
  const Piece &from = pieces_[first], &to = pieces_[last];
  return {to.counted + to.rise - from.counted,
          static_cast<double>(to.times.last - from.times.first), to.excursions - from.excursions};
}

CounterCourse::Side CounterCourse::week_before(std::size_t piece) const {
  const UtcMicros from = start_of_hour(pieces_[piece - 1].times.last - kWeekMicros);
  const auto first = std::ranges::partition_point(
      pieces_, [from](const Piece& each) { return each.times.first < from; });
  return between(static_cast<std::size_t>(first - pieces_.begin()), piece - 1);
}

CounterCourse::Side CounterCourse::week_from(std::size_t piece) const {
  const UtcMicros until = start_of_hour(pieces_[piece].times.first + kWeekMicros);
  const auto end = std::ranges::partition_point(
      pieces_, [until](const Piece& each) { return each.times.first < until; });
  return between(piece, static_cast<std::size_t>(end - pieces_.begin()) - 1);
}

// A daily counter may reach its usual level in one step. It has then counted as much before, or it
// does nothing but such excursions.
bool CounterCourse::is_dropout(std::size_t left_at) const {
  const Piece& level = pieces_[left_at - 1];
  const std::size_t returns_at = pieces_[left_at].returns_at;
  if (pieces_[returns_at].times.first - level.times.last <= kHourMicros) return true;
  const Side before = week_before(left_at), after = week_from(returns_at);
  return before.amount < level.last / 2 &&
         (before.amount > 0 || after.amount > 0 || before.excursions + after.excursions == 0);
}

std::optional<double> CounterCourse::amount_in_dropout(const CounterStep& step) const {
  const std::size_t piece = find(step);
  if (piece == 0) return std::nullopt;
  if (const std::size_t begin = pieces_[piece].detour; begin > 0) {
    const bool returns = piece + 1 == pieces_.size() || pieces_[piece + 1].detour != begin;
    return returns ? step.to - pieces_[begin - 1].last : 0;
  }
  if (const std::size_t left_at = pieces_[piece].left_at; left_at > 0 && is_dropout(left_at))
    return step.to - pieces_[left_at - 1].last;
  if (pieces_[piece].returns_at > 0 && is_dropout(piece)) return 0;
  return std::nullopt;
}

CounterCourse::Jump CounterCourse::judge(const CounterStep& step) const {
  const std::size_t piece = find(step);
  if (piece == 0) return Jump::consumption;
  const Side before = week_before(piece), after = week_from(piece);
  const auto pace_of = [](const Side& side) {
    return side.micros > 0 ? side.amount / side.micros : 0;
  };
  const double pace = std::max({0.0, pace_of(before), pace_of(after)});
  const auto pause = static_cast<double>(step.times.last - step.times.first);
  const auto exceeds = [&](double pauses, double days) {
    return std::abs(step.amount) > pace * std::max(pauses * pause, days * kDayMicros);
  };
  if (is_reset(step.from, step.to))
    return pace > 0 && exceeds(100, 0) ? Jump::exchange : Jump::consumption;
  // A counter that has stood still may have been stuck, and now catches up.
  const bool has_pace = before.amount > 0 && before.micros + after.micros >= 3 * kHourMicros;
  if (has_pace && exceeds(500, 30)) return Jump::exchange;
  return pace > 0 && exceeds(20, 7) ? Jump::doubtful : Jump::consumption;
}

std::optional<CounterStep> CounterCourse::largest_step(bool with_dropouts) const {
  std::optional<CounterStep> largest = largest_;
  for (std::size_t i = 1; i < pieces_.size(); ++i) {
    const CounterStep step = step_into(i);
    if (is_watched(step.times) && (!largest || std::abs(step.amount) > std::abs(largest->amount)) &&
        (with_dropouts || !amount_in_dropout(step)))
      largest = step;
  }
  return largest;
}

}  // namespace dunlin::query
