#include "common/rules/engine.h"

#include <gmock/gmock.h>

namespace dunlin::rules {
namespace {

class RuleEngine : public testing::Test {
 protected:
  static constexpr std::size_t kBytes = 100'000;
  static constexpr std::int64_t kDay = 86'400, kSecond = 1'000'000;

  void start(const char* condition) {
    engine_.emplace(Condition::parse(condition).value(), 0, Engine::Options{kBytes});
  }
  // Returns whether the engine has room for the reading.
  bool observe(std::int64_t second, const std::string& plate, bool met = false) {
    const Tags tags{{"lane", "1"}, {"plate", plate}};
    write(second, second, "speed", met ? 200 : 0, tags);
    return engine_->series().contains(series_key(tags));
  }
  // Passes a value with the time `dated` at the time `second`.
  void write(std::int64_t second, std::int64_t dated, const char* field, double value,
             const Tags& tags = {{"lane", "1"}, {"plate", "x"}}) {
    const UtcMicros now = second * kSecond;
    engine_->observe({"road", tags, {{field, value}}, dated * kSecond, now}, now);
    engine_->evaluate(now, {});
  }
  bool fires(std::int64_t second) { return !firing(second).empty(); }
  Bytes saved() const {
    Bytes bytes;
    CborWriter writer(bytes);
    engine_->save(writer);
    return bytes;
  }
  Result<void> restore(ByteView bytes) {
    engine_ = Engine(engine_->condition(), 0, {kBytes});
    CborReader reader(bytes);
    return engine_->restore(reader);
  }
  // Returns the plates for which the rule fires.
  std::vector<std::string> firing(std::int64_t second) {
    engine_->evaluate(second * kSecond, {});
    engine_->sweep(second * kSecond);
    engine_->advance(second * kSecond);
    std::vector<std::string> plates;
    for (auto& [key, series] : engine_->series()) {
      series.unreported = false;
      if (series.firing() && !key.empty()) plates.push_back(tags_of_series(key).at(1).second);
    }
    EXPECT_LE(engine_->bytes(), kBytes);
    return plates;
  }

