// check: medium -- */Mqtt311 MqttTransportTls.SparesASilentBroker*
#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <mutex>
#include <thread>

#include "common/base/os/file_descriptor.h"
#include "dunlin/transport.h"
#include "tests/support/certificates.h"
#include "tests/support/eventually.h"
#include "tests/support/mosquitto.h"
#include "tests/support/temp_dir.h"

namespace dunlin {
namespace {

using test::Authority;
using test::eventually;
using test::Mosquitto;
using testing::HasSubstr;

// Collects the events of a transport, from any thread.
class Peer final : public TransportEvents {
 public:
  ~Peer() override {
    if (transport_) transport_->stop(true);
  }

  void start(TransportOptions options, std::vector<Transport::Subscription> subscriptions,
             Will will = {}) {
    auto transport = make_transport(std::move(options));
    ASSERT_TRUE(transport.ok()) << transport.error().message();
    transport_ = std::move(transport).value();
    const Result<void> started =
        transport_->start(*this, std::move(subscriptions), std::move(will));
    ASSERT_TRUE(started.ok()) << started.error().message();
  }

  Transport& transport() { return *transport_; }
  Result<void> say(const std::string& topic, std::string_view text, PublishOptions options = {}) {
    return transport_->publish(topic, as_bytes(text), options);
  }

  void on_connected() override { ++connected_; }
  void on_disconnected(const Error& reason) override {
    const std::lock_guard lock(mutex_);
    reasons_.push_back(reason.message());
  }
  void on_message(std::string_view topic, ByteView payload, bool retained) override {
    const std::lock_guard lock(mutex_);
    messages_.push_back(std::string(topic) + "=" + std::string(as_text(payload)) +
                        (retained ? " retained" : ""));
  }

  bool connects(int times = 1) {
    return eventually([&] { return connected_ >= times; });
  }
  bool hears(const std::string& message) {
    return eventually([&] { return std::ranges::count(messages(), message) > 0; });
  }
  // Returns the reason of the first failed or ended connection; "" if there is none.
  std::string disconnects() {
    eventually([&] { return !reasons().empty(); });
    return reasons().empty() ? "" : reasons().front();
  }
  std::vector<std::string> messages() {
    const std::lock_guard lock(mutex_);
    return messages_;
  }
  std::vector<std::string> reasons() {
    const std::lock_guard lock(mutex_);
    return reasons_;
  }
  int connected() const { return connected_; }

 private:
  std::atomic<int> connected_{0};
  std::mutex mutex_;
  std::vector<std::string> messages_;
  std::vector<std::string> reasons_;
  std::unique_ptr<Transport> transport_;
};

TransportOptions options_for(const Mosquitto& broker, const std::string& id, int protocol = 5) {
  TransportOptions options;
  options.url = broker.url();
  options.client_id = id;
  options.protocol = protocol;
  return options;
}

const PublishOptions kRetained{.qos = 1, .retain = true};

class MqttTransport : public testing::TestWithParam<int> {};
INSTANTIATE_TEST_SUITE_P(Protocols, MqttTransport, testing::Values(5, 4), [](const auto& protocol) {
  return protocol.param == 5 ? "Mqtt5" : "Mqtt311";
});

TEST_P(MqttTransport, DeliversInOrderAndKeepsRetainedMessages) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer a;
  a.start(options_for(*broker, "a", GetParam()), {{"n/+", 1}});
  ASSERT_TRUE(a.connects());
  std::vector<std::string> expected;
  for (int i = 0; i < 200; ++i) {
    expected.push_back("n/x=" + std::to_string(i));
    ASSERT_TRUE(eventually([&] { return a.say("n/x", std::to_string(i), {.qos = 1}).ok(); }));
  }
  EXPECT_TRUE(eventually([&] { return a.messages().size() == expected.size(); }));
  EXPECT_EQ(a.messages(), expected);

