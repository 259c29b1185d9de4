#include "gateway/rules/device_rules.h"

#include <gtest/gtest.h>

#include <random>

namespace dunlin::gateway {
namespace {

class GatewayRules : public testing::Test {
 protected:
  static Moment at(int minute) {
    const Duration time = std::chrono::minutes(minute);
    return {Instant(time), kEarliestPlausibleUtc + time.count()};
  }
  void follow(const std::string& condition) { evaluator_.follow({condition_ = condition}, at(0)); }
  // Hands over a reading that the device made at the minute `made`, by its own clock. The device
  // logged it `lag` minutes later.
  void arrives(int now, int made, double value, Duration skew = {}, int lag = 0) {
    const std::uint64_t logged = static_cast<std::uint64_t>(at(made + lag).utc / 1000) << 16;
    evaluator_.set_skew(skew);
    evaluator_.take({at(made).utc, "air", "", "", {{"t", value}}, logged}, at(now));
  }
  std::string state(int now, DeviceRules::Observation observed = {.up = true, .listening = true}) {
    observed.now = at(now);
    evaluator_.decide(observed);
    return rules::state_name(evaluator_.alert_states(condition_).at("").state);
  }
  rules::Episode episode() { return evaluator_.alert_states(condition_).at("").episode; }

  void arrives_from(const std::string& room, int now, double value) {
    const std::uint64_t logged = static_cast<std::uint64_t>(at(now).utc / 1000) << 16;
    evaluator_.take({at(now).utc, "air", "", "", {{"t", value}}, logged, {{"room", room}}},
                    at(now));
  }
  void point_arrives(int now, int made, double value) {
    const std::uint64_t logged = static_cast<std::uint64_t>(at(now).utc / 1000) << 16;
    evaluator_.take(
        {at(made).utc, "air", "", "", {{"t", value}, {"_ns", 7.0}}, logged, {{"_db", "home"}}},
        at(now));
  }
  void stored(const Tags& tags, int made) {
    const UtcMicros time = at(made).utc;
    evaluator_.hosted()
        .at(condition_)
        .engine.apply(rules::series_key(tags), {time, {rules::TimedValue{time, 0.0}}}, at(0).utc);
  }
  // Returns the rooms for which the rule fires, and "all" for the stream as a whole.
  std::string firing(int now) {
    state(now);
    std::string rooms;
    for (const auto& [key, each] : evaluator_.alert_states(condition_)) {
      if (each.state == rules::State::firing)
        rooms += key.empty() ? "all" : rules::tags_of_series(key)[0].second;
    }
    return rooms;
  }

