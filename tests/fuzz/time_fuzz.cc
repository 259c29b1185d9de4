// Fuzzes timestamp parsing; results must lie in the range that a log supports. The first input line
// is the format and the second is the time zone.
#include "common/formats/time_format.h"

#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  constexpr std::int64_t kYear10000 = 253'402'300'800'000'000;
  constexpr std::int64_t kDay = 86'400;
  std::string_view text = as_text(input);
  const auto line = [&] {
    const std::size_t end = std::min(text.find('\n'), text.size());
    const std::string_view out = text.substr(0, end);
    text.remove_prefix(std::min(end + 1, text.size()));
    return out;
  };
  const std::string_view pattern = line();
  auto zone = TimeZone::from(line());
  const auto format = formats::TimeFormat::from(pattern, zone.ok() ? *std::move(zone) : TimeZone());
  if (!format.ok()) return;
  const auto time = format->parse(text);
  // A time zone's offset is less than a week.
  const std::int64_t limit = kYear10000 + 8 * kDay * 1'000'000;
  DUNLIN_CHECK(!time.ok() || (*time < limit && *time > -limit));
}