  ASSERT_TRUE(a.say("state", "kept", kRetained).ok());
  ASSERT_TRUE(a.say("empty", "").ok());
  Peer b;
  b.start(options_for(*broker, "b", GetParam()), {{"state", 1}, {"unused/#", 0}});
  EXPECT_TRUE(b.hears("state=kept retained"));
  EXPECT_EQ(a.reasons(), std::vector<std::string>{});
}

// Publishes repeatedly on more topics than the broker's topic alias limit, before and after a
// reconnect.
TEST_P(MqttTransport, TellsManyTopicsApart) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer a;
  a.start(options_for(*broker, "a", GetParam()), {{"#", 1}});
  std::vector<std::string> expected;
  for (int connection = 0; connection < 2; ++connection) {
    ASSERT_TRUE(a.connects(connection + 1));
    for (int i = 0; i < 75; ++i) {
      const std::string topic = "n/" + std::to_string(i % 25);
      expected.push_back(topic + "=" + std::to_string(i));
      ASSERT_TRUE(eventually([&] { return a.say(topic, std::to_string(i), {.qos = 1}).ok(); }));
    }
    EXPECT_TRUE(eventually([&] { return a.messages().size() == expected.size(); }));
    EXPECT_EQ(a.messages(), expected);
    if (connection > 0) continue;
    broker->stop();
    ASSERT_TRUE(eventually([&] { return !a.reasons().empty(); }));
    ASSERT_TRUE(broker->restart().ok());
  }
}

TEST_P(MqttTransport, OnlyAnUngracefulStopSendsTheWill) {
  DUNLIN_START_MOSQUITTO(broker);
  const Will will{"will", Bytes{'w'}, kRetained};
  Peer watcher;
  watcher.start(options_for(*broker, "watcher", GetParam()), {{"#", 1}});
  ASSERT_TRUE(watcher.connects());
  {
    Peer graceful;
    graceful.start(options_for(*broker, "graceful", GetParam()), {}, will);
    ASSERT_TRUE(graceful.connects());
    ASSERT_TRUE(graceful.say("farewell", "1").ok());
    graceful.transport().stop(true);
    EXPECT_EQ(graceful.say("farewell", "2").error().code, Errc::not_connected);
  }
  EXPECT_TRUE(watcher.hears("farewell=1"));
  Peer rude;
  rude.start(options_for(*broker, "rude", GetParam()), {}, will);
  ASSERT_TRUE(rude.connects());
  ASSERT_TRUE(rude.say("marker", "1").ok());
  EXPECT_TRUE(watcher.hears("marker=1"));
  EXPECT_EQ(watcher.messages(), (std::vector<std::string>{"farewell=1", "marker=1"}));
  rude.transport().stop(false);
  rude.transport().stop(true);
  EXPECT_TRUE(watcher.hears("will=w"));
  EXPECT_EQ(rude.reasons(), std::vector<std::string>{});
}

TEST_P(MqttTransport, ReconnectsAfterTheBrokerCrashed) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer a;
  a.start(options_for(*broker, "a", GetParam()), {{"x", 0}});
  ASSERT_TRUE(a.connects());
  broker->kill();
  EXPECT_NE(a.disconnects(), "");
  EXPECT_EQ(a.say("x", "1").error().code, Errc::not_connected);
  ASSERT_TRUE(broker->restart().ok());
  ASSERT_TRUE(a.connects(2));
  ASSERT_TRUE(a.say("x", "2").ok());
  EXPECT_TRUE(a.hears("x=2"));
}