  DeviceRules evaluator_;
  std::string condition_;
};

TEST_F(GatewayRules, ReadingsWithoutATimeKeepTheirOrder) {
  follow("air.t > 30");
  for (const double value : {20.0, 35.0, 20.0})
    evaluator_.take({SqlValue(), "air", "", "", {{"t", value}}}, at(1));
  EXPECT_EQ(state(2), "ok");
  EXPECT_EQ(episode().count, 1);
}

TEST_F(GatewayRules, AWordAmongNumbersIsASignOfLifeOnlyOfTheStream) {
  for (const std::string subject : {"air.t", "air"}) {
    follow(subject + " missing for 10m");
    arrives(1, 1, 9);
    for (int minute = 2; minute <= 30; ++minute) {
      series::Reading word{at(minute).utc, "air", "", "", {{"t", std::string("n/a")}}};
      word.words = {"t"};
      evaluator_.take(word, at(minute));
      state(minute);
    }
    EXPECT_EQ(state(30), subject == "air" ? "ok" : "firing");
  }
}

TEST_F(GatewayRules, WaitsForTheBacklogBeforeItBridgesAnOutage) {
  follow("air.t > 5 for 10m");
  arrives(1, 1, 9);
  EXPECT_EQ(state(1), "ok");
  EXPECT_EQ(state(30, {.listening = true}), "ok") << "the device is off";
  arrives(60, 60, 9);
  EXPECT_EQ(state(60, {.up = true, .behind = true, .listening = true}), "ok");
  arrives(60, 5, 0);
  EXPECT_EQ(state(60), "ok");
  EXPECT_EQ(episode().count, 0);
  EXPECT_EQ(state(71), "firing") << "the last reading of a connected device still counts";
  EXPECT_EQ(episode().began, at(60).utc);
}

TEST_F(GatewayRules, AnOpenBacklogFiresAlthoughTheEngineLacksItsReadings) {
  follow("air.t > 5 for 10m");
  const PastEpisode open{.began = at(30).utc, .last = {rules::TimedValue{at(90).utc, 9.0}}};
  const auto begins = [&](const std::string& room) {
    return evaluator_.begin_late(condition_, rules::series_key({{"room", room}}), open,
                                 at(200).utc);
  };
  arrives_from("older", 10, 0);
  arrives_from("newer", 100, 0);
  EXPECT_EQ(firing(200), "");
  EXPECT_TRUE(begins("older"));
  EXPECT_TRUE(begins("unknown"));
  EXPECT_FALSE(begins("newer"));
  arrives_from("older", 201, 0);
  EXPECT_EQ(firing(201), "unknown");
}

TEST_F(GatewayRules, AValueOfAnOfflineDeviceHoldsUntilItsNextReading) {
  follow("air.t > 5 for 10m");
  arrives(1, 1, 9);
  EXPECT_EQ(state(30, {.listening = true}), "ok");
  arrives(60, 55, 0);
  EXPECT_EQ(state(60), "ok");
  EXPECT_EQ(episode(), (rules::Episode{at(1).utc, 1, at(1).utc, at(55).utc}));
}

TEST_F(GatewayRules, SummariesAndAScheduleDeferASilence) {
  follow("air.t missing for 10m");
  const DeviceRules::Observation hourly{
      .up = true, .listening = true, .silence_max = std::chrono::minutes(65)};
  arrives(1, 1, 9);
  EXPECT_EQ(state(60, hourly), "ok");
  const std::uint64_t logged = static_cast<std::uint64_t>(at(61).utc / 1000) << 16;
  evaluator_.take({at(2).utc, "@summary/air", "", "", {{"t.max", 9.0}}, logged}, at(61));
  EXPECT_EQ(state(135, hourly), "ok");
  EXPECT_EQ(state(137, hourly), "firing");
}

TEST_F(GatewayRules, WithheldReadingsAreAProblemAndRaiseNoLateAlert) {
  follow("air.t > 5");
  arrives(1, 1, 0);
  state(2, {.up = true, .listening = true, .summarises = true});
  EXPECT_NE(evaluator_.alert_states(condition_).at("").problem, "");
  const std::uint64_t logged = static_cast<std::uint64_t>(at(5).utc / 1000) << 16;
  evaluator_.take({at(5).utc, "air", "", "", {{"t", 9.0}}, logged, {}, true}, at(30));
  EXPECT_EQ(state(30), "ok");
  EXPECT_EQ(evaluator_.alert_states(condition_).at("").problem, "");
}

TEST_F(GatewayRules, EachSelectedSeriesHasItsOwnEpisode) {
  follow("air.t{room!=sauna} > 5 for 10m");
  for (const int minute : {1, 6, 11}) {
    arrives_from("hall", minute, 9);
    arrives_from("sauna", minute, 90);
    arrives_from("cellar", minute, 0);
    EXPECT_EQ(firing(minute), minute == 11 ? "hall" : "");
  }
  arrives_from("hall", 12, 0);
  EXPECT_EQ(firing(12), "");
}

TEST_F(GatewayRules, RepeatedAndReplacedPointsBeginNoEpisode) {
  follow("air.t > 5");
  for (const int now : {100, 101}) {
    point_arrives(now, 10, 9);
    point_arrives(now, 98, 9);
    point_arrives(now, 99, 9);
    point_arrives(now, 99, 0);
    EXPECT_EQ(firing(now), "");
  }
  EXPECT_EQ(evaluator_.alert_states(condition_).at(R"({"_db":"home"})").episode.count, 1);
  point_arrives(102, 99, 9);
  EXPECT_EQ(firing(102), "home") << "a correction counts";
}

TEST_F(GatewayRules, EachChangeOfAReplacedPointGivesOneMessage) {
  follow("air.t < 20 until > 25");
  std::optional<rules::Alert> notified;
  const auto next = [&] {
    return rules::next_alert(evaluator_.alert_states(condition_).at(R"({"_db":"home"})"), "gateway",
                             {}, notified ? &*notified : nullptr);
  };
  for (const double value : {5, 50, 6, 60}) {
    point_arrives(1, 1, value);
    state(1);
    notified = next();
    ASSERT_TRUE(notified) << value;
    EXPECT_EQ(rules::state_name(notified->state), value < 20 ? "firing" : "ok");
    EXPECT_FALSE(next()) << value;
  }
}

TEST_F(GatewayRules, DoesNotMissTheSeriesOfImportedHistory) {
  follow("air missing for 10m");
  arrives_from("hall", 1000, 0);
  point_arrives(1000, 1, 0);
  series::Reading row{at(1).utc, "air", "", "", {{"t", 0.0}}};
  row.logged = static_cast<std::uint64_t>(at(1000).utc / 1000) << 16;
  row.tags = {{"room", "attic"}};
  row.imported = true;
  evaluator_.take(row, at(1000));
  arrives_from("hall", 1009, 0);
  EXPECT_EQ(firing(1011), "");
}

TEST_F(GatewayRules, ARecentImportIsASignOfLifeOnlyOfWhatTheRuleExpects) {
  follow("air missing for 10m");
  const auto import = [&](const std::string& room, int now) {
    series::Reading row{at(now).utc, "air", "", "", {{"t", 0.0}}};
    row.logged = static_cast<std::uint64_t>(at(now).utc / 1000) << 16;
    row.tags = {{"room", room}};
    row.imported = true;
    evaluator_.take(row, at(now));
  };
  import("attic", 1);
  EXPECT_EQ(firing(100), "");
  evaluator_.expect("air", at(100));
  import("attic", 109);
  EXPECT_EQ(firing(115), "");
  arrives_from("hall", 115, 0);
  import("hall", 124);
  EXPECT_EQ(firing(130), "");
  EXPECT_EQ(firing(135), "hall");
}

TEST_F(GatewayRules, RefusesToTestTheNanosecondsOfPoints) {
  follow("air._ns > 5");
  point_arrives(1, 1, 0);
  EXPECT_EQ(firing(1), "");
  EXPECT_NE(evaluator_.alert_states(condition_).at("").problem, "");
}

TEST_F(GatewayRules, MissesStoredSeriesAndRaisesNoSecondAlertForTheirStream) {
  follow("air missing for 10m");
  evaluator_.expect("air", at(0));
  stored({{"room", "attic"}}, -30);
  arrives_from("hall", 5, 0);
  EXPECT_EQ(firing(5), "");
  EXPECT_EQ(firing(10), "attic");
  EXPECT_EQ(firing(15), "attichall");
  arrives_from("attic", 16, 0);
  EXPECT_EQ(firing(16), "hall");
}

TEST_F(GatewayRules, AStoredSilenceCountsSinceItsLastReading) {
  follow("* missing for 10m");
  stored({{"_stream", "door"}}, -10);
  stored({{"_stream", "air"}}, 15);
  EXPECT_EQ(firing(20), "door");
  EXPECT_EQ(firing(25), "airdoor");
}

TEST_F(GatewayRules, ASilenceOutlastsRestarts) {
  follow("air missing for 2h");
  arrives(1, 1, 0);
  for (const int minute : {50, 100}) {
    const Bytes saved = evaluator_.save(condition_);
    evaluator_ = {};
    evaluator_.follow({condition_}, at(minute));
    ASSERT_TRUE(evaluator_.restore(condition_, saved, at(minute)).ok());
    EXPECT_EQ(state(minute, {}), "ok");
  }
  EXPECT_EQ(state(120), "ok");
  EXPECT_EQ(state(121), "firing");
}

TEST_F(GatewayRules, ARuleAboutAFieldOfAnyStreamMissesNoDeviceWithoutIt) {
  follow("*.battery missing for 10m");
  evaluator_.expect("air", at(0));
  arrives(1, 1, 0);
  EXPECT_EQ(state(1), "waiting");
  EXPECT_EQ(state(30), "waiting");
}

TEST_F(GatewayRules, SaysSoIfAnAgentSendsATagAsAField) {
  follow("air.x{t!=1} > 5");
  arrives(1, 1, 9);
  EXPECT_EQ(state(1), "waiting");
  EXPECT_NE(evaluator_.alert_states(condition_).at("").problem, "");
}

TEST_F(GatewayRules, DoesNotBridgeAGapThatStays) {
  follow("air.t > 5 for 10m");
  const DeviceRules::Observation behind{.up = true, .behind = true, .listening = true};
  arrives(1, 1, 9);
  EXPECT_EQ(state(1, {.listening = true}), "ok");
  arrives(60, 60, 9);
  EXPECT_EQ(state(60, behind), "ok");
  EXPECT_EQ(state(63, behind), "ok");
  arrives(70, 70, 9);
  EXPECT_EQ(state(70, behind), "firing");
}

TEST_F(GatewayRules, FindsAnEpisodeInTheBacklog) {
  follow("air.t > 5 for 10m");
  arrives(60, 60, 0);
  EXPECT_EQ(state(60, {.up = true, .behind = true}), "waiting");
  arrives(60, 10, 9);
  arrives(60, 25, 9);
  arrives(60, 30, 0);
  EXPECT_EQ(state(60), "ok");
  EXPECT_EQ(episode(), (rules::Episode{at(10).utc, 1, at(10).utc, at(30).utc}));
}

TEST_F(GatewayRules, CountsSilenceOnlyWhileItListens) {
  follow("air missing for 10m");
  EXPECT_EQ(state(20), "waiting") << "the device never had this stream";
  arrives(21, 21, 0);
  EXPECT_EQ(state(21), "ok");
  EXPECT_EQ(state(60, {}), "ok");
  EXPECT_EQ(state(69), "ok");
  EXPECT_EQ(state(70), "firing");
  arrives(71, 40, 0);
  EXPECT_EQ(state(71), "firing") << "a late backlog is no sign of life";
  arrives(72, 12, 0, -std::chrono::hours(1));
  EXPECT_EQ(state(72), "ok") << "the device's clock is an hour behind";
}

TEST_F(GatewayRules, ASlowPassOnlyPostponesASilence) {
  follow("air missing for 10m");
  arrives(1, 1, 0);
  EXPECT_EQ(state(1), "ok");
  EXPECT_EQ(state(11, {.up = true, .listening = true, .read_all = false}), "ok");
  EXPECT_EQ(state(12), "firing");
}

TEST_F(GatewayRules, AReadingWithAnOldTimestampIsNotMissing) {
  follow("air missing for 10m");
  arrives(200, 20, 0, {}, 180);
  EXPECT_EQ(state(200), "ok");
}

TEST_F(GatewayRules, ASlowClockCutsNoDurationShort) {
  follow("air.t > 5 for 10m");
  arrives(100, 1, 9, {}, 99);
  arrives(100, 20, 9, {}, 80);
  EXPECT_EQ(state(100), "waiting");
  arrives(101, 71, 0, {}, 30);
  arrives(102, 72, 9, {}, 30);
  EXPECT_EQ(state(102), "ok");
  EXPECT_EQ(state(112), "ok");
  EXPECT_EQ(state(113), "firing");
  arrives(114, 84, 0, {}, 30);
  EXPECT_EQ(state(114), "ok");
  EXPECT_EQ(evaluator_.end_logged(condition_, ""), at(114).utc);
}

// The gateway is off for a second at random, and half of the readings are forecasts.
TEST_F(GatewayRules, SilencesAreThoseOfAPlainModel) {
  std::mt19937 random(1);
  const auto below = [&](unsigned limit) { return static_cast<int>(random() % limit); };
  const auto moment = [](int second) {
    const Duration time = std::chrono::seconds(second);
    return Moment{Instant(time), at(0).utc + time.count()};
  };
  follow("air missing for 30s");
  std::set<int> times;
  for (int second = 0, started = 0; second < 5000; ++second) {
    const Moment now = moment(second);
    if (second > std::max(30, started + 6) && below(10) == 0) {
      const Bytes saved = evaluator_.save(condition_);
      evaluator_ = {};
      evaluator_.follow({condition_}, now);
      ASSERT_TRUE(evaluator_.restore(condition_, saved, now).ok());
      started = second;
    }
    if (second == 0 || below(30) == 0) {
      const int dated = second + (second > 0 && below(2) == 0 ? below(100) : 0);
      const std::uint64_t logged = static_cast<std::uint64_t>(now.utc / 1000) << 16;
      evaluator_.take({moment(dated).utc, "air", "", "", {{"t", 1.0}}, logged}, now);
      times.insert(dated);
    }
    evaluator_.decide(
        {.now = now, .up = true, .listening = true, .listening_since = moment(started).mono});
    const bool silent = second - *std::prev(times.upper_bound(second)) >= 30;
    if (silent && second < started + 6) continue;
    ASSERT_EQ(episode().count > 0 && episode().ended == 0, silent) << second;
  }
  EXPECT_GT(episode().count, 20);
}

TEST_F(GatewayRules, TheCorrectionOfAStaleClockIsNoTimeThatHasPassed) {
  evaluator_.follow({condition_ = "air.t > 1 for 10m"}, {at(0).mono, at(0).utc, ClockSource::none});
  arrives(1, 1, 5);
  EXPECT_NE(state(1), "firing");
  const auto state_at = [this](int minute) {
    const Moment now{at(minute).mono, at(480 + minute).utc, ClockSource::ntp,
                     std::chrono::hours(8)};
    evaluator_.follow({condition_}, now);
    evaluator_.take(
        {now.utc, "air", "", "", {{"t", 5.0}}, static_cast<std::uint64_t>(now.utc / 1000) << 16},
        now);
    evaluator_.decide({.now = now, .up = true, .listening = true});
    return rules::state_name(evaluator_.alert_states(condition_).at("").state);
  };
  EXPECT_NE(state_at(2), "firing");
  EXPECT_EQ(state_at(12), "firing");
}

TEST_F(GatewayRules, EvaluatesNothingWithoutAClockAndBeginsAnewWhenTheClockJumps) {
  follow("air missing for 10m");
  evaluator_.expect("air", at(0));
  evaluator_.decide({.now = {at(20).mono, 0, ClockSource::none}, .listening = true});
  EXPECT_EQ(rules::state_name(evaluator_.alert_states(condition_).at("").state), "waiting");
  EXPECT_EQ(state(20), "firing");
  evaluator_.follow({condition_}, {at(21).mono, at(5).utc});
  EXPECT_EQ(rules::state_name(evaluator_.alert_states(condition_).at("").state), "waiting");
}

TEST_F(GatewayRules, AStreamThatShouldComeIsMissingUntilThatExpectationEnds) {
  follow("air missing for 10m");
  EXPECT_EQ(state(0), "waiting");
  evaluator_.presume(condition_, true, at(20));
  EXPECT_EQ(state(29), "waiting");
  EXPECT_EQ(state(31), "firing");
  evaluator_.presume(condition_, false, at(32));
  EXPECT_EQ(state(60), "waiting");

  evaluator_.presume(condition_, true, at(60));
  EXPECT_EQ(state(71), "firing");
  arrives(72, 72, 1);
  EXPECT_EQ(state(72), "ok");
  evaluator_.presume(condition_, false, at(73));
  EXPECT_EQ(state(83), "firing");
}

}  // namespace
}  // namespace dunlin::gateway
