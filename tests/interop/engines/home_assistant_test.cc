#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/corrections.h"

namespace dunlin::test {
namespace {

class HomeAssistantSink : public FedByGateway {
 protected:
  void start(const std::string& keys = "", const Mosquitto::Options& options = {}) {
    auto broker = Mosquitto::start(options);
    ASSERT_TRUE(broker.ok()) << broker.error().message();
    home_ = *std::move(broker);
    keys_ =
        "type = \"home_assistant\"\ninterval = \"50ms\"\nurl = \"" + home_->url() + "\"\n" + keys;
    start_fleet(keys_);
  }
  // Returns the first messages that a new subscriber gets, like Home Assistant when it starts.
  std::string retained(const std::string& topic, int messages = 1) const {
    const std::string output = folder_.write("output", "");
    run_program({.program = "mosquitto_sub",
                 .args = {"-h", "127.0.0.1", "-p", std::to_string(home_->port()), "-t", topic, "-W",
                          "1", "-C", std::to_string(messages)},
                 .output_file = output});
    std::ostringstream text;
    text << std::ifstream(output).rdbuf();
    return text.str();
  }
  std::string state(const std::string& field) const {
    const auto json = nlohmann::json::parse(
        retained("dunlin/home/" + agent_->node() + "/air/" + field), nullptr, false);
    return json.contains("value") ? json["value"].dump() : "";
  }
  // Returns the configurations of a kind of entity, by name.
  std::map<std::string, nlohmann::json> configs(const std::string& component) const {
    std::map<std::string, nlohmann::json> found;
    std::istringstream lines(retained("homeassistant/" + component + "/+/+/config", 100));
    for (std::string line; std::getline(lines, line) && line.starts_with('{');)
      found[nlohmann::json::parse(line)["name"]] = nlohmann::json::parse(line);
    return found;
  }