// Switches to more topic filters than fit into one packet. Messages that match both an old and a
// new filter must not be lost.
TEST_P(MqttTransport, ListensToOtherTopicsFromNowOn) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer a;
  a.start(options_for(*broker, "a", GetParam()), {{"x/+", 1}, {"end", 1}});
  ASSERT_TRUE(a.connects());
  ASSERT_TRUE(a.say("x/7", "kept", kRetained).ok());
  ASSERT_TRUE(a.say("x/none", "1").ok());
  ASSERT_TRUE(a.hears("x/none=1"));
  std::vector<Transport::Subscription> named{{"end", 1}};
  for (int i = 0; i < 1000; ++i) named.push_back({"x/" + std::to_string(i), 1});
  a.transport().listen(named);
  EXPECT_TRUE(a.hears("x/7=kept retained"));
  const auto says = [&](const std::string& topic) {  // publishes once the send buffer has room
    return eventually([&] { return a.say(topic, "2", {.qos = 1}).ok(); });
  };
  for (int i = 0; i < 1000; ++i) ASSERT_TRUE(says("x/" + std::to_string(i)));
  ASSERT_TRUE(says("x/none"));
  ASSERT_TRUE(says("end"));
  ASSERT_TRUE(a.hears("end=2"));
  const std::vector<std::string> heard = a.messages();
  for (int i = 0; i < 1000; ++i)
    EXPECT_GT(std::ranges::count(heard, "x/" + std::to_string(i) + "=2"), 0) << i;
  EXPECT_EQ(std::ranges::count(heard, "x/none=2"), 0);
  // The new filters still apply after a reconnect.
  broker->stop();
  ASSERT_TRUE(eventually([&] { return !a.reasons().empty(); }));
  ASSERT_TRUE(broker->restart().ok());
  ASSERT_TRUE(a.connects(2));
  ASSERT_TRUE(a.say("x/none", "3").ok());
  ASSERT_TRUE(a.say("x/999", "3").ok());
  ASSERT_TRUE(a.hears("x/999=3"));
  EXPECT_EQ(std::ranges::count(a.messages(), "x/none=3"), 0);
  a.transport().listen({{"x/+", 1}});
  ASSERT_TRUE(eventually([&] {
    return a.say("x/none", "4").ok() && std::ranges::count(a.messages(), "x/none=4") > 0;
  }));
}

TEST_P(MqttTransport, TriesTheNextBrokerWhenOneIsLost) {
  DUNLIN_START_MOSQUITTO(first);
  DUNLIN_START_MOSQUITTO(second);
  TransportOptions options = options_for(*first, "a", GetParam());
  // The transport skips a broker that does not answer.
  options.more_urls = {"mqtt://127.0.0.1:" + std::to_string(test::free_port()), second->url()};
  Peer a;
  a.start(options, {{"x", 0}});
  ASSERT_TRUE(a.connects());
  Peer elsewhere;
  elsewhere.start(options_for(*second, "b", GetParam()), {});
  ASSERT_TRUE(elsewhere.connects());
  first->kill();
  ASSERT_TRUE(a.connects(2));
  ASSERT_TRUE(elsewhere.say("x", "1").ok());
  EXPECT_TRUE(a.hears("x=1"));
  // After the last broker the transport tries the first one again.
  ASSERT_TRUE(first->restart().ok());
  second->kill();
  EXPECT_TRUE(a.connects(3));
}

TEST_P(MqttTransport, RespectsTheMaximumQos) {
  DUNLIN_START_MOSQUITTO(broker);
  TransportOptions options = options_for(*broker, "a", GetParam());
  options.qos_max = 0;
  Peer a;
  a.start(options, {{"x", 1}}, {.topic = "gone", .payload = {}});
  ASSERT_TRUE(a.connects());
  ASSERT_TRUE(a.say("x", "1", {.qos = 1}).ok());
  EXPECT_TRUE(a.hears("x=1"));
  const std::string log = broker->log();
  EXPECT_NE(log.find("Received PUBLISH from a (d0, q0"), std::string::npos) << log;
  EXPECT_NE(log.find("x (QoS 0)"), std::string::npos) << log;
  EXPECT_NE(log.find("Will message specified (0 bytes) (r1, q0)"), std::string::npos) << log;
}

TEST_P(MqttTransport, LogsInWithThePasswordOnly) {
  DUNLIN_START_MOSQUITTO(broker, Mosquitto::Options{.username = "user", .password = "right"});
  TransportOptions options = options_for(*broker, "a", GetParam());
  options.username = "user";
  options.password = "wrong";
  Peer wrong;
  wrong.start(options, {});
  const std::string reason = wrong.disconnects();
  EXPECT_TRUE(reason.find("uthori") != std::string::npos ||
              reason.find("password") != std::string::npos)
      << reason;
  EXPECT_EQ(wrong.connected(), 0);
  options.password = "right";
  Peer right;
  right.start(options, {});
  EXPECT_TRUE(right.connects());
}

