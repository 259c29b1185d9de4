#include "common/inputs/trial/trial.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/daemon/broker_access.h"
#include "dunlin/transport.h"

namespace dunlin::inputs {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

TrialResult trial_of(const std::string& keys, Duration wait = std::chrono::minutes(1),
                     std::stop_token stop = {}) {
  auto document = config::Document::parse("[[input]]\n" + keys, "test.toml", {}).value();
  std::vector<ConfiguredInput> inputs = read_inputs(document.root());
  EXPECT_THAT(document.errors(), IsEmpty());
  return try_input(std::move(inputs.at(0)), wait, std::move(stop));
}

TEST(TryInput, ShowsEachMessageBesideItsReadingsAndHidesSecrets) {
  const TrialResult result = trial_of(R"(type = "exec"
format = "form"
max = 50
command = ["printf", "PASSKEY=abc&t=1\\n\\377\\033\\nt=99&h=2\\n"])");
  ASSERT_EQ(result.messages.size(), 3U);
  EXPECT_EQ(result.messages[0].raw, "PASSKEY=***&t=1");
  EXPECT_THAT(result.messages[0].readings, ElementsAre("exec  t=1"));
  EXPECT_EQ(result.messages[1].raw, "\\xff\\x1b");
  EXPECT_THAT(result.messages[1].errors, ElementsAre(HasSubstr("not UTF-8")));
  EXPECT_THAT(result.messages[2].readings, ElementsAre("exec  h=2"));
  EXPECT_THAT(result.messages[2].errors, ElementsAre(HasSubstr("above max")));
  EXPECT_FALSE(result.works);
}

TEST(TryInput, ShowsTheReadingAfterManyLinesWithoutOne) {
  const TrialResult result = trial_of(R"toml(type = "exec"
format = "regex"
pattern = 't=(?P<t>\d+)'
command = ["sh", "-c", "seq 100; echo t=7"])toml");
  EXPECT_THAT(result.messages.back().readings, ElementsAre("exec  t=7"));
}

TEST(TryInput, FailsForAPageThatShouldBeJson) {
  const auto works = [](const std::string& message) {
    auto document = config::Document::parse("input = [{type = 'http_poller', url = 'http://a/'}]",
                                            "test.toml", {});
    return try_inputs(read_inputs(document->root()), {.message = message}, [](const auto&) {})
        .value();
  };
  for (const char* const page : {"<html><body>Sign in</body></html>", "<!DOCTYPE html>",
                                 "Error: <b>no meter</b>", "<?xml version='1.0'?><w>5</w>"})
    EXPECT_FALSE(works(page)) << page;
  for (const char* const value : {"ON", "<0.5", R"({"text":"<b>1</b>"})"})
    EXPECT_TRUE(works(value)) << value;
}

TEST(TryInput, CutsAFlood) {
  const TrialResult result =
      trial_of("type = 'exec'\ncommand = ['yes', '{\"t\":\"" + std::string(900, 'x') + "\"}']");
  std::size_t bytes = 0;
  for (const TrialResult::Message& message : result.messages) {
    bytes += message.raw.size();
    for (const std::string& reading : message.readings) bytes += reading.size();
  }
  EXPECT_GT(bytes, 0U);
  EXPECT_LE(bytes, 16U * 1024);
  EXPECT_THAT(result.hints, ElementsAre(HasSubstr("more than this test shows")));
  EXPECT_TRUE(result.works);
}

// A broker that has only retained messages.
class RetainingBroker final : public Transport {
 public:
  struct State {
    std::map<std::string, std::string> messages;
    std::optional<Error> refusal;
    std::vector<TransportOptions> clients;
    std::stop_source answered;  // after the last subscription that the test waits for
    std::size_t clients_awaited = 1;
  };
  explicit RetainingBroker(State& state) : state_(state) {}
  Result<void> start(TransportEvents& events, std::vector<Subscription> filters, Will) override {
    if (state_.refusal) {
      events.on_disconnected(*state_.refusal);
      return {};
    }
    events.on_connected();
    for (const auto& [topic, payload] : state_.messages) {
      for (const Subscription& each : filters) {
        if (daemon::subscription_matches(each.filter, topic))
          events.on_message(topic, as_bytes(payload), true);
      }
    }
    if (state_.clients.size() == state_.clients_awaited) state_.answered.request_stop();
    return {};
  }
  void listen(std::vector<Subscription>) override {}
  Result<void> publish(const std::string&, ByteView, PublishOptions) override { return {}; }
  std::size_t unsent_bytes() override { return 0; }
  void stop(bool) override {}

 private:
  State& state_;
};

class TryMqtt : public ::testing::Test {
 protected:
  TryMqtt() {
    register_transport("retaining", [this](TransportOptions options) {
      broker_.clients.push_back(std::move(options));
      return Result<std::unique_ptr<Transport>>(std::make_unique<RetainingBroker>(broker_));
    });
    broker_.messages = {{"zigbee2mqtt/bridge/devices", R"([{"friendly_name":"kitchen"}])"},
                        {"home/hall", R"({"t":21.5})"}};
  }
  TrialResult trial(const std::string& keys) {
    return trial_of("url = 'retaining://x'\nclient_id = 'live'\nusername = 'zigbee2mqtt'\n" + keys,
                    std::chrono::minutes(1), broker_.answered.get_token());
  }
  RetainingBroker::State broker_;
};

TEST_F(TryMqtt, TakesRetainedMessagesWithoutTheSessionOfTheRunningInput) {
  const TrialResult result = trial("type = 'mqtt'\ntopics = ['home/{room}']");
  ASSERT_EQ(result.messages.size(), 1U);
  EXPECT_EQ(result.messages[0].source, "home/hall");
  EXPECT_THAT(result.messages[0].readings, ElementsAre("home{room=hall}  t=21.5"));
  EXPECT_TRUE(result.works);
  EXPECT_NE(broker_.clients.at(0).client_id, "live");
  EXPECT_EQ(broker_.clients.at(0).session_expiry.count(), 0);
}

TEST_F(TryMqtt, AnAnnouncementShowsThatTheTopicsAreRight) {
  const TrialResult result = trial("preset = 'zigbee2mqtt'");
  EXPECT_THAT(result.hints, ElementsAre(HasSubstr("are announced: zigbee2mqtt/kitchen")));
  EXPECT_TRUE(result.works);
}

TEST_F(TryMqtt, AnEarlyStopKeepsWhatTheBrokerHasSent) {
  broker_.answered.request_stop();
  EXPECT_TRUE(trial("type = 'mqtt'\ntopics = ['home/{room}']").works);
}

TEST_F(TryMqtt, AWrongTopicGetsTheBrokersTopics) {
  broker_.clients_awaited = 2;
  const TrialResult result = trial("preset = 'zigbee2mqtt'\ntopics = ['zigbee2mqtt/up/{sensor#}']");
  EXPECT_THAT(result.hints, Contains(HasSubstr("other topics, such as: zigbee2mqtt/kitchen")));
  EXPECT_THAT(result.hints, Contains(HasSubstr("home/hall, zigbee2mqtt/bridge/devices")));
  EXPECT_THAT(result.messages, IsEmpty());
  EXPECT_FALSE(result.works);
}

TEST_F(TryMqtt, ARefusedLoginEndsTheTest) {
  broker_.refusal = Error{Errc::untrusted, "x refused: Not authorized"};
  EXPECT_THAT(trial("preset = 'zigbee2mqtt'").errors, ElementsAre("x refused: Not authorized"));
}

}  // namespace
}  // namespace dunlin::inputs