  TempDir folder_;
  std::unique_ptr<Mosquitto> home_;
  std::string keys_;
};

TEST_F(HomeAssistantSink, AnnouncesEachFieldWithItsUnitAndClass) {
  start("entities_per_device = 6\n");
  post({{"stream", "air"},
        {"columns", {"time", "t", "humidity", "load", "meter", "door", "a/#+"}},
        {"units", {{"t", "Cel"}, {"humidity", "%"}, {"load", "%"}, {"meter", "kW.h"}}},
        {"rows", {{hour_ago_ * 1'000'000, 21.5, 40, 3, 7, true, std::string(300, 'x')}}}});
  ASSERT_TRUE(await_metric("readings_total", 1));
  auto sensors = configs("sensor");
  ASSERT_EQ(sensors.size(), 5U);
  nlohmann::json& t = sensors["air t"];
  EXPECT_THAT(t["unique_id"].get<std::string>(), testing::MatchesRegex("dunlin_[0-9a-f_]{49}"));
  t.erase("unique_id");
  t.erase("suggested_display_precision");
  EXPECT_EQ(t,
            nlohmann::json({{"name", "air t"},
                            {"state_topic", "dunlin/home/" + agent_->node() + "/air/t"},
                            {"value_template", "{{ value_json.value }}"},
                            {"availability_topic", "dunlin/home/status"},
                            {"device",
                             {{"identifiers", nlohmann::json::array({"dunlin_" + agent_->node()})},
                              {"name", "north"}}},
                            {"origin", {{"name", "Dunlin"}}},
                            {"state_class", "measurement"},
                            {"unit_of_measurement", "°C"},
                            {"device_class", "temperature"}}));
  EXPECT_EQ(sensors["air humidity"]["device_class"], "humidity");
  EXPECT_FALSE(sensors["air load"].contains("device_class"));
  EXPECT_EQ(sensors["air meter"]["state_class"], "total_increasing");
  EXPECT_FALSE(sensors["air a/#+"].contains("state_class"));
  EXPECT_EQ(nlohmann::json::parse(retained(sensors["air a/#+"]["state_topic"]))["value"],
            std::string(255, 'x'));
  EXPECT_EQ(configs("binary_sensor").count("air door"), 1U);
  EXPECT_EQ(state("door") + state("t"), "\"ON\"21.5");

  ASSERT_TRUE(agent_->say("air door=2i,seventh=1i\n"));
  EXPECT_TRUE(await_metric("refused_readings_total", 1));
  EXPECT_EQ(configs("binary_sensor").size(), 0U);
  EXPECT_EQ(configs("sensor").size(), 6U);
}

TEST_F(HomeAssistantSink, UsesTheUnitsAndKindsOfTheConsole) {
  start();
  for (const char* const row : {R"({"stream":"air","field":"gas","kind":"counter","unit":"L"})",
                                R"({"stream":"air","field":"vane","kind":"direction"})"})
    ASSERT_EQ(http_post(gateway_->http_port(), "/v1/metadata", row)->status, 200);
  ASSERT_EQ(gateway_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(agent_->say("air gas=1i,vane=359i\n"));
  ASSERT_TRUE(await_metric("readings_total", 1));
  auto sensors = configs("sensor");
  EXPECT_EQ(sensors["air gas"]["state_class"], "total_increasing");
  EXPECT_EQ(sensors["air gas"]["unit_of_measurement"], "L");
  EXPECT_FALSE(sensors.at("air vane").contains("state_class"));
}

TEST_F(HomeAssistantSink, FollowsCorrections) {
  start();
  ASSERT_TRUE(agent_->say("air,room=hall n=1i\nair,room=loft n=2i\nair n=3i,spike=655i\n"));
  ASSERT_TRUE(await_metric("readings_total", 3));
  ASSERT_EQ(gateway_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  correct(*gateway_, R"({"action":"delete","streams":["air"],"tags":{"room":["hall"]}})");
  correct(*gateway_, R"({"action":"rename_tag","streams":["air"],"tags":{"room":["loft"]},)"
                     R"("set":{"room":"'attic'"}})");
  correct(*gateway_, R"({"action":"update","streams":["air"],"where":"spike > 100",)"
                     R"("set":{"n":"4","spike":"NULL"}})");
  EXPECT_SOON(state("n") + " " + state("spike"), "4 null");
  const auto names = [&] {
    std::string text;
    for (const auto& [name, config] : configs("sensor")) text += name + "\n";
    return text;
  };
  EXPECT_SOON(names(), "air n\nair n (room=attic)\nair spike\n");
}

TEST_F(HomeAssistantSink, GivesEachSeriesItsEntitiesAndKeepsThemThroughAFlood) {
  start("entities_per_device = 10\n");
  const auto states = [&] {
    std::string text;
    for (const auto& [name, config] : configs("sensor")) {
      if (!name.starts_with("air")) continue;
      const auto json = nlohmann::json::parse(retained(config["state_topic"]), nullptr, false);
      text += name + " = " + (json.contains("value") ? json["value"].dump() : "") + "\n";
    }
    return text;
  };
  const auto flood = [&](int from) {
    std::string lines;
    for (int i = from; i < from + 100; ++i)
      lines += "cars,lane=" + std::to_string(i % 2) + ",plate=" + std::to_string(i) + " n=1i\n";
    return agent_->say(lines);
  };
  ASSERT_TRUE(agent_->say("air,room=hall,name=x n=1i\nair,room=loft n=2i\nair n=3i\n"));
  EXPECT_SOON(states(), "air n = 3\nair n (name=x, room=hall) = 1\nair n (room=loft) = 2\n");
  EXPECT_EQ(state("n"), "3");
  ASSERT_TRUE(flood(0) && await_metric("refused_readings_total", 93));
  EXPECT_THAT(gateway_->dunlin({"status"}).text,
              testing::HasSubstr("the stream cars of north, whose tag plate has the most values"));
  const auto before = configs("sensor");
  EXPECT_EQ(before.size(), 10U);

  ASSERT_EQ(gateway_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(flood(100) && await_metric("refused_readings_total", 100));
  ASSERT_TRUE(agent_->say("air,name=x,room=hall n=4i\n"));
  EXPECT_SOON(states(), "air n = 3\nair n (name=x, room=hall) = 4\nair n (room=loft) = 2\n");
  EXPECT_EQ(configs("sensor"), before);
}

TEST_F(HomeAssistantSink, ShowsOnlyTheNewestValueAlsoAfterRestarts) {
  start();
  count(5, 10);
  EXPECT_SOON(state("n"), "9");
  EXPECT_EQ(retained("dunlin/home/status"), "online\n");
  home_->kill();
  DUNLIN_ASSERT_OK(home_->restart());
  EXPECT_SOON(state("n"), "9");
  EXPECT_EQ(configs("sensor").size(), 1U);

  ASSERT_EQ(gateway_->stop(), 0);
  EXPECT_SOON(retained("dunlin/home/status"), "offline\n");
  DUNLIN_ASSERT_OK(gateway_->start());
  count(0, 5);
  count(7200, 7201);  // in the future
  ASSERT_TRUE(await_metric("readings_total", 5) && await_metric("refused_readings_total", 1));
  EXPECT_EQ(state("n"), "9");
}

TEST_F(HomeAssistantSink, ShowsTheCorrectionOfTheNewestPoint) {
  start();
  const auto point = [&](int value, int nanos) {
    return write("air n=" + std::to_string(value) + "i " +
                 std::to_string(hour_ago_ * 1'000'000'000 + nanos));
  };
  const auto shown = [&] {
    const auto json = nlohmann::json::parse(retained("dunlin/home/+/air/n/+"), nullptr, false);
    return json.contains("value") ? json["value"].dump() : "";
  };
  ASSERT_TRUE(point(215, 5));
  EXPECT_SOON(shown(), "215");
  ASSERT_TRUE(point(21, 5) && point(7, 4) && await_metric("readings_total", 3));
  EXPECT_EQ(shown(), "21");
  EXPECT_EQ(configs("sensor").size(), 1U);
  ASSERT_EQ(gateway_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(point(22, 5));
  EXPECT_SOON(shown(), "22");
}

TEST_F(HomeAssistantSink, StaysAvailableWhileOneGatewayLives) {
  start();
  Member& second =
      fleet_->add_gateway({.name = "second", .more = "[[sink]]\nname = \"store\"\n" + keys_});
  DUNLIN_ASSERT_OK(second.start());
  ASSERT_TRUE(await_metric("up", 1) && await_log("sink_connected", &second));
  second.kill();
  count(0, 1);
  EXPECT_SOON(state("n"), "0");
  EXPECT_SOON(retained("dunlin/home/status"), "online\n");
  gateway_->kill();
  EXPECT_SOON(retained("dunlin/home/status"), "offline\n");
}

TEST_F(HomeAssistantSink, ReportsAnAccessListThatDropsItsMessages) {
  using std::filesystem::perms;
  std::filesystem::permissions(folder_.path(), perms::owner_all | perms::others_exec);
  const std::string rights = folder_.write("acl", "topic readwrite dunlin/#\n");
  // The timeout also limits a connect, and the second Paho client of a process needs 2 s for it.
  start("timeout = \"4s\"\n", {.more_configuration = "acl_file " + rights + "\n"});
  count(0, 1);
  EXPECT_TRUE(await_log("let the gateway write and read"));
  // The log shows another cause at once, although it repeats each cause only once a minute.
  home_->kill();
  EXPECT_TRUE(eventually(
      [&] { return gateway_->log().find("no connection to the broker") != std::string::npos; },
      std::chrono::seconds(40)));
}

}  // namespace
}  // namespace dunlin::test
