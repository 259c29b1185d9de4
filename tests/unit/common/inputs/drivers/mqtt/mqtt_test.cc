#include "common/inputs/drivers/mqtt/mqtt.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <functional>
#include <random>

#include "common/inputs/drivers/mqtt/last_payloads.h"
#include "common/inputs/drivers/mqtt/topic_pattern.h"
#include "common/node/transport/mqtt/session_events.h"
#include "dunlin/transport.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

// Remembers the subscriber, so that the test can act as the broker.
struct Bus {
  std::atomic<TransportEvents*> events = nullptr;
  TransportOptions options;
  std::vector<std::string> filters;

  void publish(std::string_view topic, std::string_view payload, bool retained = false) {
    events.load()->on_message(topic, as_bytes(payload), retained);
  }
  SessionEvents& session() { return dynamic_cast<SessionEvents&>(*events.load()); }
  void deliver_queued(std::string_view payload) {
    session().on_queued("zigbee2mqtt/x", as_bytes(payload), {});
  }
};

class BusTransport final : public Transport {
 public:
  explicit BusTransport(Bus& bus) : bus_(bus) {}
  Result<void> start(TransportEvents& events, std::vector<Subscription> subscriptions,
                     Will) override {
    for (const Subscription& subscription : subscriptions) {
      bus_.filters.push_back(subscription.filter);
    }
    bus_.events = &events;
    return {};
  }
  void listen(std::vector<Subscription>) override {}
  Result<void> publish(const std::string&, ByteView, PublishOptions) override { return {}; }
  std::size_t unsent_bytes() override { return 0; }
  void stop(bool) override { bus_.events = nullptr; }

 private:
  Bus& bus_;
};

class MqttInputTest : public ::testing::Test {
 protected:
  MqttInputTest() {
    register_transport("testbus",
                       [this](TransportOptions options) -> Result<std::unique_ptr<Transport>> {
                         bus_.options = std::move(options);
                         return std::unique_ptr<Transport>(std::make_unique<BusTransport>(bus_));
                       });
  }
  std::unique_ptr<Input> input(const std::string& keys) {
    auto made = test::make_input(
        "type = \"mqtt\"\nurl = \"testbus://x\"\ntopics = [\"zigbee2mqtt/+\", "
        "\"tele/+/SENSOR\"]\n" +
        keys);
    EXPECT_THAT(made.errors, IsEmpty());
    return std::move(made.input);
  }
  void connected() {
    ASSERT_TRUE(test::eventually([&] { return bus_.events.load() != nullptr; }));
  }
  Bus bus_;
  test::FakeSink sink_;
};

TEST_F(MqttInputTest, SensorsGiveReadingsAtOnce) {
  test::InputRun run(sink_, input(""));
  connected();
  EXPECT_THAT(bus_.filters, ElementsAre("zigbee2mqtt/+", "tele/+/SENSOR"));
  bus_.publish("zigbee2mqtt/living room", R"({"temperature":21,"contact":true})");
  bus_.publish("tele/x/SENSOR", R"({"Time":"2026-01-01T00:00:00","AM2301":{"Temperature":21.5}})");
  bus_.publish("zigbee2mqtt/living room", R"({"temperature":21.5})");
  bus_.publish("zigbee2mqtt/plain", "7.25");
  bus_.publish("zigbee2mqtt/broken", "{");
  bus_.publish("zigbee2mqtt/cleared", "");
  bus_.publish("zigbee2mqtt/kept", "1", true);
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 4 && sink_.reports().size() == 1; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.lines(),
              ::testing::UnorderedElementsAre(
                  "zigbee2mqtt/living_room 1700000000000000 temperature=21 contact=true",
                  "zigbee2mqtt/living_room 1700000000000000 temperature=21.5",
                  "tele/x/SENSOR 1700000000000000 AM2301.Temperature=21.5",
                  "zigbee2mqtt/plain 1700000000000000 value=7.25"));
}

TEST_F(MqttInputTest, AnnouncementsFollowTheBaseTopic) {
  test::InputRun run(sink_, test::make_input("preset = 'zigbee2mqtt'\nurl = 'testbus://x'\n"
                                             "topics = ['z2m/kitchen']")
                                .input);
  connected();
  EXPECT_THAT(bus_.filters, ElementsAre("z2m/bridge/devices", "z2m/kitchen"));
}

