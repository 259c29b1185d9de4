#include "common/rules/condition.h"

#include <gmock/gmock.h>

#include <cmath>

namespace dunlin::rules {
namespace {

Condition condition_of(const char* text) {
  return Condition::parse(text).value();
}

std::optional<bool> is_met(const Condition& condition, const SqlValue& value) {
  FieldValues values;
  if (!condition.put(values, 0, {0, value})) return std::nullopt;
  return condition.verdict(values, {}) == Verdict::met;
}

TEST(Condition, ComparesNumbersTruthAndTexts) {
  const std::tuple<const char*, SqlValue, std::optional<bool>> instances[] = {
      {"a.b > -15", -14.5, true},
      {"a.b>-15", -15.0, false},
      {"a.b >= 1e3", 1000.0, true},
      {"a.b < 0.1", 0.0, true},
      {"a.b <= 2", 3.0, false},
      {"a.b != 2", 3.0, true},
      {"a.b = 2", 3.0, false},
      {"a.b == true", 1.0, true},
      {"a.b == false", 1.0, false},
      {"a.b == open for 1m", "open", true},
      {"a.b != 'x > for 1m'", "x", true},
      {"a.b == \"\"", "", true},
      {"a.b > 1", "2", true},
      {"a.b > 1", "two", std::nullopt},
      {"a.b != 1", std::nan(""), std::nullopt}};
  for (const auto& [text, value, met] : instances)
    EXPECT_EQ(is_met(condition_of(text), value), met) << text;
}

TEST(Condition, AllowsDotsAndSlashesInNames) {
  const Condition hot = condition_of("site/a.b.nvme.Composite > 70 for 10m");
  EXPECT_EQ(hot.hold, std::chrono::minutes(10));
  EXPECT_TRUE(hot.subject_of("site/a.b", "nvme.Composite"));
  EXPECT_FALSE(hot.subject_of("site/a.b", "nvme"));
  EXPECT_FALSE(hot.concerns("site/a.b.nvme.Composite"));
  EXPECT_TRUE(condition_of("a.b missing for 1s").subject_of("a.b", "any"));
  EXPECT_TRUE(condition_of("a.b missing for 1s").subject_of("a", "b"));
  EXPECT_FALSE(condition_of("air2 missing for 1s").concerns("air"));
}

TEST(Condition, SelectsSeriesByTag) {
  const Condition warm = condition_of("a.t{unit=1, shop != 'x}, y>'}>-15 for 10m");
  EXPECT_TRUE(warm.subject_of("a", "t"));
  EXPECT_EQ(is_met(warm, 0.0), true);
  EXPECT_TRUE(warm.selects({{"unit", "1"}}));
  EXPECT_FALSE(warm.selects({{"shop", "x}, y>"}, {"unit", "1"}}));
  EXPECT_FALSE(warm.selects({}));
  EXPECT_TRUE(condition_of("a.t{unit=1, unit=2} > 1").selects({{"unit", "2"}}));
  EXPECT_FALSE(condition_of("a.t{unit=1, unit=2} > 1").selects({{"unit", "3"}}));
  EXPECT_TRUE(condition_of("a{unit=''} missing for 1s").selects({{"shop", "x"}}));
  EXPECT_TRUE(condition_of("a{b}.c > 1").subject_of("a{b}", "c"));
  EXPECT_THAT(warm.misuse_of("a", "t", true), testing::HasSubstr("t is a tag"));
  EXPECT_THAT(warm.misuse_of("a", "unit", false), testing::HasSubstr("unit is a field"));
  EXPECT_EQ(warm.misuse_of("a", "unit", true) + warm.misuse_of("a", "t", false), "");
  for (const char* text : {"a{u=1}.t > 1", "a.t{u=1 > 1", "a.t{u>1} > 1", "a.t{=1} > 1",
                           "a.t{u=} > 1", "a.t{u=~x} > 1", "a.t{u=x|y} > 1",
                           "a.t > 1 for 1s where u=1", "a.t missing for 1s where u=1"}) {
    const Result<Condition> parsed = Condition::parse(text);
    EXPECT_THAT(parsed.ok() ? "" : parsed.error().context, testing::HasSubstr("by tag like"))
        << text;
  }
}

TEST(Condition, ExplainsErrors) {
  const std::pair<const char*, const char*> instances[] = {
      {"", "write a condition like"},
      {"freezer > 1", "a stream and a field"},
      {"a.b => 1", "compare with"},
      {"a.b > for 1m", "a value must follow"},
      {"a.b > 5C", "leave out the unit"},
      {"a.b > open", "== or != only"},
      {"a.b == 'open", "closing quote"},
      {"a.b > 1 xor c.d > 2", "may only go on with"},
      {"a.b > 1 for 10", "like 30s"},
      {"a missing", "say how long"},
      {"a.b > 1\n", "one line"},
      {"a.b > 1e999", "not a number"},
      {"a.b > 1 and c > 2", "a stream and a field"},
      {"(a.b > 1", "closing parenthesis"},
      {"a.b > 1 and *.c > 2", "or in none"},
      {"a.b and a.c > 2", "whole comparison"},
      {"a.b > 1 or a missing for 1h", "stands alone"},
      {"a.b > 1 for 1m and a.c > 2", "last comparison"},
      {"a.b > 5 until < 7", "end the alert"},
      {"a.b > 5 until > 3", "end the alert"},
      {"a.b > 5 until < 3 for 1m", "comes last"},
      {"a.b > 1 or a.c > 1 until < 0", "name the field"},
      {"a.b > limit(rooms)", "from a table like"},
      {"a.b > rooms.high", "from a table like"}};
  for (const auto& [text, advice] : instances) {
    const Result<Condition> parsed = Condition::parse(text);
    EXPECT_THAT(parsed.ok() ? "" : parsed.error().context, testing::HasSubstr(advice)) << text;
  }
}

TEST(Condition, TakesNamesInQuotesAndAnyStream) {
  EXPECT_TRUE(condition_of("\"°C\".value > 25").subject_of("°C", "value"));
  EXPECT_TRUE(condition_of("'heat and power'.\"a>b\" > 25").subject_of("heat and power", "a>b"));
  EXPECT_FALSE(condition_of("'*'.b > 1").concerns("a"));
  const Condition low = condition_of("*.battery{_stream!=ups} < 20");
  EXPECT_TRUE(low.subject_of("door", "battery"));
  EXPECT_FALSE(low.subject_of("door", "open"));
  EXPECT_FALSE(low.concerns("@reports"));
  EXPECT_TRUE(low.selects(low.series_tags("door", {})));
  EXPECT_FALSE(low.selects(low.series_tags("ups", {{"_stream", "door"}})));
}

TEST(Condition, ASelectorBelongsToItsComparison) {
  const Condition warm = condition_of("a.t{room=sauna} > 90 or a.t{room!=sauna} > 30");
  EXPECT_EQ(warm.verdict({TimedValue{0, 50.0}}, {{"room", "sauna"}}), Verdict::clear);
  EXPECT_EQ(warm.verdict({TimedValue{0, 50.0}}, {{"room", "hall"}}), Verdict::met);
  EXPECT_FALSE(condition_of("a.t{room=sauna} > 90 and a.h > 5").selects({{"room", "hall"}}));
}

TEST(Condition, TakesLimitsWithAnOffset) {
  const Condition warm = condition_of("a.t > limit(rooms.high) until < limit(rooms.high) - 2");
  const SqlValue high = 25.0, text = "25";
  const auto verdict = [&](double value, const SqlValue* limit) {
    return warm.verdict({TimedValue{0, value}}, {},
                        [&](const auto&, const auto&) { return limit; });
  };
  EXPECT_EQ(verdict(26, &high), Verdict::met);
  EXPECT_EQ(verdict(23, &high), Verdict::between);
  EXPECT_EQ(verdict(22, &high), Verdict::clear);
  EXPECT_EQ(verdict(26, nullptr), Verdict::no_limit);
  EXPECT_EQ(verdict(26, &text), Verdict::no_limit);
}

TEST(Condition, ShortensAValueBetweenCharacters) {
  const std::string start = "\u00e4" + std::string(77, 'x');
  EXPECT_EQ(value_text(start + "\u00e4"), start);
}

}  // namespace
}  // namespace dunlin::rules
