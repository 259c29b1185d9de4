#include "gateway/retention/room.h"

#include <cmath>

#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::gateway::retention {

namespace {

constexpr Duration kOneDay = std::chrono::hours(24);
constexpr double kWarningDays = 14;

std::string days_text(double days) {
  return days < 1 ? "within a day" : "in about " + count_of(std::llround(days), "day");
}

}  // namespace

void Room::Taken::add(const storage::Gap& gap) {
  if (gap.reason != storage::Gap::Reason::size) return;
  at = std::max(at, gap.at);
  // Readings with a time in the future, or with none, say little about the others.
  const UtcMicros from = std::max<UtcMicros>(std::min(gap.times.last, gap.at), 0) + 1;
  raw_from = std::max(raw_from.value_or(from), from);
  if (!gap.rolled_up) rollups_from = std::max(rollups_from.value_or(from), from);
}

void Room::measure(Instant now, std::uint64_t used) {
  if (!sizes_.empty() && now < sizes_.back().first + std::chrono::minutes(10)) return;
  sizes_.emplace_back(now, used);
  while (sizes_.front().first + 14 * kOneDay < now) sizes_.pop_front();
}

void Room::note(Instant now, const Taken& taken) {
  // After a start, nobody knows how long the deletions have gone on, or whether the bound is new.
  if ((taken.raw_from && !taken_.raw_from) || (taken.rollups_from && !taken_.rollups_from))
    began_ = now;
  taken_ = taken;
}

// Takes the median of three periods, so that a single import or purge does not count.
std::optional<double> Room::bytes_per_day() const {
  if (sizes_.size() < 4 || sizes_.back().first < sizes_.front().first + std::chrono::hours(2))
    return std::nullopt;
  std::array<double, 3> rates{};
  for (std::size_t i = 0; i < rates.size(); ++i) {
    const auto& [from, before] = sizes_[(sizes_.size() - 1) * i / 3];
    const auto& [to, after] = sizes_[(sizes_.size() - 1) * (i + 1) / 3];
    rates[i] = (static_cast<double>(after) - static_cast<double>(before)) /
               (std::chrono::duration<double>(to - from) / kOneDay);
  }
  std::ranges::sort(rates);
  return std::max(rates[1], 0.0);
}

std::optional<double> Room::days_left(const Use& use) const {
  const double rate = bytes_per_day().value_or(0);
  const auto left = static_cast<double>(
      use.bound_comes_first() ? use.bound - std::min(use.bound, use.used) : use.free);
  if (left >= rate * 36'500) return std::nullopt;
  return left / rate;
}

std::vector<Problem> Room::problems(Instant now, UtcMicros utc, const Use& use) const {
  std::vector<Problem> all;
  const std::optional<double> days = days_left(use);
  const bool soon = days && *days < kWarningDays;
  // A deletion frees a few percent. With more room than that, somebody has ended the deletions.
  const bool at_bound = use.bound > 0 && use.used >= use.bound / 10 * 9;
  const bool deletes = at_bound && taken_.raw_from && taken_.at > utc - (30 * kOneDay).count();
  if (deletes) {
    const bool rollups_next = !taken_.rollups_from && taken_.rollup_bytes > use.bound / 2;
    all.push_back(notice_unless(
        rollups_next || (began_ && now < *began_ + kOneDay && taken_.at > utc - kOneDay.count()),
        make_problem(
            "max_bytes_near",
            "max_bytes has deleted the oldest readings. It has spared all raw readings back to " +
                utc_second_text(*taken_.raw_from) + ", and hourly rollups to " +
                (taken_.rollups_from ? utc_second_text(*taken_.rollups_from) : "the beginning") +
                ". Earlier ones may remain in part" +
                (rollups_next ? ". The oldest rollups will go next." : "."))));
  }
  if (!use.bound_comes_first()) {
    if (soon && use.free > 0)
      all.push_back(make_problem("disk_low", "The disk will be full " + days_text(*days) +
                                                 ". The gateway then refuses new readings."));
    return all;
  }
  const std::uint64_t percent = use.used * 100 / use.bound;
  if (!deletes && (soon || percent >= (bytes_per_day() ? 95U : 80U)))
    all.push_back(make_problem("max_bytes_near",
                               "The database takes " + std::to_string(percent) +
                                   " % of its room in max_bytes" +
                                   (days ? ", and will fill it " + days_text(*days) : "") +
                                   ". At the limit, the gateway deletes the oldest raw readings."));
  return all;
}

}  // namespace dunlin::gateway::retention
