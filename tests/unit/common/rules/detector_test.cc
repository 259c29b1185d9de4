#include "common/rules/detector.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/rules/engine.h"

namespace dunlin::rules {
namespace {

class DetectorRule : public testing::Test {
 protected:
  void start(const char* condition) {
    engine_ = Engine(Condition::parse(condition).value(), 0, {});
  }
  // Returns the state of the series after a reading, which comes a second after the last one.
  std::string send(const SqlValue& value, const std::string& field = "smoke") {
    now_ += Duration(std::chrono::seconds(1)).count();
    engine_.observe({"hall", {}, {{field, value}}, now_, now_, {}, amounts_}, now_);
    engine_.evaluate(now_, {});
    return state_name(engine_.series().rbegin()->second.alert.state);
  }
  void restart() {
    Bytes saved;
    CborWriter writer(saved);
    engine_.save(writer);
    engine_ = Engine(engine_.condition(), 0, {});
    CborReader reader(saved);
    ASSERT_TRUE(engine_.restore(reader).ok());
  }

  Engine engine_{Condition::parse("*.smoke == true").value(), 0, {}};
  UtcMicros now_ = 0;
  std::vector<std::string> amounts_;
};

TEST_F(DetectorRule, FiresAndEndsInEachSpellingOfTheStates) {
  const std::vector<std::pair<SqlValue, SqlValue>> spellings = {{1.0, 0.0},
                                                                {std::int64_t{1}, std::int64_t{0}},
                                                                {"1", "0"},
                                                                {"ON", "OFF"},
                                                                {"True", "false"},
                                                                {"detected", "clear"},
                                                                {"Detected", "Not detected"},
                                                                {"wet", "dry"},
                                                                {"alarm", "normal"}};
  for (const auto& [alarm, quiet] : spellings) {
    EXPECT_EQ(send(alarm), "firing");
    EXPECT_EQ(send(quiet), "ok");
  }
}

TEST_F(DetectorRule, TakesEachSpellingOfItsOwnField) {
  start("*.water_leak == true");
  for (const char* const other : {"smoke", "water", "water_leaks", "water_leak_count", "", "_"})
    EXPECT_EQ(send(1.0, other), "waiting") << other;
  for (const char* const name : {"waterLeak", "water-leak", "Water Leak", "WATER_LEAK"}) {
    EXPECT_EQ(send(1.0, name), "firing") << name;
    EXPECT_EQ(send(0.0, name), "ok") << name;
  }
}

TEST_F(DetectorRule, AnUnknownStateNeitherEndsAnAlarmNorBlindsTheRule) {
  for (const SqlValue& unknown : std::vector<SqlValue>{"unavailable", "", 255.0, -1.0, 2.0}) {
    EXPECT_EQ(send(1.0), "firing");
    EXPECT_EQ(send(unknown), "firing");
    EXPECT_NE(engine_.problem(), "");
    EXPECT_EQ(send(0.0), "ok");
  }
}

TEST_F(DetectorRule, AThirdValueWithdrawsTheAlarmForAWeek) {
  EXPECT_EQ(send(1.0), "firing");
  EXPECT_EQ(send(37.5), "withdrawn");
  EXPECT_EQ(send(0.0), "withdrawn");
  restart();
  EXPECT_EQ(send(1.0), "withdrawn");
  EXPECT_EQ(engine_.problem(), "");
  now_ += kMeasuresFor.count();
  EXPECT_EQ(send(0.0), "withdrawn");
  EXPECT_EQ(send(1.0), "firing");
  EXPECT_EQ(send(0.0), "ok");
}

TEST_F(DetectorRule, ANumberWithAUnitIsNoAlarm) {
  amounts_ = {"smoke"};
  EXPECT_EQ(send(1.0), "withdrawn");
}

TEST_F(DetectorRule, AComparisonWithOneTakesNamesAndValuesAsTheyAre) {
  start("*.smoke == 1");
  EXPECT_EQ(send(1.0, "Smoke"), "waiting");
  EXPECT_EQ(send(2.0), "ok");
  EXPECT_EQ(send(1.0), "firing");
}

}  // namespace
}  // namespace dunlin::rules