TEST_F(MqttInputTest, AReadingWaitsForALargeAnnouncement) {
  std::string devices = "[";
  for (int i = 0; i < 100; ++i) {
    devices += R"({"exposes":[{"property":"voltage","unit":"mV"}],"friendly_name":"s)" +
               std::to_string(i) + R"(","description":")" + std::string(10'000, 'x') + "\"},";
  }
  devices.back() = ']';
  test::InputRun run(sink_, test::make_input("preset = 'zigbee2mqtt'\nurl = 'testbus://x'").input);
  connected();
  EXPECT_THAT(bus_.filters, ElementsAre("zigbee2mqtt/#"));
  bus_.publish("zigbee2mqtt/s1", R"({"voltage":1})", true);
  bus_.publish("zigbee2mqtt/s99", R"({"voltage":2995})");
  bus_.publish("zigbee2mqtt/stranger", R"({"voltage":230})");
  bus_.publish("zigbee2mqtt/bridge/definitions", devices);
  bus_.publish("zigbee2mqtt/bridge/devices", devices, true);
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() > 0; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.lines(),
              ElementsAre("zigbee2mqtt 1700000000000000 sensor='s99' battery_voltage=2.995",
                          "zigbee2mqtt 1700000000000000 sensor='stranger' voltage_raw=230"));
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(MqttInputTest, ATopicWaitsForItsAnnouncementOnlyOnce) {
  test::InputRun run(sink_, test::make_input("preset = 'zigbee2mqtt'\nurl = 'testbus://x'").input);
  connected();
  bus_.publish("zigbee2mqtt/old", R"({"co2":1})");
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 1; }));
  bus_.publish("zigbee2mqtt/new", R"({"co2":2})");
  bus_.publish("zigbee2mqtt/old", R"({"co2":3})");
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() > 1; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("zigbee2mqtt 1700000000000000 sensor='old' co2=1",
                                         "zigbee2mqtt 1700000000000000 sensor='old' co2=3",
                                         "zigbee2mqtt 1700000000000000 sensor='new' co2=2"));
}

TEST_F(MqttInputTest, NamesStreamsAndFieldsAsConfigured) {
  const test::TempDir dir;
  const std::string secret = dir.write("secret", "hunter2\n");
  test::InputRun run(sink_, input("stream = \"room/{1}\"\nretained = true\nusername = \"me\"\n"
                                  "password_file = \"" +
                                  secret +
                                  "\"\n[input.fields]\n"
                                  "temperature = \"t:decimal(1):Cel\"\n"));
  connected();
  EXPECT_EQ(bus_.options.password_file, secret);
  EXPECT_EQ(bus_.options.username, "me");
  EXPECT_FALSE(bus_.options.client_id.empty());
  bus_.publish("zigbee2mqtt/a", R"({"temperature":21.5,"other":1})", true);
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 1; }));
  EXPECT_TRUE(run.stop().ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("room/a 1700000000000000 topic='zigbee2mqtt/a' t=215"));
}