TEST_P(MqttTransport, ClosesAfterItsMessagesAndSwitchesTheModem) {
  DUNLIN_START_MOSQUITTO(broker);
  std::atomic<int> ons{0}, offs{0};
  TransportOptions options = options_for(*broker, "a", GetParam());
  options.power_on = [&]() -> Result<void> {
    if (++ons == 1) return {Errc::io, "no SIM card"};
    return {};
  };
  options.power_off = [&] { ++offs; };
  Peer a;
  a.start(options, {{"seen/#", 1}}, {"seen/will", Bytes{'w'}, kRetained});
  ASSERT_TRUE(a.connects());
  EXPECT_THAT(a.disconnects(), HasSubstr("no SIM card"));
  for (int i = 0; i <= 50; ++i)
    ASSERT_TRUE(a.say("seen/last", std::to_string(i), {.retain = true}).ok());
  a.transport().set_mode(Transport::Mode::closed);
  ASSERT_TRUE(eventually([&] { return offs == 1; }));
  EXPECT_THAT(a.reasons(), testing::ElementsAre(testing::_, HasSubstr("the link is closed")));
  EXPECT_EQ(a.say("x", "1").error().code, Errc::not_connected);
  EXPECT_EQ(ons, 2);

  a.transport().set_mode(Transport::Mode::kept_open);
  EXPECT_TRUE(a.hears("seen/last=50 retained") && a.hears("seen/will=w retained"));
  EXPECT_EQ(ons, 3);
  EXPECT_EQ(offs, 1);
}

TEST(MqttTransportLimits, CountsTheBytesOfAllConnections) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer a;
  a.start(options_for(*broker, "a"), {{"x", 0}});
  ASSERT_TRUE(a.connects());
  const std::uint64_t connected = a.transport().link_bytes();
  EXPECT_GT(connected, 7U * 52);
  const std::string text(20'000, 'x');
  ASSERT_TRUE(a.say("x", text).ok() && a.hears("x=" + text));
  a.transport().set_mode(Transport::Mode::closed);
  ASSERT_NE(a.disconnects(), "");
  const std::uint64_t closed = a.transport().link_bytes();
  EXPECT_GT(closed - connected, 2 * text.size() + 4 * 52);
  EXPECT_LT(closed - connected, 5 * text.size());  // TCP may repeat a packet under load

  broker->kill();
  a.transport().set_mode(Transport::Mode::open);
  ASSERT_TRUE(eventually([&] { return a.reasons().size() > 1; }));
  EXPECT_GT(a.transport().link_bytes(), closed);
}

TEST(MqttTransportLimits, KeepsTheKeepAliveThatTheBrokerDemands) {
  DUNLIN_START_MOSQUITTO(broker, {.more_configuration = "max_keepalive 10\n"});
  Peer a;
  a.start(options_for(*broker, "a"), {});
  ASSERT_TRUE(a.connects());
  EXPECT_TRUE(eventually([&] { return broker->log().find("k10)") != std::string::npos; }))
      << broker->log();
  EXPECT_EQ(a.reasons(), std::vector<std::string>{});
}

// With MQTT 5, each connection sends a topic only once.
TEST(MqttTransportLimits, NamesATopicOnceAConnection) {
  constexpr int kMessages = 200;
  const std::string topic(200, 'x');
  DUNLIN_START_MOSQUITTO(broker, {.more_configuration = "sys_interval 1\n"});
  Peer a;
  a.start(options_for(*broker, "a", 5), {{"$SYS/broker/+/received", 0}});
  ASSERT_TRUE(a.connects());
  for (int i = 0; i < kMessages; ++i)
    ASSERT_TRUE(eventually([&] { return a.say(topic, "", {.qos = 1}).ok(); }));
  const auto received = [&](const std::string& what) {
    std::int64_t last = 0;
    const std::string prefix = "$SYS/broker/" + what + "/received=";
    for (const std::string& message : a.messages())
      if (message.starts_with(prefix)) last = std::atoll(message.c_str() + prefix.size());
    return last;
  };
  ASSERT_TRUE(eventually([&] { return received("messages") > kMessages; }));
  // Only the first message carries the topic. The others carry a short topic alias, so the average
  // stays below 40 bytes.
  const auto bytes = [&] { return received("bytes"); };
  ASSERT_TRUE(eventually([&] { return bytes() > kMessages * 5; }));
  EXPECT_LT(bytes(), kMessages * 40);
}

