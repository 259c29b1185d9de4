#include "common/base/time/time_text.h"

#include <cstdio>

#include "common/base/time/wall_clock.h"

namespace dunlin {

std::string local_text(UtcMicros time, const TimeZone& zone) {
  const std::int64_t offset = zone.offset_at(time / 1'000'000 - (time % 1'000'000 < 0 ? 1 : 0));
  std::int64_t local = 0;
  if (__builtin_add_overflow(time, offset * 1'000'000, &local)) local = time;
  std::string text = utc_text(local);
  if (offset == 0) return text;
  char suffix[32];
  const std::int64_t minutes = std::abs(offset) / 60;
  std::snprintf(suffix, sizeof suffix, "%c%02d:%02d", offset < 0 ? '-' : '+',
                static_cast<int>(minutes / 60), static_cast<int>(minutes % 60));
  return text.replace(text.size() - 1, 1, suffix);
}

}  // namespace dunlin