TEST_F(MqttInputTest, TheQueueIsBoundedAndLossIsReported) {
  test::InputRun run(sink_, input(""));
  connected();
  // Block the driver in an append while more messages arrive.
  std::mutex hold;
  std::unique_lock lock(hold);
  std::atomic<bool> hangs = false;
  sink_.set_refuse([&](const StreamSchema&) -> Result<void> {
    hangs = true;
    const std::lock_guard wait(hold);
    return {};
  });
  bus_.publish("zigbee2mqtt/a", "1");
  ASSERT_TRUE(test::eventually([&] { return hangs.load(); }));
  const std::string ten_kilobytes = "\"" + std::string(9'998, 'x') + "\"";
  for (int i = 0; i < 500; ++i) bus_.publish("zigbee2mqtt/big", ten_kilobytes);
  lock.unlock();
  // Expect the first message plus the 419 large ones that fit into the driver's 4 MiB queue.
  // Wait for each in turn, because an emulator parses them slowly.
  for (std::size_t rows = 1; rows <= 420; ++rows)
    ASSERT_TRUE(test::eventually([&] { return sink_.rows() >= rows; })) << rows;
  EXPECT_TRUE(run.stop().ok());
  EXPECT_EQ(sink_.rows(), 420u);
  ASSERT_EQ(sink_.reports().size(), 1u);
  EXPECT_EQ(sink_.reports()[0].error.code, Errc::backpressure);
  EXPECT_EQ(sink_.reports()[0].error.context.substr(0, 3), "81 ");
}

TEST(MqttInput, KeysAreChecked) {
  EXPECT_EQ(test::make_input("type = \"mqtt\"\nstream = \"{x}\"\n").errors.size(), 4u);
  const auto errors = test::make_input(
                          "type = \"mqtt\"\nurl = \"mqtts://sensors\"\ntopics = [\"#\"]\n"
                          "password_file = \"/no/password\"\nca_file = \"/no/authority\"\n"
                          "cert_file = \"/no/certificate\"\nkey_file = \"/no/key\"\n")
                          .errors;
  ASSERT_EQ(errors.size(), 3U);
  EXPECT_NE(errors[2].find("/no/authority: No such file"), std::string::npos) << errors[2];
}

TEST(StreamTemplate, BuildsStreamNamesFromTopicLevels) {
  const auto name = [](std::string_view text, std::string_view topic) {
    const auto result = StreamTemplate::from(text).value().name(topic);
    return result.ok() ? result.value() : "!" + result.error().context;
  };
  EXPECT_EQ(name("{topic}", "a/b c/d"), "a/b_c/d");
  EXPECT_EQ(name("zigbee/{1}", "a/b/c"), "zigbee/b");
  EXPECT_EQ(name("{0}-{2}", "a/b/c"), "a-c");
  EXPECT_EQ(name("fixed", "a"), "fixed");
  EXPECT_EQ(name("{1}", "a")[0], '!');
  EXPECT_EQ(name("{1}", "a/")[0], '!');
  for (const char* text : {"{", "{x}", "{-1}", "a{1"}) {
    EXPECT_FALSE(StreamTemplate::from(text).ok()) << text;
  }
}

TEST_F(MqttInputTest, EachMessageOfCsvHasItsOwnHeader) {
  test::FakeSink sink;
  test::InputRun run(sink,
                     input("format = 'csv'\nheader = true\ntime = 'at'\nstream = '{0}_{1}'\n"));
  connected();
  bus_.publish("zigbee2mqtt/hall", "at,t\n1600000000,21\n1600000001,22");
  bus_.publish("zigbee2mqtt/shed", "when,t\n1600000002,5\n");
  bus_.publish("zigbee2mqtt/pond", "level;at\r\n3;1600000003\r\n");
  ASSERT_TRUE(test::eventually([&] { return sink.rows() == 3; }));
  EXPECT_THAT(sink.lines(), ElementsAre("zigbee2mqtt_hall 1600000000000000 t=21",
                                        "zigbee2mqtt_hall 1600000001000000 t=22",
                                        "zigbee2mqtt_pond 1600000003000000 level=3"));
  ASSERT_EQ(sink.reports().size(), 1U);
  EXPECT_EQ(sink.reports()[0].where, "topic \"zigbee2mqtt/shed\"");
}

TEST_F(MqttInputTest, AMessageOfLineProtocolMayHaveSeveralLines) {
  test::FakeSink sink;
  test::InputRun run(sink, input("format = 'line_protocol'\n"));
  connected();
  bus_.publish("zigbee2mqtt/hall", "air t=21i 1600000000\nbroken\nsoil wet=true");
  ASSERT_TRUE(test::eventually([&] { return sink.rows() == 2; }));
  EXPECT_THAT(sink.lines(), ElementsAre("air 1600000000000000 topic='zigbee2mqtt/hall' t=21",
                                        ::testing::StartsWith("soil 1700000000000000 topic=")));
  ASSERT_EQ(sink.reports().size(), 1U);
  EXPECT_EQ(sink.reports()[0].where, "topic \"zigbee2mqtt/hall\":2");
}

TEST_F(MqttInputTest, LevelsOfTheTopicAndMembersAreTags) {
  auto made = test::make_input(
      "type = 'mqtt'\nurl = 'testbus://x"
      "'\ntopics = ['home/{room}/air', '$share/g/{site}/radio/#']\ntags = ['id']\n");
  ASSERT_THAT(made.errors, ::testing::IsEmpty());
  test::InputRun run(sink_, std::move(made.input));
  connected();
  EXPECT_THAT(bus_.filters, ElementsAre("home/+/air", "$share/g/+/radio/#"));
  bus_.publish("home/living room/air", R"({"id":1,"t":21,"room":5})");
  bus_.publish("north/radio/a/b", R"({"id":2,"t":4})");
  ASSERT_TRUE(test::eventually([&] { return sink_.rows() == 2; }));
  EXPECT_THAT(sink_.lines(),
              ElementsAre("home/air 1700000000000000 room='living room' id='1' t=21 room_1=5",
                          "radio/a/b 1700000000000000 site='north' id='2' t=4"));
}

// Returns the reading that an input makes of a message, without its time.
std::string reading_of(const std::string& keys, const std::string& topic,
                       const std::string& payload) {
  const auto made = test::make_input("url = 'mqtt://x'\n" + keys +
                                     (keys.starts_with("preset") ? "" : "\ntype = 'mqtt'"));
  test::FakeSink sink;
  if (!made.input || !made.input->take_sample({payload, topic}, sink).ok() || sink.rows() != 1)
    return "";
  std::string line = sink.lines().front();
  return line.erase(line.find(" 1700000000000000"), 17);
}

TEST(MqttTopics, ATagKeepsTheLevelsThatTheStreamLacks) {
  const std::string json = R"({"t":-18})";
  EXPECT_EQ(reading_of("topics = ['s/+']\nstream = 'mqtt'", "s/freezer", json),
            "mqtt topic='s/freezer' t=-18");
  EXPECT_EQ(reading_of("topics = ['s/freezer', 's/kitchen']\nstream = 'mqtt'", "s/freezer", json),
            "mqtt topic='s/freezer' t=-18");
  EXPECT_EQ(reading_of("topics = ['+/{topic}']\nstream = 'a'", "x/y", json),
            "a mqtt_topic='x/y' topic='y' t=-18");
  EXPECT_EQ(reading_of("topics = ['s/+']\nname = 'n'", "s/x", R"({"n":"air","t":1})"),
            "air topic='s/x' t=1");
  EXPECT_EQ(reading_of("preset = 'zigbee2mqtt'\ntopics = ['z/+']", "z/x", R"({"co2":1})"),
            "zigbee2mqtt topic='z/x' co2=1");
}

TEST(MqttTopics, AnInputThatMixedNothingKeepsItsSeries) {
  const std::string json = R"({"t":1})";
  EXPECT_EQ(reading_of("topics = ['s/freezer']\nstream = 'mqtt'", "s/freezer", json), "mqtt t=1");
  EXPECT_EQ(reading_of("topics = ['s/freezer']\nstream = 'mqtt'", "s/freezer", "1"),
            "mqtt value=1");
  EXPECT_EQ(reading_of("topics = ['s/#']", "s/a/b", "1"), "s/a/b value=1");
  EXPECT_EQ(reading_of("topics = ['s/+']\nstream = '{1}'", "s/a", json), "a t=1");
  EXPECT_EQ(reading_of("topics = ['$share/g/s/{room#}/x']\nstream = 'a'", "s/b/c/x", json),
            "a room='b/c' t=1");
  EXPECT_EQ(reading_of("topics = ['a/{room}/x', 'b/{room}/y']\nstream = '{0}'", "a/r/x", json),
            "a room='r' t=1");
  EXPECT_EQ(reading_of("topics = ['a/{room}', 'b/{plug}']\nstream = 's'", "a/r", json),
            "s room='r' t=1");
  EXPECT_EQ(reading_of("topics = ['s/+']\nstream = 's'\nclean.topic.drop = true", "s/a", json),
            "s t=1");
}

TEST(MqttTopics, ALevelNamesTheFieldOnlyOnRequest) {
  const auto solar = [](const std::string& pattern, const std::string& keys = "",
                        const std::string& payload = "410.5") {
    return reading_of("topics = ['" + pattern + "']\n" + keys, "solar/1164/0/power", payload);
  };
  const std::string fixed = "stream = 'pv'\n";
  EXPECT_EQ(solar("solar/{inverter}/{channel}/{_field}"),
            "solar inverter='1164' channel='0' power=410.5");
  EXPECT_EQ(solar("solar/{i}/{_field#}", "", R"({"max":1})"), "solar i='1164' 0/power.max=1");
  EXPECT_EQ(solar("solar/+/+/{_field}", fixed), "pv topic='solar/1164/0/+' power=410.5");
  EXPECT_EQ(solar("solar/#", fixed), "pv topic='solar/1164/0/power' value=410.5");
  EXPECT_EQ(solar("solar/{i}/{c}/+", fixed + "map = [{from = 'solar/*', to = 'ac_{1}'}]"),
            "pv i='1164' c='0' ac_power=410.5");
  EXPECT_EQ(solar("solar/{i}/{c}/+", fixed + "map = [{from = '*', to = 'x'}]"),
            "pv topic='solar/1164/0/power' i='1164' c='0' x=410.5");
}

TEST(MqttTopics, DifferentTopicsNeverShareAFieldOfASeries) {
  std::mt19937 random(7);
  const auto one_of = [&](std::vector<std::string> all) { return all[random() % all.size()]; };
  const auto pattern = [&] {
    return "'" + one_of({"a", "b", "+"}) + one_of({"", "/a", "/b", "/+", "/{x}"}) +
           one_of({"", "/a", "/b", "/+", "/#", "/{_field}"}) + "'";
  };
  std::size_t compared = 0;
  for (int round = 0; round < 150; ++round) {
    const std::string keys = "topics = [" + pattern() + ", " + pattern() + "]\nstream = '" +
                             one_of({"s", "{0}", "{1}", "{topic}"}) + "'";
    std::map<std::string, std::string> topics;  // by reading
    for (const std::string topic : {"a", "b", "a/a", "a/b", "b/a", "b/b", "a/a/a", "a/a/b", "a/b/a",
                                    "b/a/a", "b/b/a", "a/a/a/a", "a/a/b/a"}) {
      for (const char* const payload : {"1", R"({"t":1})"}) {
        const std::string reading = reading_of(keys, topic, payload);
        if (reading.empty()) continue;
        compared += topics.size();
        ASSERT_EQ(topics.emplace(reading, topic).first->second, topic) << keys << "\n" << reading;
      }
    }
  }
  EXPECT_GT(compared, 1000U);
}

TEST(TopicPattern, ATagTakesAWholeLevelAndANameOfItsOwn) {
  for (const char* text : {"a/{}", "{a}/{a}", "a/x{b}", "{a}{b}", "#/{a}"})
    EXPECT_FALSE(TopicPattern::from(text).ok()) << text;
}

TEST_F(MqttInputTest, ARedeliveredMessageWithItsOwnTimeCountsOnce) {
  // Runs a new input, and returns how many of the messages it has stored.
  const auto stored = [&](const std::vector<std::pair<std::string, int>>& messages) {
    const std::size_t before = sink_.rows();
    test::InputRun run(sink_, input("time = 'at'\ntimezone = 'CET-1CEST,M3.5.0,M10.5.0/3'\n"));
    connected();
    for (const auto& [time, on] : messages)
      bus_.publish("tele/x/SENSOR", R"({"at":")" + time + R"(","on":)" + std::to_string(on) + "}");
    EXPECT_TRUE(run.stop().ok());
    return sink_.rows() - before;
  };
  const std::string a = "2023-01-01", b = "2023-01-02", c = "2023-01-03";
  EXPECT_EQ(stored({{a, 1}, {a, 1}, {b, 1}, {a, 1}, {b, 1}}), 2U);
  EXPECT_EQ(stored({{a, 1}, {b, 1}, {b, 2}}), 1U) << "after a restart";
  EXPECT_EQ(stored({{c, 1}, {c, 0}, {c, 1}}), 3U);
  EXPECT_EQ(stored({{"1970-01-01", 1}, {"1970-01-01", 1}}), 2U) << "the clock is not set";
  const std::string early = "2023-10-29 02:10", late = "2023-10-29 02:40";
  EXPECT_EQ(stored({{early, 1}, {early, 1}, {late, 1}, {early, 1}, {late, 1}}), 4U);
}

// Gives an input a data directory.
class SinkWithFolder final : public InputSink {
 public:
  Stamp now() override { return log.now(); }
  Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) override {
    return log.append(schema, std::move(rows), provisional);
  }
  Result<void> append_new(const StreamSchema& schema, Rows rows) override {
    if (doubts_copies) doubted_rows += rows.size();
    return log.append_new(schema, std::move(rows));
  }
  Result<Home> home() override {
    return Home{.node = node, .folder = folder_.file("."), .memory = folder_.file("input-1")};
  }
  void report(const std::string&, const Error& error, std::uint64_t) override {
    if (error.code == Errc::timeout) ++losses;
    EXPECT_TRUE(error.code == Errc::timeout || error.code == Errc::not_connected) << error.context;
  }
  void waiting(std::optional<std::chrono::microseconds>) override {}
  void doubt_times(const std::string&) override { ++doubts; }
  void doubt_copies(bool on) override { doubts_copies = on; }

  test::FakeSink log;
  std::string node = "node";
  int doubts = 0, losses = 0;
  bool doubts_copies = false;
  std::size_t doubted_rows = 0;

 private:
  test::TempDir folder_;
};

