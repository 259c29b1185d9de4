// The mqtt input with a real broker, while the agent reloads, restarts and crashes.
#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

// An agent that reads the topic "meter", which has one retained message before the agent starts.
class Meter {
 public:
  Meter(test::Fleet& fleet, const std::string& keys)
      : port_(std::to_string(fleet.broker().port())),
        agent(fleet.add_agent(
            "pump",
            {.track_keys = "flush_interval = '20ms'\n",
             .more = "[[input]]\ntype = 'mqtt'\nid = 'meter'\nurl = '" + fleet.broker().url() +
                     "'\ntopics = ['meter']\nretained = true\n" + keys})) {
    publish(1, "1");
  }
  void publish(int n, const std::string& qos) const {
    const std::string payload =
        "{\"at\":" + std::to_string(1'772'438'400 + n) + ",\"n\":" + std::to_string(n) + "}";
    auto publisher = test::ChildProcess::start(
        {.program = "mosquitto_pub",
         .args = {"-h", "127.0.0.1", "-p", port_, "-q", qos, "-r", "-t", "meter", "-m", payload}});
    ASSERT_TRUE(publisher.ok());
    EXPECT_EQ(publisher->wait(std::chrono::seconds(20)), 0);
  }
  // Waits for the reading `last`, and returns the sum of all readings.
  std::int64_t sum_after(int last) const {
    EXPECT_TRUE(test::eventually([&] {
      return agent.sql_integer("SELECT CAST(max(n) AS INT) FROM stream_meter") == last;
    })) << agent.log();
    return agent.sql_integer("SELECT CAST(sum(n) AS INT) FROM stream_meter");
  }

 private:
  const std::string port_;

 public:
  test::Member& agent;
};

TEST(MqttInput, StoresEachMessageOnceAcrossRestarts) {
  DUNLIN_OPEN_FLEET(fleet);
  const Meter meter(fleet, "");
  DUNLIN_ASSERT_OK(meter.agent.start());
  ASSERT_EQ(meter.sum_after(1), 1);
  meter.agent.stop();
  meter.publish(10, "1");
  meter.publish(100, "1");
  DUNLIN_ASSERT_OK(meter.agent.start());
  ASSERT_EQ(meter.sum_after(100), 111);
  meter.agent.stop();
  meter.publish(1000, "0");  // the broker does not queue this one, but retains it
  DUNLIN_ASSERT_OK(meter.agent.start());
  ASSERT_EQ(meter.sum_after(1000), 1111);
  meter.agent.stop();
  DUNLIN_ASSERT_OK(meter.agent.start());
  meter.publish(10'000, "1");
  EXPECT_EQ(meter.sum_after(10'000), 11'111);
}

TEST(MqttInput, KnowsARetainedMessageWithATimeAfterACrash) {
  DUNLIN_OPEN_FLEET(fleet);
  const Meter meter(fleet, "time = 'at'\npersistent_session = false\n");
  DUNLIN_ASSERT_OK(meter.agent.start());
  ASSERT_EQ(meter.sum_after(1), 1);
  meter.agent.kill();
  DUNLIN_ASSERT_OK(meter.agent.start());
  ASSERT_TRUE(test::eventually([&] { return meter.agent.get("/readyz").status == 200; }));
  meter.publish(10, "1");
  EXPECT_EQ(meter.sum_after(10), 11);
}

TEST(Reload, LeavesUnchangedInputsRunning) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::Desk desk(fleet);
  const auto announcing = [](const std::string& id) {
    return "[[input]]\ntype = 'exec'\nid = '" + id + "'\nstream = '" + id +
           "'\ninterval = '1h'\ncommand = ['echo', '{\"n\": 1}']\n";
  };
  test::Member& pump = fleet.add_agent(
      "pump", {.track_keys = "flush_interval = '20ms'\n",
               .more = announcing("same") + announcing("set") + announcing("edited")});
  const auto starts = [&](const std::string& id) {
    return pump.sql_integer("SELECT count(*) FROM stream_" + id);
  };
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(desk.does({"setting", "set", "pump", "input.set.interval=2h"}));
  ASSERT_TRUE(desk.sees({"setting", "diff", "pump"}, "2h,2h,device:pump,applied"));
  ASSERT_TRUE(test::eventually([&] { return starts("set") == 2; }));
  for (const int edits : {1, 2}) {
    pump.configure([&](test::Member::Options& options) {
      options.more += edits == 1 ? "timeout = '9s'\n" : "format = 'json'\n";
    });
    DUNLIN_ASSERT_OK(pump.reload());
    ASSERT_TRUE(test::eventually([&] { return starts("edited") == 1 + edits; }));
  }
  EXPECT_EQ(pump.stop(), 0);
  EXPECT_EQ(starts("same"), 1);
  EXPECT_EQ(starts("set"), 2);
}

}  // namespace
}  // namespace dunlin
