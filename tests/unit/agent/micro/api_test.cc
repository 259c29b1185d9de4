#include "tests/support/vectors/golden.h"
#include "tests/unit/agent/micro/rig.h"

namespace dunlin::test {
namespace {

class MicroApi : public testing::Test, public MicroRig {
 protected:
  void SetUp() override { ASSERT_EQ(boot(), DUNLIN_MICRO_OK); }

  // Sends all that is due, and keeps the gateway's answers back.
  void send_all() {
    for (int i = 0; i < 100 && send() == 0; ++i) continue;
  }

  // Delivers a message with each bit flipped, cut short, and from the wrong senders.
  void forge(const replication::Message& message) {
    const std::string sender = gateway.node();
    Bytes genuine = gateway.sign(message);
    const bool signs_envelope = std::holds_alternative<replication::Ack>(message);
    for_each_flip(genuine, [&](const Bytes& flipped, size_t bit) {
      if (signs_envelope || bit >= 5 * 8) receive(sender, flipped);
    });
    EXPECT_EQ(receive(node_id_of(identity.gateways[1]).to_string(), genuine),
              DUNLIN_MICRO_BAD_MESSAGE);
    ModelGateway stranger;
    stranger.key.back() ^= 1;
    EXPECT_EQ(receive(stranger.node(), stranger.sign(message)), DUNLIN_MICRO_OK);
    EXPECT_EQ(receive(sender, stranger.sign(message)), DUNLIN_MICRO_BAD_MESSAGE);
    while (!genuine.empty()) {
      genuine.pop_back();
      EXPECT_EQ(receive(sender, genuine), DUNLIN_MICRO_BAD_MESSAGE);
    }
  }

  dunlin_micro_result open_with(std::vector<dunlin_micro_field> fields) {
    own_fields_ = std::move(fields);
    own_stream_ = {"s", own_fields_.data(), own_fields_.size()};
    config.streams = &own_stream_;
    config.stream_count = 1;
    return open();
  }

