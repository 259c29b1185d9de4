#include "common/expression/hours.h"

#include <gmock/gmock.h>

#include <random>

#include "common/rules/engine.h"

namespace dunlin::rules {
namespace {

constexpr UtcMicros kMinute = 60'000'000;
// Monday, 22 March 2027, 00:00 UTC. Berlin's clocks change on the next Sunday.
constexpr UtcMicros kMonday = 1'805'673'600'000'000;
constexpr char kBerlin[] = " in CET-1CEST,M3.5.0,M10.5.0/3";

// Reads the local clock, as a person would.
bool by_the_clock(const expression::Hours& hours, UtcMicros time) {
  const std::int64_t local =
      (time - kMonday) / kMinute + hours.zone.offset_at(time / 1'000'000) / 60;
  const std::int64_t minute = local % 1440, day = local / 1440 + 7;
  const bool began_today = minute >= hours.from;
  const bool inside =
      hours.to > hours.from ? began_today && minute < hours.to : began_today || minute < hours.to;
  return inside && (hours.days >> (began_today ? day : day - 1) % 7 & 1U) != 0;
}

TEST(Hours, AreReadInAnyPlaceOfACondition) {
  for (const char* const text :
       {"a.b > 1 between 22:00 and 6:30 on Fri-Mon, wednesday for 5m",
        "a.b > 1 for 5m between 22:00 and 06:30 on Wed,Fri-Mon until < 0",
        "a.b > 1 for 5m until < 0 between 22:00 and 06:30 on wed,fri-mon",
        "a missing for 5m between 22:00 and 06:30 on Wed,Fri-Mon in UTC"}) {
    const Result<Condition> condition = Condition::parse(text);
    ASSERT_TRUE(condition.ok() && condition->hours) << text;
    const expression::Hours& hours = *condition->hours;
    EXPECT_EQ(std::tuple(hours.from, hours.to, hours.days), std::tuple(1320, 390, 0b1110101U));
    EXPECT_EQ(condition->hold, std::chrono::minutes(5));
  }
  for (const std::string ending :
       {"between 22:00", "between 25:00 and 06:00", "between 1:60 and 2:00", "on Mo", "on Mon,",
        "on Mon in local", "on Mon in Nowhere", "in UTC", "on Mon on Tue", "for 1d on Mon,Wed"})
    EXPECT_FALSE(Condition::parse("a.b > 1 " + ending).ok()) << ending;
}

// The host wakes only for readings and for next_due(), as an agent does.
TEST(Hours, ARuleFiresExactlyWhenTheClockAndTheLastValueSaySo) {
  for (unsigned seed = 0; seed < 60; ++seed) {
    std::mt19937 random(seed);
    const std::string hours[] = {"between 22:00 and 06:00", "between 09:15 and 17:00 on Mon-Fri",
                                 "on Sat,Sun", "between 18:00 and 18:00 on Tue",
                                 "between 23:00 and 04:00 on Sat"};
    const bool missing = seed % 3 == 2;
    const UtcMicros hold = seed % 3 == 0 ? 0 : 30 * kMinute;
    const std::string text = (missing ? "a missing" : "a.b > 0") +
                             std::string(hold == 0 ? " " : " for 30m ") + hours[seed % 5] + kBerlin;
    const Condition condition = Condition::parse(text).value();
    Engine engine(condition, kMonday, {});
    bool high = false, fires = false;
    UtcMicros met_for = -kMinute, fired = 0;
    for (UtcMicros now = kMonday; now < kMonday + 15 * kUtcDay; now += kMinute) {
      const bool reads = now == kMonday || random() % 400 == 0;
      if (reads) {
        high = random() % 2 == 0;
        engine.observe({"a", {}, {{"b", high ? 1.0 : 0.0}}, now, now}, now);
      }
      if (reads || now >= engine.next_due()) {
        engine.evaluate(now, {});
        engine.advance(now);
      }
      if (missing && reads) met_for = -kMinute;
      met_for =
          by_the_clock(*condition.hours, now) && (missing || high) ? met_for + kMinute : -kMinute;
      fires = met_for >= hold || (missing && fires && !reads);
      fired += fires ? 1 : 0;
      ASSERT_EQ(engine.series().at("").firing(), fires)
          << text << ", seed " << seed << ", minute " << (now - kMonday) / kMinute;
    }
    EXPECT_TRUE(fired > 0 || seed % 5 == 4) << text;
  }
}

}  // namespace
}  // namespace dunlin::rules