  std::optional<Engine> engine_;
};

TEST_F(RuleEngine, ASilenceFiresForFewPassingCarsAndForEachEstablishedSensor) {
  start("road missing for 10s");
  for (std::int64_t second = 0; second < 100; ++second) {
    if (second < 50) {
      ASSERT_TRUE(observe(second, "sensor"));
    }
    for (int car = 0; car < 100 && second > 10; ++car)
      observe(second, std::to_string(second * 100 + car));
    firing(second);
  }
  EXPECT_THAT(firing(200), testing::AllOf(testing::Contains("sensor"), testing::SizeIs(21)));
  EXPECT_THAT(engine_->problem(),
              testing::AllOf(testing::HasSubstr("road"), testing::HasSubstr("the tag plate")));
  EXPECT_THAT(firing(2 * kDay), testing::ElementsAre("sensor"));
  EXPECT_EQ(engine_->problem(), "");
  EXPECT_THAT(firing(8 * kDay), testing::IsEmpty());
  firing(8 * kDay + 1);
  EXPECT_EQ(engine_->bytes(), 0U);
}

TEST_F(RuleEngine, SeriesThatDoNotMeetAComparisonLeaveRoom) {
  start("road.speed > 100");
  for (int car = 0; car < 5000; ++car) observe(1, std::to_string(car));
  EXPECT_TRUE(observe(2, "fast", true));
  EXPECT_THAT(firing(3), testing::ElementsAre("fast"));
  EXPECT_EQ(engine_->problem(), "");
  EXPECT_THAT(firing(30 * kDay), testing::ElementsAre("fast")) << "the last reading still counts";
}

TEST_F(RuleEngine, AnEstablishedSensorGoesOnWhileFiringCarsFillTheMemory) {
  start("road.speed > 100");
  for (const std::int64_t second : {1, 5}) observe(second, "sensor");
  for (std::int64_t second = 6; second < 20; ++second) {
    for (int car = 0; car < 100; ++car) observe(second, std::to_string(second * 100 + car), true);
    firing(second);
  }
  EXPECT_NE(engine_->problem(), "");
  EXPECT_TRUE(observe(20, "sensor", true));
  EXPECT_FALSE(observe(2 * kDay, "a new car", true));
  EXPECT_THAT(firing(2 * kDay), testing::ElementsAre("sensor"));
}

TEST_F(RuleEngine, FiresOnlyAfterAnUnbrokenDuration) {
  start("road.speed > 100 for 10s");
  write(100, 100, "speed", 200);
  write(106, 106, "speed", 200);
  write(107, 105, "speed", 0);
  write(107, 90, "speed", 0);
  EXPECT_FALSE(fires(115)) << "the late reading of second 105 breaks the duration";
  EXPECT_TRUE(fires(116));
  write(121, 121, "speed", 0);
  EXPECT_FALSE(fires(121));
}

TEST_F(RuleEngine, HistoryCountsForADurationOnceAPresentReadingConfirmsIt) {
  for (const bool unbroken : {true, false}) {
    start("road.speed > 100 for 1h");
    write(kDay, kDay - 9000, "speed", 200);
    write(kDay, kDay - 7200, "speed", unbroken ? 200 : 0);
    EXPECT_FALSE(fires(kDay));
    ASSERT_TRUE(restore(saved()).ok());
    write(kDay, kDay, "speed", 200);
    EXPECT_EQ(fires(kDay), unbroken);
  }
}

TEST_F(RuleEngine, OneLateReadingWaitsAMinuteForTheNext) {
  start("road.speed > 100 for 10m");
  write(kDay, kDay - 3000, "speed", 200);
  EXPECT_FALSE(fires(kDay + 59));
  EXPECT_TRUE(fires(kDay + 60));
}

TEST_F(RuleEngine, AValueForTomorrowCountsTomorrow) {
  start("road.speed > 100");
  write(1, kDay, "speed", 200);
  EXPECT_FALSE(fires(1));
  EXPECT_THAT(engine_->problem(), testing::HasSubstr("future"));
  write(2, 2, "speed", 200);
  EXPECT_TRUE(fires(2));
  write(3, 3, "speed", 0);
  EXPECT_EQ(engine_->problem(), "");
  ASSERT_TRUE(restore(saved()).ok());
  EXPECT_FALSE(fires(kDay - 1));
  EXPECT_EQ(engine_->next_due(), kDay * kSecond);
  EXPECT_TRUE(fires(kDay));
}

TEST_F(RuleEngine, AValueForTomorrowEndsNoSilence) {
  start("road missing for 10s");
  write(1, 1, "speed", 0);
  write(9, kDay, "speed", 0);
  EXPECT_TRUE(fires(11));
}

TEST_F(RuleEngine, SaysSoIfAClockJumpsAheadOrTheFutureDoesNotFit) {
  start("road.speed > 100");
  write(1, 1, "speed", 0);
  for (int second = 2; second < 5000; ++second) write(second, kDay + second, "speed", 0);
  EXPECT_THAT(engine_->problem(), testing::HasSubstr("check the clocks"));
  write(5000, 5000, "speed", 200);
  EXPECT_TRUE(fires(5000));
  EXPECT_THAT(engine_->problem(), testing::HasSubstr("too many readings"));
}

TEST_F(RuleEngine, MissesNothingInARepeatedBatchOrBeforeItBegan) {
  engine_ = Engine(Condition::parse("road.speed > 100").value(), kDay * kSecond, {kBytes});
  write(kDay, 1, "speed", 200);
  for (int copy = 0; copy < 2; ++copy) {
    write(kDay + 9, kDay + 1, "speed", 200);
    write(kDay + 9, kDay + 2, "speed", 0);
  }
  EXPECT_EQ(engine_->problem(), "");
}

TEST_F(RuleEngine, TellsAFastClockFromAForecast) {
  for (const int rows : {1, 3}) {
    start("road.speed > 100");
    for (int second = 600; second <= 6000; second += 600) {
      for (int row = 1; row <= rows; ++row) write(second, second + row * 600, "speed", 0);
    }
    EXPECT_EQ(engine_->problem().find("clock") != std::string::npos, rows == 1);
  }
}

TEST_F(RuleEngine, KeepsAValueForMonths) {
  start("road.open == true and road.speed > 100");
  write(kDay, 1, "open", 1);
  EXPECT_FALSE(fires(100 * kDay));
  ASSERT_TRUE(restore(saved()).ok());
  write(200 * kDay, 200 * kDay, "speed", 200);
  EXPECT_TRUE(fires(200 * kDay + 1));
}

TEST_F(RuleEngine, AStepOfTheClockChangesNoDuration) {
  for (const std::int64_t to : {kDay, 3 * kDay}) {
    start("road.speed > 100 for 10s");
    write(2 * kDay, 2 * kDay, "speed", 200);
    engine_->shift({.from = (2 * kDay + 4) * kSecond, .to = to * kSecond});
    EXPECT_FALSE(fires(to + 5));
    EXPECT_TRUE(fires(to + 6));
  }
}

TEST_F(RuleEngine, AStepOfTheClockEndsNoEpisode) {
  start("road.speed > 100");
  write(kDay, kDay, "speed", 50);
  write(kDay + 2, kDay + 2, "speed", 200);
  ASSERT_TRUE(fires(kDay + 3));
  engine_->shift({.from = (kDay + 4) * kSecond, .to = 2 * kDay * kSecond});
  const AlertState& alert = engine_->series().rbegin()->second.alert;
  ASSERT_EQ(alert.state, State::firing);
  EXPECT_LE(alert.last_ok_at, alert.episode.began);
}

TEST_F(RuleEngine, SavesTheDocumentedBytesAndRefusesEachTruncation) {
  start("road.speed > 1");
  engine_->apply("", {5, {TimedValue{5, 2.0}}}, 6);
  engine_->enqueue("", {9, {TimedValue{9, "a"}}}, 6);
  const Bytes golden{0x85, 5,    0xf4, 0xf4, 0x40, 0x82, 0x40, 0x93, 0x46, 'f', 'i',  'r', 'i', 'n',
                     'g',  0x41, '2',  5,    1,    5,    0,    0,    5,    0,   6,    0,   0,   0,
                     5,    5,    0xf6, 0xf4, 0x81, 0x82, 5,    0xfb, 0x40, 0,   0,    0,   0,   0,
                     0,    0,    0x81, 0x84, 9,    0x81, 0x82, 9,    0x41, 'a', 0xf6, 0xf4};
  EXPECT_EQ(saved(), golden);
  for (std::size_t size = 0; size < golden.size(); ++size)
    EXPECT_FALSE(restore(ByteView(golden).first(size)).ok()) << size;
  ASSERT_TRUE(restore(golden).ok());
  EXPECT_EQ(saved(), golden);
}

}  // namespace
}  // namespace dunlin::rules
