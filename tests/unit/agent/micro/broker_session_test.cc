#include "agent/micro/client/broker_session.h"

#include "tests/support/micro/fake_broker.h"
#include "tests/unit/agent/micro/rig.h"

namespace dunlin::test {
namespace {

using namespace std::string_literals;

struct ConnectedBoard : MicroRig {
  explicit ConnectedBoard(size_t bytes_at_once = 4096) {
    broker.read_max = broker.write_max = bytes_at_once;
    go_online();
  }

  void go_online() {
    say("");
    say(FakeBroker::kConnAck);
    EXPECT_EQ(say(FakeBroker::kSubAck), "online");
  }

  // Sends bytes to the device, lets it work, and returns its state.
  std::string say(std::string_view bytes) {
    broker.to_device += bytes;
    while (session.poll() == 0) continue;
    return session.explain();
  }

  std::string wait(uint64_t ms) {
    pass(ms);
    return say("");
  }

  uint64_t ms_until_next_attempt() {
    const uint64_t start = clock_ms;
    for (const int before = broker.connections; broker.connections == before;) wait(100);
    return clock_ms - start;
  }

  FakeBroker broker;
  dunlin_micro_result booted = boot();
  micro::BrokerSession session{agent(), broker.transport(), 30};
};

TEST(MicroBrokerSession, SendsTheSameBytesThroughANarrowTransport) {
  EXPECT_EQ(ConnectedBoard(1).broker.from_device, ConnectedBoard().broker.from_device);
}

TEST(MicroBrokerSession, PingsAndLeavesASilentBroker) {
  ConnectedBoard board;
  for (int i = 0; i < 5; ++i) {
    board.say("\xd0\0"s);
    board.broker.from_device.clear();
    EXPECT_EQ(board.wait(30'000), "online");
    EXPECT_TRUE(board.broker.from_device.starts_with("\xc0\0"s));
  }
  EXPECT_EQ(board.wait(59'000), "online");
  EXPECT_EQ(board.wait(1000), "the broker does not answer");
  board.ms_until_next_attempt();
  board.wait(60'000);
  EXPECT_FALSE(board.broker.connected);
}

TEST(MicroBrokerSession, LeavesABrokerThatTakesNothingAndTricklesAnEndlessPacket) {
  ConnectedBoard board;
  board.broker.write_max = 0;
  board.say("\x30\xff\xff\xff\x7f");
  for (int second = 0; second < 90; ++second) {
    ASSERT_EQ(board.say("x"), "online");
    board.wait(1000);
  }
  EXPECT_FALSE(board.broker.connected);
}

TEST(MicroBrokerSession, BacksOffUntilAConnectionLasts) {
  ConnectedBoard board;
  for (const uint64_t seconds : {1U, 2U, 4U, 8U, 16U, 32U, 64U, 64U, 1U}) {
    if (seconds == 1) board.say("\xd0\0"s);
    board.broker.down = true;
    EXPECT_EQ(board.say(""), "down");
    board.broker.down = false;
    const uint64_t waited = board.ms_until_next_attempt();
    EXPECT_GE(waited, seconds * 500);
    EXPECT_LE(waited, seconds * 1000);
    board.go_online();
  }
}

TEST(MicroBrokerSession, TriesTheBrokersInTurnAndBacksOffAfterEachRound) {
  ConnectedBoard board;
  const std::string more =
      "\x42"
      "b\0\1\x42"
      "c\0\1"s;
  board.credentials.more_brokers = {reinterpret_cast<const uint8_t*>(more.data()), more.size()};
  board.credentials.broker_count = 3;
  const auto after_failure = [&] {
    board.broker.down = true;
    board.say("");
    board.broker.down = false;
    const uint64_t waited = board.ms_until_next_attempt();
    return board.broker.host + (waited > 1000 ? " later" : "");
  };
  for (const char* next : {"localhost", "b", "c", "localhost later", "b"})
    EXPECT_EQ(after_failure(), next);
  board.go_online();
  board.say("\xd0\0"s);
  EXPECT_EQ(after_failure(), "b") << "an address that has worked";
  board.go_online();
  board.wait(30'000);
  EXPECT_EQ(board.wait(60'000), "the broker does not answer");
  board.ms_until_next_attempt();
  EXPECT_EQ(board.broker.host, "c");

  EXPECT_EQ(board.session.disconnect(), 0) << "a sleeper has given up on c";
  board.session.resume(1);
  board.go_online();
  EXPECT_EQ(board.broker.host, "b");
  EXPECT_EQ(board.session.disconnect(), 1);
}

TEST(MicroBrokerSession, ReconnectsWhenTheClockRestarts) {
  ConnectedBoard board;
  board.broker.down = true;
  board.wait(1'000'000);
  board.broker.down = false;
  board.restart_clock();
  board.go_online();
}

TEST(MicroBrokerSession, SkipsALargePacketInManyPolls) {
  ConnectedBoard board;
  board.broker.to_device = "\x30\x80\x80\x01" + std::string(16384, '\xff');
  board.session.poll();
  EXPECT_GT(board.broker.to_device.size(), 14000U);
  EXPECT_EQ(board.say("\xd0\0"s), "online");
}

TEST(MicroBrokerSession, RecoversFromBadPacketsAndRefusals) {
  ConnectedBoard board;
  for (const std::string& bad :
       {"\x30\0"s, "\x30\3\0\2x"s, "\x30\xff\xff\xff\xff"s, "\x32\2\0\0"s, "\x20\2\0\0"s}) {
    EXPECT_TRUE(board.say(bad).starts_with("an MQTT packet is"));
    board.ms_until_next_attempt();
    EXPECT_EQ(board.say("\x20\2\0\5"s), "the broker refuses this device");
    board.ms_until_next_attempt();
    EXPECT_EQ(board.say("\x20\2\0\0\x90\3\0\1\x80"s), "the broker refuses the subscription");
    board.ms_until_next_attempt();
    board.go_online();
  }
}

}  // namespace
}  // namespace dunlin::test