TEST_F(MqttInputTest, ARestartChangesNeitherTimesNorWhatCountsOnce) {
  // A message such as "xa02:10=1" has a topic, a sensor, a local time and a value. The numbers are
  // the stored times in minutes of the day in UTC.
  const std::pair<std::vector<std::string>, std::vector<std::int64_t>> cases[] = {
      {{"xa02:00=1", "xa02:30=1", "xa02:00=1", "xa02:30=1"}, {0, 30, 60, 90}},
      {{"xa02:00=1", "xa02:30=1", "xa02:00=2", "xa02:30=2"}, {0, 30, 60, 90}},
      {{"xa02:00=1", "xa02:20=2", "xa02:40=3", "xa02:20=2", "xa02:40=3", "xa02:50=4"},
       {0, 20, 40, 50}},
      {{"xa01:00=1", "xa02:00=1", "xa02:00=1"}, {-60, 0, 60}},
      {{"xa03:00=1", "xb03:00=1", "xa03:00=1", "xb03:00=1"}, {120, 120}},
      {{"xa03:00=1", "ya03:00=1"}, {120, 120}},
      {{"xa03:00=1", "xa03:00=0", "xa03:00=1"}, {120, 120, 120}}};
  constexpr std::int64_t kMidnight = 1'698'537'600 / 60;
  for (const auto& [messages, wanted] : cases) {
    for (std::size_t restart = 0; restart < messages.size(); ++restart) {
      SinkWithFolder sink;
      for (const auto part :
           {std::span(messages).first(restart), std::span(messages).subspan(restart)}) {
        const auto made = input(
            "stream = 's'\ntime = 'at'\ntags = ['id']\ntimezone = 'CET-1CEST,M3.5.0,M10.5.0/3'\n");
        const std::jthread run(
            [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
        connected();
        for (const std::string& each : part) {
          bus_.publish("zigbee2mqtt/" + each.substr(0, 1),
                       R"({"id":")" + each.substr(1, 1) + R"(","at":"2023-10-29 )" +
                           each.substr(2, 5) + R"(","v":)" + each.substr(8) + "}");
        }
      }
      std::vector<std::int64_t> minutes;
      for (const std::string& line : sink.log.lines())
        minutes.push_back(std::stoll(line.substr(2)) / 60'000'000 - kMidnight);
      EXPECT_EQ(minutes, wanted) << messages.back() << " with a restart at " << restart;
    }
  }
}