 private:
  std::vector<dunlin_micro_field> own_fields_;
  dunlin_micro_stream own_stream_{};
};

TEST_F(MicroApi, SendsTheNewestReadingsFirstAndEachOnce) {
  append_many(700);
  EXPECT_EQ(audit().arrived, 700U);
  Seq next = 700;
  for (const Interval& entries : gateway.arrivals)
    EXPECT_EQ(entries.last, std::exchange(next, entries.first - 1));
}

TEST_F(MicroApi, AnyNamedGatewayServesEvenWithoutTheTime) {
  gateway.key = identity.gateways[1];
  gateway.tells_time = false;
  append_many(5);
  EXPECT_EQ(audit().untimed, 5U);
  set_time();
  EXPECT_EQ(audit().untimed, 0U);
}

TEST_F(MicroApi, OnlyAGenuineAckOfThisRunCounts) {
  set_time();
  append_many(5);
  connect();
  send_all();
  answer();
  send_all();
  const replication::Ack former = gateway.make_ack();
  wake();
  connect();
  send_all();
  const Bytes image = flash.bytes;
  const replication::Ack genuine = gateway.make_ack();
  forge(genuine);
  replication::Ack foreign = genuine;
  foreign.origin.bytes[0] ^= 1;
  for (const auto& ack : {former, foreign}) receive(gateway.node(), gateway.sign(ack));
  EXPECT_FALSE(status().confirmed);
  foreign = genuine;
  for (auto& item : foreign.logs) item.log.epoch.value += 1;
  receive(gateway.node(), gateway.sign(foreign));
  EXPECT_FALSE(status().confirmed);
  EXPECT_EQ(status().pending, 5U);
  EXPECT_TRUE(flash.bytes == image);
  receive(gateway.node(), gateway.sign(genuine));
  EXPECT_EQ(status().pending, 0U);
}

TEST_F(MicroApi, AReplayedAckDeclaresNoDeliveredReadingLost) {
  append_many(5);
  deliver();
  const Bytes old = gateway.sign(gateway.make_ack());
  for (int i = 0; i < 4; ++i) {
    append_many(400);
    deliver();
  }
  connect();
  send_all();
  gateway.answers.clear();
  receive(gateway.node(), old);
  EXPECT_EQ(status().pending, 0U);
  send_all();
  EXPECT_TRUE(talk(1000));
  EXPECT_EQ(audit().arrived, 1605U);
  EXPECT_EQ(status().lost, 0U);
}

TEST_F(MicroApi, OnlyAGenuineAnswerSetsTheTime) {
  connect();
  send_all();
  answer();
  send_all();
  const auto genuine = std::get<replication::TimeReply>(gateway.answers.at(0));
  forge(genuine);
  replication::TimeReply wrong[] = {genuine, genuine, genuine};
  wrong[0].asker.bytes[0] ^= 1;
  wrong[1].request += 1;
  wrong[2].utc = 1'000'000;
  for (const auto& reply : wrong) receive(gateway.node(), gateway.sign(reply));
  EXPECT_EQ(status().utc_ms, 0U);
  for (int replays = 0; replays < 2; ++replays) {
    receive(gateway.node(), gateway.sign(genuine));
    EXPECT_EQ(status().utc_ms, gateway.utc_ms);
    pass(20'000);
  }
}

TEST_F(MicroApi, AClockThatGoesBackwardsBeginsANewBoot) {
  set_time();
  for (int wraps = 0; wraps < 2; ++wraps) {
    pass(uint64_t{1} << 32);
    append_many(3);
    deliver();
    restart_clock();
    append_many(3);
    EXPECT_EQ(status().utc_ms, 0U);
    EXPECT_TRUE(talk(20));
    EXPECT_EQ(status().utc_ms, gateway.utc_ms);
  }
  EXPECT_EQ(audit().untimed, 0U);
}

TEST_F(MicroApi, AClockThatShowsUtcDatesReadingsThroughPowerGating) {
  for (const int64_t error_ms : {-5000, 0, 5000}) {
    MicroRig rig;
    rig.boot();
    rig.clock_ms = rig.gateway.utc_ms + static_cast<uint64_t>(error_ms);
    for (int start = 0; start < 300; ++start) {
      rig.pass(60'000);
      ASSERT_EQ(rig.wake(), DUNLIN_MICRO_OK);
      rig.append_many(1);
      if (start == 100 && error_ms != 0) rig.deliver();
    }
    const Outcome outcome = rig.audit();
    EXPECT_EQ(outcome.arrived - outcome.untimed, 300U);
    EXPECT_LE(rig.status().utc_ms - rig.gateway.utc_ms, 1U);  // an offset of 0 is stored as 1
  }
}

TEST_F(MicroApi, WarnsOfAClockThatIsOffByMoreThanItsDrift) {
  const auto problems_after = [&](int64_t error_s) {
    pass(1'600'000);  // allows 160 s
    gateway.utc_ms += static_cast<uint64_t>(error_s * 1000);
    wake();
    deliver();
    return gateway.report.inputs.value().problems;
  };
  for (const int error_s : {9999, 150, -150}) EXPECT_TRUE(problems_after(error_s).empty());
  for (const int error_s : {170, -170}) {
    const auto problem = problems_after(error_s).at(0);
    EXPECT_EQ(problem.code, "clock_wrong");
    EXPECT_TRUE(problem.warning && problem.cause.empty());
  }
  deliver();
  EXPECT_TRUE(gateway.report.inputs.value().problems.empty());
}

TEST_F(MicroApi, RefusesBadValuesWithoutWriting) {
  const std::string huge(DUNLIN_MICRO_VALUES_BYTES_MAX - 1, 'x');
  const std::pair<dunlin_micro_type, dunlin_micro_value> cases[] = {
      {DUNLIN_MICRO_REAL, dunlin_micro_number(HUGE_VAL)},
      {DUNLIN_MICRO_REAL, dunlin_micro_text("1")},
      {DUNLIN_MICRO_INTEGER, dunlin_micro_number(1.5)},
      {DUNLIN_MICRO_INTEGER, dunlin_micro_number(1e19)},
      {DUNLIN_MICRO_DECIMAL, dunlin_micro_integer(INT64_MAX)},
      {DUNLIN_MICRO_BOOL, dunlin_micro_integer(1)},
      {DUNLIN_MICRO_TAG, dunlin_micro_bool(true)},
      {DUNLIN_MICRO_TEXT, dunlin_micro_text(huge.c_str())},
      {DUNLIN_MICRO_TEXT, dunlin_micro_text("\xc3")},
      {DUNLIN_MICRO_TEXT, dunlin_micro_text("\xc0\x80")},
      {DUNLIN_MICRO_TEXT, dunlin_micro_text("\xed\xa0\x80")},
      {DUNLIN_MICRO_TEXT, dunlin_micro_text("\xf4\x90\x80\x80")}};
  const Bytes image = flash.bytes;
  for (const auto& [type, value] : cases) {
    ASSERT_EQ(open_with({{"f", type, type == DUNLIN_MICRO_DECIMAL}}), DUNLIN_MICRO_OK);
    EXPECT_EQ(dunlin_micro_append(agent(), 0, &value, 1), DUNLIN_MICRO_BAD_VALUE) << type;
  }
  const dunlin_micro_value largest = dunlin_micro_text(huge.c_str() + 1);
  EXPECT_EQ(dunlin_micro_append(agent(), 1, &largest, 1), DUNLIN_MICRO_BAD_STREAM);
  EXPECT_EQ(dunlin_micro_append(agent(), 0, &largest, 0), DUNLIN_MICRO_BAD_VALUE);
  EXPECT_EQ(dunlin_micro_set_time(agent(), 1'760'000'000), DUNLIN_MICRO_BAD_VALUE);
  EXPECT_TRUE(flash.bytes == image);
  EXPECT_EQ(dunlin_micro_append(agent(), 0, &largest, 1), DUNLIN_MICRO_OK);
}

TEST_F(MicroApi, RefusesBadStreamsAndPorts) {
  for (const char* const name : {"", "1a", "a b", "f", static_cast<const char*>(nullptr)})
    EXPECT_EQ(open_with({{"f"}, {name}}), DUNLIN_MICRO_BAD_STREAM);
  EXPECT_EQ(open_with({}), DUNLIN_MICRO_BAD_STREAM);
  EXPECT_EQ(open_with({{"f", DUNLIN_MICRO_DECIMAL, 10}}), DUNLIN_MICRO_BAD_STREAM);
  EXPECT_EQ(open_with({{"f", DUNLIN_MICRO_REAL, 0, "\xb0"}}), DUNLIN_MICRO_BAD_STREAM);
  EXPECT_EQ(append(), DUNLIN_MICRO_NOT_OPEN);
  for (uint32_t* const size : {&port.flash_size, &port.erase_size, &port.program_size}) {
    for (const uint32_t wrong : {0U, 3U, 16384U}) {
      const uint32_t right = std::exchange(*size, wrong);
      EXPECT_EQ(open_with({{"f"}}), DUNLIN_MICRO_BAD_CONFIG);
      *size = right;
    }
  }
  port.random = [](void*, void*, size_t) { return false; };
  EXPECT_EQ(open(), DUNLIN_MICRO_CRYPTO_FAILED);
}

TEST(MicroCredentials, ReadsTheVectorThatTheCommandLineWrites) {
  const Bytes stored = read_golden("credentials.txt").at("pond");
  const auto known = read_golden("keys.txt");
  dunlin_micro_credentials pond;
  ASSERT_EQ(dunlin_micro_read_credentials(stored.data(), stored.size(), &pond), DUNLIN_MICRO_OK);
  EXPECT_STREQ(pond.fleet, "mountain");
  EXPECT_STREQ(pond.cell, "north");
  EXPECT_STREQ(pond.name, "pond");
  EXPECT_STREQ(pond.broker_host, "10.0.0.1");
  EXPECT_EQ(pond.broker_port, 8883);
  EXPECT_EQ(pond.node, to_hex(known.at("node")));
  EXPECT_EQ(to_hex({pond.certificate.data, pond.certificate.size}), "ce01");
  EXPECT_EQ(to_hex({pond.authority.data, pond.authority.size}), "ca0203");
  EXPECT_EQ(to_hex({pond.gateways.data, pond.gateways.size}), to_hex(known.at("public_key")));
}

TEST(MicroCredentials, ReadsFurtherBrokersAndRefusesTheirDamage) {
  const Bytes stored = read_golden("credentials.txt").at("two_brokers");
  dunlin_micro_credentials pond;
  ASSERT_EQ(dunlin_micro_read_credentials(stored.data(), stored.size(), &pond), DUNLIN_MICRO_OK);
  EXPECT_EQ(pond.broker_count, 2);
  std::string addresses;
  for (uint8_t index = 0; index < 3; ++index) {
    uint16_t port = 0;
    addresses += dunlin_micro_broker(&pond, index, &port);
    addresses += ":" + std::to_string(port) + " ";
  }
  EXPECT_EQ(addresses, "10.0.0.1:8883 barn:443 10.0.0.1:8883 ");
  for_each_flip(stored, [&](const Bytes& flipped, size_t bit) {
    EXPECT_EQ(dunlin_micro_read_credentials(flipped.data(), flipped.size(), &pond),
              DUNLIN_MICRO_BAD_CREDENTIALS);
    EXPECT_EQ(dunlin_micro_read_credentials(stored.data(), bit / 8, &pond),
              DUNLIN_MICRO_BAD_CREDENTIALS);
  });
}

TEST_F(MicroApi, RefusesDamagedAndNewerCredentials) {
  for_each_flip(file, [&](const Bytes& flipped, size_t bit) {
    EXPECT_EQ(dunlin_micro_read_credentials(flipped.data(), flipped.size(), &credentials),
              DUNLIN_MICRO_BAD_CREDENTIALS);
    EXPECT_EQ(dunlin_micro_read_credentials(file.data(), bit / 8, &credentials),
              DUNLIN_MICRO_BAD_CREDENTIALS);
  });
  identity.version = 2;
  EXPECT_EQ(install_credentials(), DUNLIN_MICRO_BAD_CREDENTIALS);
  EXPECT_EQ(open(), DUNLIN_MICRO_BAD_CREDENTIALS);
}

TEST_F(MicroApi, TheLargestCredentialsStreamAndReadingFitTheirMessages) {
  identity.fleet = identity.cell = std::string(64, 'c');
  identity.name = std::string(128, 'n');
  identity.certificate.resize(DUNLIN_MICRO_CERTIFICATE_MAX);
  identity.public_key.back() ^= 1;
  ASSERT_EQ(install_credentials(), DUNLIN_MICRO_OK);
  config.receive_max = UINT32_MAX;
  config.send_interval_s = 31 * 86400;
  constexpr size_t kCount = DUNLIN_MICRO_FIELDS_MAX;
  std::string names[kCount];
  std::vector<dunlin_micro_field> fields;
  for (size_t i = 0; i < kCount; ++i) {
    names[i].assign((DUNLIN_MICRO_SCHEMA_BYTES_MAX - 25 + i) / kCount - 8,
                    static_cast<char>('a' + i));
    fields.push_back({names[i].c_str(), DUNLIN_MICRO_INTEGER, 0, nullptr, DUNLIN_MICRO_COUNTER});
  }
  ASSERT_EQ(open_with(fields), DUNLIN_MICRO_OK);
  for (int64_t i = 0; i < 20; ++i) {
    const std::vector values(kCount, dunlin_micro_integer(INT64_MIN >> i % 2));
    ASSERT_EQ(dunlin_micro_append(agent(), 0, values.data(), kCount), DUNLIN_MICRO_OK);
  }
  deliver();
  EXPECT_EQ(gateway.logs[gateway.epochs.at(0)].entries.size(), 20U);
  fields[0].unit = "m";
  EXPECT_EQ(open_with(fields), DUNLIN_MICRO_BAD_STREAM);
}

}  // namespace
}  // namespace dunlin::test
