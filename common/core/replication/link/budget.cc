#include "common/core/replication/link/budget.h"

#include <algorithm>
#include <utility>

namespace dunlin::replication {

namespace {

constexpr std::uint64_t kMonthHours = 31 * 24;
constexpr std::uint64_t kDaySeconds = 86'400;
// Shares of the budget, in percent. The backlog must leave kLivePercent for the rest of the month.
constexpr std::uint64_t kReservePercent = 10, kPlannedPercent = 85, kLivePercent = 35;
// Covers the answers that are on their way, and the end of the connection.
constexpr std::uint64_t kMarginBytes = 4000;
// The forecast ignores the first minutes with their handshake, and then needs some data.
constexpr Duration kSettling = std::chrono::minutes(2), kForecastMin = std::chrono::minutes(10);

std::uint64_t less(std::uint64_t a, std::uint64_t b) {
  return a - std::min(a, b);
}

std::uint64_t minutes_of(Duration length) {
  return static_cast<std::uint64_t>(length / std::chrono::minutes(1));
}

std::uint64_t seconds_of(UtcMicros utc) {
  return static_cast<std::uint64_t>(std::max<UtcMicros>(utc, 0)) / 1'000'000;
}

// Returns the first midnight after `time` that begins the given day of a month. Times are seconds
// since 1970.
std::uint64_t next_billing_day(std::uint64_t time, int billing_day) {
  namespace chrono = std::chrono;
  const chrono::sys_days today{chrono::days(time / kDaySeconds)};
  const chrono::year_month_day date(today);
  chrono::year_month_day next(date.year(), date.month(),
                              chrono::day(static_cast<unsigned>(billing_day)));
  if (next <= date) next += chrono::months(1);
  return static_cast<std::uint64_t>(chrono::sys_days(next).time_since_epoch().count()) *
         kDaySeconds;
}

}  // namespace

void Budget::start(const Moment& now, LinkMemory stored) {
  memory_ = std::move(stored);
  now_ = started_ = timed_at_ = older_.at = newer_.at = now.mono;
  saved_ = memory_.used_bytes;
  if (!exists()) memory_.withholds = false;
  // The last run may have ended before it stored its last bytes.
  if (exists() && saved_ > 0) change().used_bytes += unsaved_max();
  const std::uint64_t time = seconds_of(now.utc);
  if (now.plausible() && memory_.free_from <= time && time < memory_.free_until)
    free_until_ = now.mono + std::chrono::seconds(memory_.free_until - time);
}

void Budget::advance(Instant now, std::optional<UtcMicros> utc) {
  now_ = now;
  utc_ = utc;
  const Mark present{now, static_cast<std::uint64_t>(std::max<std::int64_t>(recurring_, 0))};
  if (now < started_ + kSettling) older_ = newer_ = present;
  if (now >= newer_.at + std::chrono::days(1)) older_ = std::exchange(newer_, present);
  // Without a clock, the time is at least the last known one and the running time since.
  if (utc) {
    memory_.time = seconds_of(*utc);
    timed_at_ = now;
  } else if (memory_.time > 0 && now >= timed_at_ + std::chrono::hours(1)) {
    memory_.time += 60 * minutes_of(now - std::exchange(timed_at_, now));
    write_due_ = write_due_ || exists();
  }
  const std::uint64_t time = memory_.time;
  if (time == 0) return;
  const bool went_back = time + 32 * kDaySeconds < memory_.month_end;
  if (time >= memory_.month_end || went_back) {
    // The month of a clock that was ahead was never real, so its bytes belong to the one before.
    if (went_back) {
      memory_.used_bytes += std::exchange(memory_.previous_bytes, 0);
    } else if (memory_.month_end != 0) {
      memory_.previous_bytes = std::exchange(memory_.used_bytes, 0);
      memory_.extra_bytes = saved_ = 0;
    }
    memory_.month_end = next_billing_day(time, options_.billing_day);
    write_due_ = write_due_ || exists();
  }
  month_left_ = std::chrono::seconds(memory_.month_end - time);
}

void Budget::count(std::uint64_t total_bytes, std::uint64_t unsent_bytes) {
  const std::uint64_t more = less(total_bytes, total_);
  total_ += more;
  queued_ = unsent_bytes;
  if (free()) return;
  memory_.used_bytes += more;
  recurring_ += static_cast<std::int64_t>(more);
  if (limited() && memory_.used_bytes >= saved_ + unsaved_max()) write_due_ = true;
}

void Budget::spend(Use use, std::uint64_t bytes) {
  queued_ += bytes;
  segments_ += bytes;
  if (use == Use::backlog && !free()) recurring_ -= static_cast<std::int64_t>(bytes);
}

void Budget::set_free(Duration length) {
  free_until_ = now_ + length;
  change().free_from = seconds_of(utc_.value_or(0));
  memory_.free_until = utc_ ? seconds_of(*utc_ + length.count()) : 0;
}

std::uint64_t Budget::reserve() const {
  return std::max(options_.budget_bytes / 100 * kReservePercent, 6 * kConnectBytes);
}

std::uint64_t Budget::left(Use use) const {
  const std::uint64_t all = less(limit(), memory_.used_bytes + queued_ + kMarginBytes);
  if (use == Use::urgent) return all;
  const std::uint64_t live = options_.budget_bytes / 100 * kLivePercent / kMonthHours;
  return less(all, reserve() + (use == Use::backlog ? live * (minutes_of(month_left_) / 60) : 0));
}

std::uint64_t Budget::nominal_rate() const {
  return options_.budget_bytes / 100 * kPlannedPercent / kMonthHours;
}

// The last day counts as a whole day to its end, so the rate fades and never empties the budget.
std::uint64_t Budget::rate() const {
  const std::uint64_t hours = std::max<std::uint64_t>(minutes_of(month_left_) / 60, 24);
  return std::min(nominal_rate(), left(Use::routine) / hours);
}

bool Budget::runs_low() const {
  if (!limited() || month_left_ < std::chrono::days(1)) return false;
  return rate() < nominal_rate() / 2 ||
         (now_ >= older_.at + std::chrono::days(1) && forecast() >= limit());
}

std::uint64_t Budget::forecast() const {
  if (now_ < older_.at + kForecastMin) return 0;
  const std::uint64_t bytes =
      less(static_cast<std::uint64_t>(std::max<std::int64_t>(recurring_, 0)), older_.bytes);
  const std::uint64_t sum =
      memory_.used_bytes + bytes * minutes_of(month_left_) / minutes_of(now_ - older_.at);
  return exists() ? std::min(sum, std::max(limit(), memory_.used_bytes)) : sum;
}

LinkReport Budget::report() const {
  return {.used_bytes = memory_.used_bytes,
          .forecast_bytes = forecast(),
          .budget_bytes = exists() ? limit() : 0,
          .spare_bytes = exists() ? left(Use::backlog) : 0,
          .free = free()};
}

std::uint64_t Budget::unsaved_max() const {
  if (!exists()) return 64'000;
  return std::max<std::uint64_t>(4000, options_.budget_bytes / 2000);
}

std::optional<Bytes> Budget::take_memory() {
  if (!std::exchange(write_due_, false) && memory_.used_bytes < saved_ + unsaved_max())
    return std::nullopt;
  saved_ = memory_.used_bytes;
  return encode_link_memory(memory_);
}

}  // namespace dunlin::replication