TEST_F(MqttInputTest, DoubtsCopiesAfterACrashUnlessTheyAreRetained) {
  SinkWithFolder sink;
  const auto made = input("time = 'at'\nretained = true\n");
  {
    const std::jthread run(
        [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
    connected();
    bus_.publish("zigbee2mqtt/x", R"({"v":1,"at":"2023-01-01"})");
    bus_.publish("zigbee2mqtt/y", R"({"v":2,"at":"2023-01-01"})", true);
  }
  EXPECT_EQ(sink.doubted_rows, 1U);
}

TEST_F(MqttInputTest, StoresARetainedStateOnlyIfItHasChanged) {
  SinkWithFolder sink;
  using Messages = std::vector<std::pair<std::string, bool>>;  // with their flag `retained`
  const auto stored_of = [&](const Messages& messages) {
    const auto before = std::ssize(sink.log.lines());
    const auto made = input("stream = 's'\nclean.topic.drop = true\nclean.mode.kind = 'state'\n");
    {
      const std::jthread run(
          [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
      connected();
      for (const auto& [payload, retained] : messages)
        bus_.publish("zigbee2mqtt/x", payload, retained);
    }
    std::vector<std::string> lines = sink.log.lines();
    lines.erase(lines.begin(), lines.begin() + before);
    for (std::string& line : lines) line.erase(0, line.find(' ', 2) + 1);
    return lines;
  };
  const std::string dry = R"({"wet":false,"mode":1,"t":20})",
                    wet = R"({"wet":true,"mode":1,"t":9})";
  // Only the first reading of a series has retained measurements.
  EXPECT_THAT(stored_of({{dry, true}}), ElementsAre("wet=false mode=1 t=20"));
  EXPECT_THAT(stored_of({{dry, true}, {R"({"t":5})", true}, {"{", true}}), IsEmpty());
  EXPECT_THAT(stored_of({{R"({"wet":false,"mode":2})", true}}), ElementsAre("mode=2"));
  // The broker sends its retained message again after each reconnection.
  EXPECT_THAT(stored_of({{dry, false}, {dry, true}, {wet, true}, {wet, true}}),
              ElementsAre("wet=false mode=1 t=20", "wet=true"));
}

TEST_F(MqttInputTest, ARetainedMeasurementBeginsASeriesAndRepeatsNone) {
  SinkWithFolder sink;
  const auto rows_of = [&](const std::string& topic, const std::string& value, bool retained) {
    const std::size_t before = sink.log.lines().size();
    const auto made = input("");
    {
      const std::jthread run(
          [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
      connected();
      bus_.publish(topic, value, retained);
    }
    return sink.log.lines().size() - before;
  };
  EXPECT_EQ(rows_of("zigbee2mqtt/x", "1", true), 1U);
  EXPECT_EQ(rows_of("zigbee2mqtt/x", "2", true), 0U);
  EXPECT_EQ(rows_of("zigbee2mqtt/y", "3", false), 1U);
  EXPECT_EQ(rows_of("zigbee2mqtt/y", "4", true), 0U);
  // An input that has lost its list takes no series for new.
  ASSERT_EQ(std::remove((sink.home()->memory + ".series").c_str()), 0);
  EXPECT_EQ(rows_of("zigbee2mqtt/x", "5", true), 0U);
  EXPECT_EQ(rows_of("zigbee2mqtt/x", "6", true), 0U);
}

TEST_F(MqttInputTest, ARetainedStateBeginsAnAlarmButEndsNone) {
  SinkWithFolder sink;
  const auto rows_of = [&](const std::string& leak, bool retained) {
    const std::size_t before = sink.log.lines().size();
    const auto made = input("");
    {
      const std::jthread run(
          [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
      connected();
      bus_.publish("zigbee2mqtt/x", R"({"water_leak":)" + leak + "}", retained);
    }
    return sink.log.lines().size() - before;
  };
  // The clock stands still, so without a further field the last row would be a copy of this one.
  EXPECT_EQ(rows_of("true,\"t\":9", false), 1U);
  EXPECT_EQ(rows_of("false", true), 0U);
  EXPECT_EQ(rows_of("false", false), 1U);
  EXPECT_EQ(rows_of("true", true), 1U);
}

TEST(MqttLastAlarms, KnowsWhatABrokerBringsBackAfterAPowerCut) {
  const test::TempDir folder;
  const auto keeps = [&](bool smoke, std::string_view payload, int minute, bool retained) {
    LastAlarms alarms;  // each run ends in a crash
    alarms.open(folder.file("alarms"));
    formats::Reading reading;
    reading.add_boolean("smoke", smoke);
    alarms.sift({"hall", payload, minute * UtcMicros{60'000'000}, retained}, reading);
    EXPECT_TRUE(alarms.save().ok());
    return !reading.values.empty();
  };
  EXPECT_TRUE(keeps(true, "first", 1, false));
  EXPECT_FALSE(keeps(false, "clear", 2, true));
  EXPECT_TRUE(keeps(false, "clear", 3, false));
  EXPECT_FALSE(keeps(true, "first", 4, true));
  EXPECT_TRUE(keeps(true, "second", 5, true));
  EXPECT_TRUE(keeps(false, "clear", 6, false));
  EXPECT_TRUE(keeps(true, "second", 40, true));
}

TEST_F(MqttInputTest, KeepsTheFirstTagOfEachAddress) {
  SinkWithFolder sink;
  using Names = std::map<std::string, std::string>;  // by address
  const auto list = [&](const Names& names) {
    std::string text;
    for (const auto& [address, name] : names)
      text += R"(,{"ieee_address":")" + address + R"(","friendly_name":")" + name + "\"}";
    bus_.publish("zigbee2mqtt/bridge/devices", "[" + text.substr(1) + "]", true);
  };
  const auto send = [&](const std::string& name) {
    bus_.publish("zigbee2mqtt/" + name, R"({"co2":1})");
  };
  // Starts the input anew, and returns the tag and the name of each reading.
  const auto stored_of = [&](const std::function<void()>& publish) {
    const auto before = std::ssize(sink.log.lines());
    const auto made = test::make_input("preset = 'zigbee2mqtt'\nurl = 'testbus://x'").input;
    {
      const std::jthread run(
          [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
      connected();
      publish();
    }
    std::vector<std::string> lines = sink.log.lines();
    lines.erase(lines.begin(), lines.begin() + before);
    for (std::string& line : lines) {
      line.erase(0, line.find('\''));
      for (const std::string part : {" co2=1", "friendly_name="}) {
        if (const auto at = line.find(part); at != line.npos) line.erase(at, part.size());
      }
    }
    return lines;
  };
  const auto swap = [&] {
    list({{"0x1", "A"}, {"0x2", "B"}});
    send("A");
    list({{"0x1", "B"}, {"0x2", "A"}});
    send("A");
  };
  EXPECT_THAT(stored_of(swap), ElementsAre("'A'", "'B' 'A'"));
  EXPECT_THAT(stored_of([&] { send("B"); }), ElementsAre("'A' 'B'"));  // the broker lacks the list
  const auto rename_while_down = [&] {
    send("A");
    list({{"0x1", "C"}, {"0x2", "D"}, {"0x3", "A"}});
    send("C");
    send("B");
    bus_.publish("zigbee2mqtt/B", R"({"smoke":true})", true);
  };
  EXPECT_THAT(stored_of(rename_while_down),
              ElementsAre("'A 0x3' 'A'", "'A' 'C'", "'zigbee2mqtt/B'"));
  const auto replace = [&] {
    list({{"0x2", "D"}, {"0x4", "0x4"}});
    list({{"0x2", "B"}, {"0x4", "C"}});
    send("C");
    send("B");
    list({{"0x1", "E"}, {"0x2", "A"}, {"0x4", "C"}});  // the old device serves elsewhere
    send("E");
    send("A");
  };
  EXPECT_THAT(stored_of(replace), ElementsAre("'A' 'C'", "'B' 'B'", "'E'", "'B' 'A'"));
}

class MqttSessionTest : public MqttInputTest {
 protected:
  // Runs an input while `broker` acts. Returns the values of the new readings.
  std::vector<std::string> run(const std::function<void()>& broker, const std::string& keys = "") {
    const std::size_t before = folder_.log.rows();
    {
      const auto made = input(keys);
      const std::jthread thread(
          [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(folder_, stop).ok()); });
      connected();
      broker();
    }
    std::vector<std::string> values;
    for (const std::string& line : folder_.log.lines())
      values.push_back(line.substr(line.find(' ', line.find(' ') + 1) + 1));
    values.erase(values.begin(), values.begin() + static_cast<std::ptrdiff_t>(before));
    return values;
  }
  void pass(std::chrono::seconds time, bool provisional = false) {
    folder_.log.set_now({folder_.now().time_us + Duration(time).count(), provisional});
  }
  void resume() {
    bus_.deliver_queued(R"({"t":1})");
    bus_.session().on_connected();
  }
  void lose_connection() { bus_.session().on_disconnected({Errc::not_connected, "lost"}); }

  static constexpr std::chrono::seconds kShort{30}, kLong{120};
  SinkWithFolder folder_;
};

TEST_F(MqttSessionTest, AnOldBacklogGivesItsStatesAndWhatHasItsOwnTime) {
  EXPECT_THAT(run([&] {
                bus_.deliver_queued(R"({"t":1,"wet":true})");
                bus_.deliver_queued(R"({"t":2,"wet":false})");
                bus_.deliver_queued(R"({"t":3,"waterLeak":1})");
                bus_.deliver_queued(R"({"t":4,"smoke":35})");
                bus_.deliver_queued(R"({"t":5,"time":"2023-01-01T00:00:00Z"})");
                bus_.session().on_connected();
                bus_.publish("zigbee2mqtt/x", R"({"t":6})");
              }),
              ElementsAre("wet=true", "wet=false", "waterLeak=1", "t=5", "t=6"));
  EXPECT_EQ(folder_.losses, 1);
  EXPECT_GT(folder_.doubts, 0);
}

TEST_F(MqttSessionTest, QueuedMeasurementsCountOnlyAfterAShortRestart) {
  const auto kept = [&] { return run([&] { resume(); }).size(); };
  run([&] {
    bus_.session().on_connected();
    pass(kLong);
  });
  pass(kShort);
  EXPECT_EQ(kept(), 1U);
  pass(kLong);
  EXPECT_EQ(kept(), 0U);
  pass(kLong);
  run([] {});
  EXPECT_EQ(kept(), 0U) << "the last run has not reached the broker";
  pass(kShort, true);
  EXPECT_EQ(kept(), 0U) << "the clock may have stood still";
}

TEST_F(MqttSessionTest, QueuedMeasurementsCountOnlyAfterAShortLossOfTheConnection) {
  for (const auto outage : {kShort, kLong}) {
    const auto values = run([&] {
      bus_.session().on_connected();
      pass(kLong);
      bus_.publish("zigbee2mqtt/x", R"({"t":0})");
      pass(outage);  // the input notices the loss late
      lose_connection();
      resume();
    });
    EXPECT_EQ(values.size(), outage == kShort ? 2U : 1U);
  }
}

TEST_F(MqttSessionTest, ACopyOfTheFolderHasItsOwnSession) {
  run([] {});
  const std::string first = bus_.options.client_id;
  run([] {}, "stream = 'other'\n");
  EXPECT_EQ(bus_.options.client_id, first);
  folder_.node = "copy";
  run([] {});
  EXPECT_NE(bus_.options.client_id, first);
}

TEST_F(MqttInputTest, DoubtsEqualMessagesFromTheRepeatedHour) {
  SinkWithFolder sink;
  for (const int doubts : {0, 1}) {
    const auto made = input("time = 'at'\ntimezone = 'CET-1CEST,M3.5.0,M10.5.0/3'\n");
    {
      const std::jthread run(
          [&](const std::stop_token& stop) { EXPECT_TRUE(made->run(sink, stop).ok()); });
      connected();
      bus_.publish("zigbee2mqtt/x", R"({"v":1,"at":"2023-10-29 02:10"})");
    }
    EXPECT_EQ(sink.doubts, doubts);
  }
}

TEST_F(MqttInputTest, ANumberMayHaveBlanksAroundIt) {
  const auto take = [&](const std::string& keys, const std::string& message) {
    Input::Sample sample;
    sample.topic = "tele/x/SENSOR";
    sample.message = message;
    EXPECT_TRUE(input(keys)->take_sample(sample, sink_).ok());
    return sink_.lines().back().substr(sample.topic.size() + 18);
  };
  const std::string csv = "format = 'csv'\nheader = true\n";
  EXPECT_EQ(take(csv,
                 "a;b;c;d;e\n"
                 R"("  50";" 1,5 ";" 007";" x";"  ")"),
            "a=50 b=1.5 c=' 007' d=' x'");
  EXPECT_EQ(take(csv + "columns = {a = 'a:int64'}\n", "a\n\" 50\""), "a=50");
  EXPECT_EQ(take(csv, "a\n\" +5\""), "a=5");
  EXPECT_EQ(take("", R"({"a":"  50"})"), "a=50");
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

}  // namespace
}  // namespace dunlin::inputs
