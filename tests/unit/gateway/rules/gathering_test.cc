#include "gateway/rules/gathering.h"

#include <gmock/gmock.h>

#include <functional>
#include <vector>

#include "gateway/rules/notifier.h"

namespace dunlin::gateway {
namespace {

constexpr int kGatheringHour = 3600, kGatheringDay = 24 * kGatheringHour;

// Runs the sensors of one channel in steps of five seconds.
struct FlappingSensors {
  struct Sensor {
    Gathering::Key key;
    std::function<bool(int)> fires;  // at this second
    rules::Alert present{}, told{};
    int told_at = 0;
    std::int64_t changes = 0, told_changes = 0;
  };

  void add(const std::string& rule, std::function<bool(int)> fires) {
    sensors.push_back({{"ops", rule, std::to_string(sensors.size())}, std::move(fires)});
  }
  // Returns the number of messages. Alerts of one rule, state and moment make one.
  std::size_t run_until(int end) {
    std::size_t messages = 0;
    for (; second < end; second += 5) {
      const Instant now = Instant(std::chrono::days(1)) + std::chrono::seconds(second);
      std::set<std::pair<std::string, rules::State>> groups;
      gathering.advance(now);
      for (Sensor& each : sensors) {
        if (step(each, now)) groups.emplace(each.key.rule, each.told.state);
      }
      messages += groups.size();
    }
    return messages;
  }
  bool step(Sensor& each, Instant now) {
    rules::Alert& alert = each.present;
    if (const bool fires = each.fires(second); fires != (alert.state == rules::State::firing)) {
      alert.state = fires ? rules::State::firing : rules::State::ok;
      if (fires) alert.episode.id = ++alert.episode.count;
      ++each.changes;
      gathering.note_change(each.key, alert, now);
    }
    if (alert == each.told || now < gathering.due_at(each.key, alert)) return false;
    each.told_changes += std::max<std::int64_t>(gathering.changes(each.key, alert), 1);
    gathering.note_message(each.key, alert, now);
    each.told = alert;
    each.told_at = second;
    return true;
  }

  Gathering gathering{std::chrono::hours(2)};
  std::vector<Sensor> sensors;
  int second = 0;
};

TEST(Gathering, AFlappingSensorTakesFewMessagesAndTheChannelEndsUpWithItsState) {
  for (const int spell : {5, 60, 600, 1800}) {
    FlappingSensors all;
    all.add("warm", [=](int at) { return at < 2 * kGatheringDay && at / spell % 2 == 1; });
    EXPECT_LE(all.run_until(kGatheringDay), 34U) << spell;
    EXPECT_THAT(all.run_until(2 * kGatheringDay),
                testing::AllOf(testing::Ge(11U), testing::Le(13U)))
        << spell;
    all.run_until(2 * kGatheringDay + 2 * kGatheringHour + 5);
    EXPECT_EQ(all.sensors[0].told, all.sensors[0].present) << spell;
    EXPECT_EQ(all.sensors[0].told_changes, all.sensors[0].changes) << spell;
  }
}

TEST(Gathering, TheFlappingSensorsOfARuleShareTheirMessages) {
  FlappingSensors all;
  for (int i = 0; i < 8; ++i)
    all.add("warm", [=](int at) { return at > 300 * i && at / (10 + i) % 2 == 1; });
  EXPECT_LE(all.run_until(kGatheringDay), 60U);
}

TEST(Gathering, FlappingHidesNoFire) {
  constexpr int kFireAt = 5 * kGatheringHour + 600;
  FlappingSensors all;
  all.add("smoke", [](int at) { return at >= kFireAt || at % 600 == 300; });
  all.add("smoke", [](int at) { return at >= kFireAt; });
  all.add("leak", [](int at) { return at >= kFireAt; });
  all.run_until(kFireAt + 60);
  EXPECT_EQ(all.sensors[0].told_at, kFireAt + 30);
  EXPECT_EQ(all.sensors[0].told.state, rules::State::firing);
  EXPECT_EQ(all.sensors[1].told_at, kFireAt);
  EXPECT_EQ(all.sensors[2].told_at, kFireAt);
}

TEST(Gathering, ALastingAlarmWaitsTenMinutesAtMostIfTheChannelKnowsOfNone) {
  FlappingSensors all;
  all.add("warm", [](int at) { return at % 6000 >= 3600; });
  std::size_t messages = 0;
  while (all.second < 2 * kGatheringDay) {
    messages += all.run_until(all.second + 5);
    if ((all.second - 5) % 6000 >= 3600 + 600) {
      ASSERT_EQ(all.sensors[0].told.state, rules::State::firing) << all.second;
    }
  }
  EXPECT_LE(messages, 60U);
}

TEST(Gathering, OrdinaryChangesArePromptAlsoAfterFlapping) {
  FlappingSensors all;
  all.add("door", [](int at) { return (at < 3600 || at % kGatheringDay < 50) && at % 10 == 0; });
  EXPECT_EQ(all.run_until(50), 10U);
  all.run_until(kGatheringDay);
  EXPECT_EQ(all.run_until(kGatheringDay + 50), 10U);
}

// Gives a notifier the alerts that nobody has delivered, at simulated times.
class NotifierAtTimes : public testing::Test {
 protected:
  struct Scripted : Channel {
    Result<void> deliver(const Message& message, const std::stop_token&) override {
      texts.push_back(message.text);
      if (answer && message.text.find(wanted) == std::string::npos) return *answer;
      return {};
    }
    std::optional<Error> answer;  // to all messages without `wanted`
    std::string wanted = "no message has this";
    std::vector<std::string> texts;
  };