// The broker must enforce its ACL even on messages that carry only a topic alias.
TEST_P(MqttTransport, EveryMessageNeedsTheRightToItsTopic) {
  const test::TempDir folder;
  const auto permit = [&](const std::string& topic) {
    return folder.write("acl", "topic read #\ntopic write end\ntopic write " + topic + "\n");
  };
  DUNLIN_START_MOSQUITTO(broker, {.more_configuration = "acl_file " + permit("first") + "\n"});
  Peer watcher, a;
  watcher.start(options_for(*broker, "watcher", GetParam()), {{"#", 1}});
  a.start(options_for(*broker, "a", GetParam()), {});
  ASSERT_TRUE(watcher.connects() && a.connects());
  // Publishes three messages on each topic and returns those that `watcher` receives.
  const auto heard = [&](const std::string& end) {
    const std::size_t before = watcher.messages().size();
    for (const char* text : {"1", "2", "3"}) {
      for (const char* topic : {"first", "second"}) EXPECT_TRUE(a.say(topic, text).ok());
    }
    EXPECT_TRUE(a.say("end", end).ok() && watcher.hears("end=" + end));
    std::string all;
    const std::vector<std::string> messages = watcher.messages();
    for (std::size_t i = before; i < messages.size(); ++i) all += messages[i] + " ";
    return all;
  };
  EXPECT_EQ(heard("1"), "first=1 first=2 first=3 end=1 ");
  permit("second");
  broker->reload();
  ASSERT_TRUE(
      eventually([&] { return a.say("second", "now").ok() && watcher.messages().size() > 4; }));
  ASSERT_TRUE(a.say("end", "of now").ok() && watcher.hears("end=of now"));
  EXPECT_EQ(heard("2"), "second=1 second=2 second=3 end=2 ");
}

