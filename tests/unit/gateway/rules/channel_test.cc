#include "gateway/rules/channel.h"

#include <gmock/gmock.h>

#include "gateway/manage/controller.h"
#include "gateway/rules/notifier.h"
#include "tests/support/temp_dir.h"

namespace dunlin::gateway {
namespace {

std::string channel_errors(const std::string& keys) {
  auto document =
      config::Document::parse("[[channel]]\nname = 'ops'\n" + keys, "g.toml", {}).value();
  read_channels(document.root());
  return testing::PrintToString(document.errors());
}

TEST(Channel, RefusesUnsafeSettingsWithoutQuotingSecrets) {
  using testing::HasSubstr;
  EXPECT_EQ(channel_errors("type = 'webhook'\nurl = 'https://example.org/x'"), "{}");
  EXPECT_EQ(channel_errors("type = 'webhook'\nurl = 'http://[::1]:80/x'"), "{}");
  EXPECT_THAT(channel_errors("type = 'webhook'\nurl = 'http://example.org/secret'"),
              testing::AllOf(HasSubstr("is not encrypted"), testing::Not(HasSubstr("secret"))));
  EXPECT_THAT(channel_errors("type = 'webhook'\nurl = 'file:///etc/passwd'"),
              HasSubstr("https://"));
  EXPECT_THAT(channel_errors("type = 'mail'\nurl = 'smtp://a.org'\nfrom = 'a@a.org'\nto = 'b'"),
              HasSubstr("to: should be"));
  EXPECT_THAT(channel_errors("type = 'mqtt'\nurl = 'mqtt://example.org'"), HasSubstr("encryption"));
  EXPECT_THAT(channel_errors("type = 'pigeon'"), HasSubstr("webhook, mail, mqtt"));
}

TEST(Channel, AFailureNamesTheServerUnlessItsUrlIsASecret) {
  const test::TempDir folder;
  const std::string url = "http://127.0.0.1:1/secret";
  const auto failure = [](const std::string& keys) {
    auto document = config::Document::parse("[[channel]]\nname = 'ops'\ntype = 'webhook'\n" + keys,
                                            "g.toml", {})
                        .value();
    return read_channels(document.root()).at("ops").channel->send({}, {}).error().context;
  };
  using testing::HasSubstr, testing::Not;
  EXPECT_THAT(failure("url = '" + url + "'"),
              testing::AllOf(HasSubstr("127.0.0.1:1: "), Not(HasSubstr("secret"))));
  EXPECT_THAT(failure("url_file = '" + folder.write("url", url) + "'"), Not(HasSubstr("127.")));
}

TEST(Channel, AMessageKeepsItsIdAndHasOneLine) {
  const rules::Alert alert{rules::State::firing, "a.b > 1", "device", {7}, "2"};
  const Message message = message_of({"f", "warm", "01", "pond\r\nBcc: x"}, alert, nullptr);
  EXPECT_EQ(message.id, message_of({"f", "warm", "01", "renamed"}, alert, nullptr).id);
  EXPECT_NE(message.id, message_of({"f", "warm", "02", "pond"}, alert, nullptr).id);
  const Message left =
      message_of({"f", "warm", "01", "pond", R"({"unit":"left"})", "pond (left)"}, alert, nullptr);
  EXPECT_NE(left.id, message.id);
  EXPECT_EQ(left.title, "FIRING warm on pond (left)");
  EXPECT_THAT(left.json, testing::HasSubstr(R"("tags":{"unit":"left"})"));
  EXPECT_EQ(message.text.find_first_of("\r\n"), std::string::npos);
}

TEST(Channel, AnEpisodeThatFiresAgainAfterAWithdrawalGetsANewId) {
  const Subject subject{"f", "warm", "01", "pond"};
  const rules::Alert firing{rules::State::firing, "c", "device", {7}};
  const rules::Alert withdrawn{rules::State::withdrawn, "c", "device", {7}, "", 100};
  EXPECT_NE(message_of(subject, firing, &withdrawn).id, message_of(subject, firing, nullptr).id);
}

TEST(Notifier, ALaterGatewayBeginsWithTheLastNotificationAndReportsItsOutcome) {
  struct Recorder : Channel {
    Result<void> deliver(const Message& message, const std::stop_token&) override {
      ids += message.title;
      return {};
    }
    std::string ids;
  };
  const auto recorder = std::make_shared<Recorder>();
  std::promise<void> ended;
  Notifier notifier("ops", {recorder, {}}, [&] { ended.set_value(); });
  Notifier::Notifications waiting;
  for (const char* device : {"a", "b"})
    waiting[{"ops", "r", device}] = {
        {}, message_of({"f", "r", device, device}, {rules::State::ok}, nullptr)};
  notifier.offer(waiting, 1, {});
  ASSERT_EQ(ended.get_future().wait_for(std::chrono::minutes(1)), std::future_status::ready);
  EXPECT_THAT(recorder->ids, testing::StartsWith("FIRED AND ENDED r on b"));
  EXPECT_FALSE(notifier.collect({}).empty());
}

TEST(Notifier, AGroupWaitsUntilNoFurtherAlertJoinsIt) {
  struct Counter : Channel {
    Result<void> deliver(const Message& message, const std::stop_token&) override {
      titles += message.title;
      return {};
    }
    std::string titles;
  };
  const auto counter = std::make_shared<Counter>();
  std::promise<void> ended;
  Notifier notifier("ops", {counter, {}, std::chrono::seconds(5)}, [&] { ended.set_value(); });
  Notifier::Notifications waiting;
  for (int second = 0; second <= 25; ++second) {
    const std::string device = std::to_string(second);
    if (second <= 20 && second % 4 == 0) {
      const rules::Alert alert{rules::State::firing};
      waiting[{"ops", "r", device}] = {alert,
                                       message_of({"f", "r", device, device}, alert, nullptr)};
    }
    notifier.offer(waiting, 0, Instant(std::chrono::seconds(second)));
  }
  ASSERT_EQ(ended.get_future().wait_for(std::chrono::minutes(1)), std::future_status::ready);
  EXPECT_EQ(counter->titles, "FIRING r on 6 sensors");
  EXPECT_EQ(notifier.collect({}).size(), 6U);
}

TEST(Notifier, TheAlertsOfANoisyDeviceHoldUpNoOthers) {
  struct Small : Channel {
    Result<void> deliver(const Message& message, const std::stop_token&) override {
      EXPECT_LT(message.body.size(), 256U << 10);
      if (message.body.size() > 10'000) return {Errc::too_large, "413"};
      return {};
    }
  };
  std::promise<void> ended;
  Notifier notifier("ops", {std::make_shared<Small>(), {}, std::chrono::seconds(5)},
                    [&] { ended.set_value(); });
  Notifier::Notifications waiting;
  for (int i = 0; i < 100; ++i) {
    const rules::Alert alert{rules::State::firing};
    const std::string device = i == 0 ? "pond" : "barn";
    const std::string series = R"({"unit":")" + std::to_string(i) + std::string(3500, 'x') + "\"}";
    waiting[{"ops", "r", device, series}] = {
        alert, message_of({"f", "r", device, device, series}, alert, nullptr)};
  }
  for (const int second : {0, 5}) notifier.offer(waiting, 0, Instant(std::chrono::seconds(second)));
  ASSERT_EQ(ended.get_future().wait_for(std::chrono::minutes(1)), std::future_status::ready);
  const Notifier::Notifications delivered = notifier.collect({});
  ASSERT_EQ(delivered.size(), 1U);
  EXPECT_EQ(delivered.begin()->first.node, "pond");
}

TEST(Notifier, TheRulesOfOneDeviceTakeTurns) {
  struct Willing : Channel {
    Result<void> deliver(const Message&, const std::stop_token&) override { return {}; }
  };
  Notifier::Notifications waiting;
  for (int i = 0; i <= 600; ++i) {
    const rules::Alert alert{rules::State::firing};
    const std::string rule = i < 500 ? "a" : i < 600 ? "b" : "quiet";
    const std::string series = R"({"unit":")" + std::to_string(i) + std::string(500, 'x') + "\"}";
    waiting[{"ops", rule, "home", series}] = {
        alert, message_of({"f", rule, "home", "home", series}, alert, nullptr)};
  }
  std::promise<void> ended[3];
  std::size_t batches = 0;
  Notifier notifier("ops", {std::make_shared<Willing>(), {}},
                    [&] { ended[batches++].set_value(); });
  std::set<std::string> served;
  // A batch has at least one message.
  for (std::size_t i = 0, count = 0; count < 3; ++i) {
    const Instant now(std::chrono::seconds(i + 1));
    std::future<void> done = ended[i].get_future();
    notifier.offer(waiting, 0, now);
    ASSERT_EQ(done.wait_for(std::chrono::minutes(1)), std::future_status::ready);
    for (const auto& [key, notification] : notifier.collect(now)) {
      served.insert(key.rule);
      count += waiting.erase(key);
    }
  }
  EXPECT_EQ(served.size(), 3U);
}

TEST(Notifier, ARuleHasAProblemWhileItsAlertsQueueUp) {
  struct Willing : Channel {
    Result<void> deliver(const Message&, const std::stop_token&) override { return {}; }
  };
  Notifier::Notifications waiting;
  for (int i = 0; i < 500; ++i) {
    const rules::Alert alert{rules::State::firing};
    const std::string series = R"({"unit":")" + std::to_string(i) + "\"}";
    waiting[{"ops", "warm", "home", series}] = {
        alert, message_of({"f", "warm", "home", "home", series}, alert, nullptr)};
  }
  Notifier notifier("ops", {std::make_shared<Willing>(), {}}, [] {});
  const auto problem_at = [&](int second) {
    const Instant now{std::chrono::seconds(second)};
    notifier.offer(waiting, 0, now);
    notifier.stop();
    for (const auto& each : notifier.collect(now)) waiting.erase(each.first);
    return notifier.problem("warm");
  };
  EXPECT_EQ(problem_at(1), "");
  EXPECT_NE(problem_at(62).find("waited"), std::string::npos);
  EXPECT_EQ(notifier.problem("other"), "");
  waiting.clear();
  EXPECT_EQ(problem_at(63), "");
}

TEST(TableWait, EndsAfterAMinuteOfNewGapsAndMayIgnoreAgents) {
  const auto gap_at = [](int second, Role role) {
    node::NodeReport report;
    report.now.mono = Instant(std::chrono::seconds(second));
    report.nodes.emplace_back().role = role;
    replication::LogStatus& log = report.nodes[0].logs.emplace_back();
    log.log.track = kTablesTrack;
    log.behind_since = report.now.mono;
    return report;
  };
  TableWait of_all(false), of_gateways(true);
  EXPECT_TRUE(of_all.lasts(gap_at(0, Role::agent)));
  EXPECT_TRUE(of_all.lasts(gap_at(59, Role::agent)));
  EXPECT_FALSE(of_all.lasts(gap_at(60, Role::agent)));
  EXPECT_FALSE(of_gateways.lasts(gap_at(0, Role::agent)));
  EXPECT_TRUE(of_gateways.lasts(gap_at(1, Role::gateway)));
}

}  // namespace
}  // namespace dunlin::gateway