  Notifier make(Duration group_wait = {}) {
    return {"ops",
            {.channel = server_,
             .timeout = std::chrono::seconds(10),
             .group_wait = group_wait,
             .gather = std::chrono::hours(2)},
            [] {}};
  }
  // Makes the `number`th change of a series the one that is owed. Odd ones fire.
  void change(const Notifier::Key& key, int number) {
    const std::int64_t episode = (number + 1) / 2;
    const rules::Alert alert{number % 2 == 1 ? rules::State::firing : rules::State::ok,
                             "c",
                             "gateway",
                             {episode, episode}};
    owed_[key] = {alert, message_of({"f", key.rule, key.node, key.node}, alert, nullptr)};
  }
  // Returns the number of attempts so far.
  std::size_t run_until(Notifier& notifier, int end) {
    for (; second_ < end; ++second_) {
      notifier.offer(owed_, 0, now());
      notifier.stop();
      for (const auto& each : notifier.collect(now())) owed_.erase(each.first);
    }
    return server_->texts.size();
  }
  Instant now() const { return Instant(std::chrono::days(1)) + std::chrono::seconds(second_); }

  const std::shared_ptr<Scripted> server_ = std::make_shared<Scripted>();
  const Notifier::Key pond_{"ops", "warm", "pond"};
  Notifier::Notifications owed_;
  int second_ = 0;
};

TEST_F(NotifierAtTimes, ObeysRetryAfter) {
  Notifier notifier = make();
  server_->answer = with_retry_pause({Errc::io, "429", kChannelLimits}, std::chrono::seconds(600));
  change(pond_, 1);
  run_until(notifier, 1);
  change({"ops", "leak", "sump"}, 1);
  server_->answer.reset();
  EXPECT_EQ(run_until(notifier, 600), 1U);
  EXPECT_THAT(notifier.problem("leak"), testing::HasSubstr("waits until 20"));
  EXPECT_EQ(run_until(notifier, 602), 3U);
  EXPECT_EQ(notifier.problem("leak"), "");
}

TEST_F(NotifierAtTimes, SparesAServerThatLimitsOrRefusesEverything) {
  for (const auto& [reason, attempts_max] :
       {std::pair(kChannelLimits, 8U), {kChannelRefuses, 20U}}) {
    Notifier notifier = make();
    server_->texts.clear();
    server_->answer = Error{Errc::io, "no", reason};
    for (int i = 0; i < 30; ++i) change({"ops", "warm", std::to_string(i)}, 1);
    EXPECT_LE(run_until(notifier, second_ + 600), attempts_max) << reason;
  }
}

TEST_F(NotifierAtTimes, ARefusedMessageHoldsUpNoOther) {
  Notifier notifier = make(std::chrono::seconds(5));
  server_->answer = Error{Errc::io, "400", kChannelRefuses};
  change(pond_, 1);
  run_until(notifier, 200);
  server_->wanted = ": barn: c.";
  change({"ops", "warm", "barn"}, 1);
  change({"ops", "leak", "barn"}, 1);
  run_until(notifier, 208);
  EXPECT_EQ(owed_.size(), 1U);
  EXPECT_THAT(notifier.problem("warm"), testing::HasSubstr("400"));
  EXPECT_EQ(notifier.problem("leak"), "");
}

TEST_F(NotifierAtTimes, ASeriesThatChangesWithinEachGroupWaitIsHeard) {
  Notifier notifier = make(std::chrono::seconds(5));
  for (int i = 1; i <= 6; ++i) {
    change(pond_, i);
    run_until(notifier, i);
  }
  EXPECT_EQ(server_->texts.size(), 1U);
}

TEST_F(NotifierAtTimes, TheMessagesOfAnotherGatewayCountAsFlapping) {
  Notifier notifier = make();
  run_until(notifier, 1);
  for (int i = 1; i <= 11; ++i) {
    change(pond_, i);
    notifier.hear_of_other(pond_, owed_.at(pond_).alert, now());
  }
  change(pond_, 40);
  EXPECT_EQ(run_until(notifier, 30), 0U);
  EXPECT_EQ(notifier.problem("warm"), "");
  ASSERT_EQ(run_until(notifier, 32), 1U);
  EXPECT_THAT(server_->texts[0], testing::HasSubstr("Flapping: 29 changes since"));
}

TEST(Gathering, IsOnForPeopleAndOffForPrograms) {
  const auto gathers = [](const std::string& keys) {
    auto document = config::Document::parse("url = 'https://a.org'\n" + keys, "g.toml", {}).value();
    return read_channel(document.root()).gather > Duration();
  };
  for (const char* keys :
       {"type = 'ntfy'", "type = 'slack'", "type = 'discord'", "type = 'mail'",
        "type = 'webhook'\nbody = '\"{{text | chat}}\"'", "type = 'webhook'\ngather = '1h'"})
    EXPECT_TRUE(gathers(keys)) << keys;
  for (const char* keys : {"type = 'webhook'", "type = 'mqtt'", "type = 'alertmanager'",
                           "type = 'webhook'\nbody = '\"{{state}}\"'",
                           "type = 'webhook'\nbody = '\"{{episode}} {{text}}\"'",
                           "type = 'ntfy'\nresend = '1m'", "type = 'ntfy'\ngather = 0"})
    EXPECT_FALSE(gathers(keys)) << keys;
}

}  // namespace
}  // namespace dunlin::gateway