TEST(MqttTransportLimits, RefusesMessagesAboveTheInFlightLimitWithoutWaiting) {
  DUNLIN_START_MOSQUITTO(broker);
  TransportOptions options = options_for(*broker, "a");
  options.in_flight_bytes_max = 50'000;
  Peer a;
  a.start(options, {});
  ASSERT_TRUE(a.connects());
  const std::string text(20'000, 'x');
  EXPECT_EQ(a.say("x", std::string(50'000, 'x')).error().code, Errc::too_large);
  EXPECT_EQ(a.say("x/#", text).error().code, Errc::invalid_argument);
  int sent = 0;
  Result<void> result;
  while (sent < 100'000 && (result = a.say("x", text, {.qos = 1})).ok()) ++sent;
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().code, Errc::backpressure);
  EXPECT_GE(sent, 2);
  EXPECT_TRUE(eventually([&] { return a.say("x", text, {.qos = 1}).ok(); }));
}

TEST(MqttTransportLimits, TheBrokerKeepsAHugeMessageToItself) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer reader, sender;
  reader.start(options_for(*broker, "reader"), {{"#", 1}});
  TransportOptions generous = options_for(*broker, "sender");
  generous.in_flight_bytes_max = 8 << 20;
  sender.start(generous, {});
  ASSERT_TRUE(reader.connects() && sender.connects());
  const std::string huge(5 << 20, 'x'), large(1 << 20, 'x');
  ASSERT_TRUE(eventually([&] { return sender.say("huge", huge, {.qos = 1}).ok(); }));
  ASSERT_TRUE(eventually([&] { return sender.say("large", large, {.qos = 1}).ok(); }));
  ASSERT_TRUE(reader.hears("large=" + large));
  EXPECT_EQ(reader.messages().size(), 1U);
  EXPECT_EQ(reader.reasons(), std::vector<std::string>{});
}

TEST(MqttTransportLimits, BrokerForgetsExpiredMessages) {
  DUNLIN_START_MOSQUITTO(broker);
  Peer a;
  a.start(options_for(*broker, "a"), {{"late", 1}});
  ASSERT_TRUE(a.connects());
  ASSERT_TRUE(
      a.say("short", "1", {.qos = 1, .retain = true, .expiry = std::chrono::seconds(1)}).ok());
  ASSERT_TRUE(a.say("long", "1", {.qos = 1, .retain = true, .expiry = std::chrono::hours(1)}).ok());
  EXPECT_TRUE(eventually([&] {
    Peer b;
    b.start(options_for(*broker, "b"), {{"short", 1}, {"long", 1}});
    return b.hears("long=1 retained") && b.messages().size() == 1;
  }));
}

// A fake broker that accepts the connection and answers each subscription with these codes.
// It stops reading at the first PUBLISH.
class RefusingBroker {
 public:
  explicit RefusingBroker(int protocol = 4, std::vector<std::uint8_t> codes = {0x80})
      : protocol_(protocol),
        codes_(std::move(codes)),
        listener_(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof(address);
    EXPECT_EQ(bind(listener_, reinterpret_cast<sockaddr*>(&address), size), 0);
    EXPECT_EQ(listen(listener_, 4), 0);
    EXPECT_EQ(getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &size), 0);
    port_ = ntohs(address.sin_port);
    thread_ = std::thread([this] { serve(); });
  }
  ~RefusingBroker() {
    shutdown(listener_, SHUT_RDWR);
    thread_.join();
    close(listener_);
    if (publisher_ >= 0) close(publisher_);
  }
  RefusingBroker(const RefusingBroker&) = delete;
  RefusingBroker& operator=(const RefusingBroker&) = delete;
  std::string url() const { return "mqtt://127.0.0.1:" + std::to_string(port_); }
  // Sends a packet to the client that has published.
  bool tell(const std::vector<char>& packet) {
    return publisher_ >= 0 && send(publisher_, packet.data(), packet.size(), MSG_NOSIGNAL) > 0;
  }

  std::atomic<bool> closes_at_subscribe{false};

 private:
  void serve() {
    for (int fd; (fd = accept(listener_, nullptr, nullptr)) >= 0; close(fd)) {
      std::uint8_t packet[256];
      while (recv(fd, packet, sizeof(packet), 0) > 0) {
        const int type = packet[0] >> 4;
        if (type == 8 && closes_at_subscribe) break;
        if (type == 3) {
          publisher_ = fd;
          return;
        }
        std::vector<std::uint8_t> connack{0x20, 2, 0, 0}, suback{0x90, 0, packet[2], packet[3]};
        // MQTT 5 packets also have a list of properties, here empty.
        if (protocol_ == 5) {
          connack.push_back(0);
          connack[1] = 3;
          suback.push_back(0);
        }
        suback.insert(suback.end(), codes_.begin(), codes_.end());
        suback[1] = static_cast<std::uint8_t>(suback.size() - 2);
        if (type == 1) send(fd, connack.data(), connack.size(), MSG_NOSIGNAL);
        if (type == 8) send(fd, suback.data(), suback.size(), MSG_NOSIGNAL);
      }
    }
  }

  const int protocol_;
  const std::vector<std::uint8_t> codes_;
  int listener_;
  std::atomic<int> publisher_{-1};
  std::uint16_t port_ = 0;
  std::thread thread_;
};

TEST(MqttTransportLimits, KeepsReceivingWhileTheBrokerDoesNotRead) {
  Peer a;
  RefusingBroker broker(4, {0});
  a.start({.url = broker.url(), .client_id = "a", .protocol = 4}, {{"t", 0}});
  ASSERT_TRUE(a.connects());
  const std::string text(10'000, 'x');
  for (char letter = 'a'; letter <= 'z'; ++letter) {
    while (a.say("x", text, {.qos = 0}).ok()) {
    }
    ASSERT_TRUE(eventually([&] { return broker.tell({0x30, 4, 0, 1, 't', letter}); }));
    ASSERT_TRUE(a.hears(std::string("t=") + letter));
  }
}

TEST(MqttTransportLimits, ADisconnectOfTheBrokerEndsTheConnection) {
  Peer a;
  RefusingBroker broker(5, {0});
  a.start({.url = broker.url(), .client_id = "a", .protocol = 5}, {{"t", 0}});
  ASSERT_TRUE(a.connects());
  ASSERT_TRUE(a.say("x", "hello", {.qos = 0}).ok());
  ASSERT_TRUE(eventually([&] { return broker.tell({'\xe0', 2, '\x8b', 0}); }));
  EXPECT_NE(a.disconnects().find("shutting down"), std::string::npos) << a.disconnects();
}

TEST(MqttTransportLimits, ALossWhileSubscribingIsNoRefusal) {
  RefusingBroker broker(5);
  broker.closes_at_subscribe = true;
  Peer a;
  a.start({.url = broker.url(), .client_id = "a", .protocol = 5}, {{"t", 0}});
  EXPECT_NE(a.disconnects().find(" lost"), std::string::npos) << a.disconnects();
}

TEST(MqttTransportLimits, RefusedSubscriptionIsAFailedConnection) {
  RefusingBroker broker;
  TransportOptions options;
  options.url = broker.url();
  options.client_id = "a";
  options.protocol = 4;
  Peer a;
  a.start(options, {{"forbidden/#", 1}});
  EXPECT_NE(a.disconnects().find("subscription to forbidden/# refused"), std::string::npos)
      << a.disconnects();
  EXPECT_EQ(a.connected(), 0);
  a.transport().stop(true);
}

TEST(MqttTransportLimits, SurvivesTheRefusalOfTheFirstOfSeveralFilters) {
  RefusingBroker broker(5, {0x87, 0});
  Peer a;
  a.start({.url = broker.url(), .client_id = "a"}, {{"x", 1}, {"y", 1}});
  EXPECT_THAT(a.disconnects(), HasSubstr("subscription to x refused"));
}

// The connection must fail if the SUBACK does not have exactly one return code per topic filter.
TEST(MqttTransportLimits, MismatchedSubackFailsTheConnection) {
  for (std::vector<std::uint8_t> codes : {std::vector<std::uint8_t>(100, 0), {0, 0}, {}}) {
    if (!codes.empty()) codes.back() = 0x80;
    RefusingBroker broker(5, codes);
    TransportOptions options;
    options.url = broker.url();
    options.client_id = "a";
    Peer a;
    a.start(options, {{"x", 1}, {"y", 1}, {"z", 1}});
    const std::string why = a.disconnects();
    // Paho itself closes the connection after a SUBACK without codes.
    EXPECT_NE(why.find(codes.empty() ? " lost" : "unknown filters"), std::string::npos) << why;
    EXPECT_EQ(a.connected(), 0) << codes.size();
    a.transport().stop(true);
  }
}

TEST(MqttTransportTls, TrustsItsAuthorityAndTheRightNameOnly) {
  Authority authority("ours");
  Authority stranger("another");
  const Authority::Signed server = authority.sign("server", "DNS:localhost");
  ASSERT_TRUE(authority.ok && stranger.ok);
  DUNLIN_START_MOSQUITTO(broker, Mosquitto::Options{.ca_file = authority.ca_file,
                                                    .cert_file = server.cert_file,
                                                    .key_file = server.key_file});
  TransportOptions options = options_for(*broker, "a");
  options.url = broker->url("localhost");
  options.ca_file = authority.ca_file;
  Peer right;
  right.start(options, {{"x", 0}});
  ASSERT_TRUE(right.connects());
  ASSERT_TRUE(right.say("x", "secret").ok());
  EXPECT_TRUE(right.hears("x=secret"));

  options.client_id = "b";
  options.url = broker->url("127.0.0.1");  // the certificate does not name this address
  Peer wrong_name;
  wrong_name.start(options, {});
  EXPECT_THAT(wrong_name.disconnects(), HasSubstr("certificate does not name 127.0.0.1"));
  EXPECT_EQ(wrong_name.connected(), 0);
  wrong_name.transport().stop(true);

  options.client_id = "c";
  options.url = broker->url("localhost");
  options.ca_file = stranger.ca_file;
  Peer wrong_authority;
  wrong_authority.start(options, {});
  EXPECT_THAT(wrong_authority.disconnects(), HasSubstr("certificate is not accepted"));
  EXPECT_EQ(wrong_authority.connected(), 0);
  wrong_authority.transport().stop(true);

  options.client_id = "d";
  options.ca_file = "";  // the system's store does not know our authority
  Peer system_store;
  system_store.start(options, {});
  EXPECT_THAT(system_store.disconnects(), HasSubstr("certificate is not accepted"));
  EXPECT_EQ(system_store.connected(), 0);
}

TEST(MqttTransportTls, NamesTheRefusalWhileTheBrokerIsAway) {
  TransportOptions options;
  options.url = "mqtts://127.0.0.1:1";  // another test may take a free port
  options.client_id = "a";
  Peer a;
  a.start(options, {});
  ASSERT_TRUE(eventually([&] { return a.reasons().size() >= 4; }));
  EXPECT_THAT(a.disconnects(), HasSubstr("Connection refused"));
}

// The port closes after the first connection, so a diagnosis would report "Connection refused".
TEST(MqttTransportTls, SparesASilentBrokerASecondHandshake) {
  const Authority authority("ours");
  ASSERT_TRUE(authority.ok);
  const FileDescriptor listener(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof(address);
  ASSERT_EQ(bind(listener.get(), reinterpret_cast<sockaddr*>(&address), size), 0);
  ASSERT_EQ(listen(listener.get(), 4), 0);
  ASSERT_EQ(getsockname(listener.get(), reinterpret_cast<sockaddr*>(&address), &size), 0);
  TransportOptions options;
  options.url = "mqtts://127.0.0.1:" + std::to_string(ntohs(address.sin_port));
  options.client_id = "a";
  options.ca_file = authority.ca_file;
  Peer a;
  a.start(options, {{"x", 0}});
  int fd = -1;
  ASSERT_TRUE(eventually([&] { return (fd = accept(listener.get(), nullptr, nullptr)) >= 0; }));
  const FileDescriptor silent(fd);
  ASSERT_EQ(shutdown(listener.get(), SHUT_RDWR), 0);
  ASSERT_TRUE(eventually([&] { return !a.reasons().empty(); }, std::chrono::seconds(100)));
  EXPECT_THAT(a.disconnects(), HasSubstr("no answer to the TLS handshake"));
}

TEST(MqttTransportTls, ShowsItsOwnCertificate) {
  Authority authority("ours");
  const Authority::Signed server = authority.sign("server", "IP:127.0.0.1,DNS:localhost");
  const Authority::Signed client = authority.sign("node", "DNS:node");
  ASSERT_TRUE(authority.ok);
  DUNLIN_START_MOSQUITTO(broker, Mosquitto::Options{.ca_file = authority.ca_file,
                                                    .cert_file = server.cert_file,
                                                    .key_file = server.key_file,
                                                    .require_client_certificate = true});
  TransportOptions options = options_for(*broker, "a");
  options.ca_file = authority.ca_file;
  Peer without;
  without.start(options, {});
  EXPECT_THAT(without.disconnects(), HasSubstr("refuses our certificate"));
  EXPECT_EQ(without.connected(), 0);
  without.transport().stop(true);

  options.client_id = "b";
  options.cert_file = client.cert_file;
  options.key_file = client.key_file;
  Will will{"will", Bytes{'w'}, kRetained};
  Peer with;
  with.start(options, {}, will);
  ASSERT_TRUE(with.connects());
  with.transport().stop(false);
  options.client_id = "c";
  Peer watcher;
  watcher.start(options, {{"will", 1}});
  EXPECT_TRUE(watcher.hears("will=w retained") || watcher.hears("will=w"));
}

}  // namespace
}  // namespace dunlin
