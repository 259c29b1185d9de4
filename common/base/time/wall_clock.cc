// On 32-bit Debian 12, std::chrono::system_clock and gmtime overflow in 2038. This file uses a
// 64-bit time_t internally. No interface exposes that type, so the ABI stays the same.
#define _FILE_OFFSET_BITS 64  // _TIME_BITS=64 requires 64-bit file offsets
#define _TIME_BITS 64
#include "common/base/time/wall_clock.h"

#include <time.h>

#include <atomic>
#include <cstdio>

namespace dunlin {

namespace {
std::atomic<Instant (*)()> replacement = nullptr;
std::atomic<UtcMicros (*)()> utc_replacement = nullptr;
std::atomic<bool> utc_behind = false;

std::int64_t microseconds_of(clockid_t clock) {
  timespec now{};
  ::clock_gettime(clock, &now);
  return std::int64_t{now.tv_sec} * 1'000'000 + now.tv_nsec / 1000;
}
}  // namespace

static_assert(sizeof(timespec::tv_sec) == 8);

UtcMicros utc_now() {
  const auto clock = utc_replacement.load();
  return clock != nullptr ? clock() : system_utc();
}

void replace_utc_clock(UtcMicros (*clock)()) {
  utc_replacement = clock;
}

bool utc_probably_behind() {
  return utc_behind;
}

void set_utc_probably_behind(bool behind) {
  utc_behind = behind;
}

UtcMicros system_utc() {
  return microseconds_of(CLOCK_REALTIME);
}

Duration system_uptime() {
  return Duration(microseconds_of(CLOCK_BOOTTIME));
}

void replace_steady_clock(Instant (*clock)()) {
  replacement = clock;
}

Instant steady_now() {
  if (const auto clock = replacement.load()) return clock();
  const auto since = std::chrono::steady_clock::now().time_since_epoch();
  return Instant(std::chrono::duration_cast<Duration>(since));
}

std::string utc_text(UtcMicros time) {
  const std::chrono::sys_time<std::chrono::milliseconds> moment(
      std::chrono::floor<std::chrono::milliseconds>(std::chrono::microseconds(time)));
  const auto midnight = std::chrono::floor<std::chrono::days>(moment);
  const std::chrono::year_month_day day(midnight);
  const std::chrono::hh_mm_ss clock(moment - midnight);
  char text[80];
  std::snprintf(text, sizeof text, "%04d-%02u-%02uT%02d:%02d:%02d.%03dZ", int(day.year()),
                unsigned(day.month()), unsigned(day.day()), int(clock.hours().count()),
                int(clock.minutes().count()), int(clock.seconds().count()),
                int(clock.subseconds().count()));
  return text;
}

std::string utc_second_text(UtcMicros time) {
  const std::string text = utc_text(time);
  return text.substr(0, text.find('.')) + "Z";
}

}  // namespace dunlin
