#include "common/core/replication/origin/time_sync.h"

#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

constexpr UtcMicros kUtc = SegmentMaker::kStart;

class TimeSyncTest : public ReplicaTest {
 protected:
  void start_agent(bool synchronised) {
    now_.source = synchronised ? ClockSource::ntp : ClockSource::none;
    if (!synchronised) now_.utc = 86'400'000'000;  // the clock shows 1970
    ReplicaOptions options = agent_options();
    options.origin.boot = 3;
    options.origin.boot_id = "kernel";
    start(std::move(options));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    outputs_.clear();
  }
  void append_provisional() {
    Append append{kNoise, Rows(2), true, next_ticket()};
    append.rows.begin_row(now_.utc - now_.anchor_offset.count());
    append.rows.add_integer(1);
    append.rows.add_text("x");
    ASSERT_TRUE(step(std::move(append)).ok());
    ASSERT_TRUE(step(Flush{}).ok());
  }
  // Stores all writes and returns the TimeAnchors in them. An anchor maps a boot's uptime to UTC.
  std::vector<TimeAnchor> anchors() {
    std::vector<TimeAnchor> found;
    for (int i = 0; i < 3; ++i) {
      pass(5ms);
      for (const Write& write : take<Write>()) {
        for (const SegmentRecord& segment : write.segments) {
          for (const Entry& entry : segment.control) {
            for (const Op& op : entry.ops) {
              if (const auto* anchor = std::get_if<TimeAnchor>(&op)) found.push_back(*anchor);
            }
          }
        }
        finish(write);
      }
    }
    return found;
  }
  void answer(const TimeQuery& query, UtcMicros utc, bool confirmed = true) {
    hear(TopicClass::inbox, gateway_.node(),
         gateway_.time_reply(replica_->self(), query.request, utc, confirmed));
    follow_told_time();
  }
  // Plays the runtime, with a NodeClock that takes every answer.
  void follow_told_time() {
    for (const GatewayTime& told : take<GatewayTime>()) {
      now_.uncertainty = told.uncertainty;
      set_clock(told.utc, told.confirmed ? ClockSource::gateway : ClockSource::unconfirmed);
      ASSERT_TRUE(step(DeadlinePassed{}).ok());
    }
  }
  void set_clock(UtcMicros utc, ClockSource source) {
    now_.anchor_offset += Duration(utc - now_.utc);
    now_.utc = utc;
    now_.source = source;
  }
  Hello greeting() {
    EXPECT_TRUE(step(LinkDown{}).ok());
    EXPECT_TRUE(step(LinkUp{}).ok());
    const auto hellos = sent<Hello>();
    EXPECT_EQ(hellos.size(), 1u);
    return hellos.empty() ? Hello{} : hellos.back();
  }

  Peer gateway_{Role::gateway};
};

TEST_F(TimeSyncTest, TheUncertaintyIsHalfOfTheDelay) {
  start_agent(false);
  append_provisional();
  EXPECT_TRUE(anchors().empty());
  EXPECT_EQ(greeting().utc, std::nullopt);
  greet(gateway_, Role::gateway);
  const auto asked = sent<TimeQuery>();
  ASSERT_EQ(asked.size(), 1u);
  pass(300ms);
  const UtcMicros provisional = now_.utc;
  answer(asked[0], kUtc);
  const std::int64_t monotonic = now_.mono.time_since_epoch().count();
  EXPECT_EQ(anchors(),
            (std::vector<TimeAnchor>{{3, "kernel", provisional, kUtc + 150'000, 150'000}}));
  // The agent has already logged how this boot's uptime maps to UTC, and must not do so again.
  append_provisional();
  EXPECT_TRUE(anchors().empty());
  answer(asked[0], kUtc + 1'000'000'000);  // a repeated answer
  const auto utc = greeting().utc;
  ASSERT_TRUE(utc);
  EXPECT_EQ(*utc - kUtc, now_.mono.time_since_epoch().count() - monotonic + 150'000);
  append_entry();
  EXPECT_GE(greeting().hlc, Hlc::of(kUtc / 1000, 0));
  EXPECT_EQ(refusals(), 0u);
}

TEST_F(TimeSyncTest, AGatewayOfANewerMinorVersionTellsTheTime) {
  start_agent(false);
  gateway_.minor = 7;
  gateway_.later = {2, {0xf6, 0x05}};
  greet(gateway_, Role::gateway);
  const auto asked = sent<TimeQuery>();
  ASSERT_EQ(asked.size(), 1u);
  const Bytes reply = gateway_.time_reply(replica_->self(), asked[0].request, kUtc);
  Bytes altered = reply;
  altered.back() ^= 1;
  hear(TopicClass::inbox, gateway_.node(), altered);
  EXPECT_EQ(replica_->stats().refused.at("bad_signature"), 1u);
  hear(TopicClass::inbox, gateway_.node(), reply);
  follow_told_time();
  EXPECT_EQ(greeting().utc, kUtc);
  // The agent counts the unknown fields in both of the gateway's messages: greeting and time reply.
  EXPECT_EQ(replica_->stats().unknown.fields, 4u);
}

TEST_F(TimeSyncTest, OnlyTheAskedGatewayCounts) {
  start_agent(false);
  append_provisional();
  greet(gateway_, Role::gateway);
  const auto asked = sent<TimeQuery>();
  ASSERT_EQ(asked.size(), 1u);
  Peer agent(Role::agent), other(Role::gateway);
  greet(other, Role::gateway);
  const auto tell = [&](Peer& peer, std::uint64_t request) {
    hear(TopicClass::inbox, peer.node(),
         peer.time_reply(replica_->self(), request, kUtc + 5'000'000));
  };
  tell(agent, asked[0].request);
  tell(other, asked[0].request);
  tell(gateway_, asked[0].request + 1);
  TimeReply forged{replica_->self(), asked[0].request, kUtc, {}};
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(forged));
  answer(asked[0], kEarliestPlausibleUtc - 1);
  EXPECT_TRUE(anchors().empty());
  // Three time replies were refused: one from an agent, a forged one, and one from a wrong clock.
  EXPECT_EQ(refusals(), 3u);
  answer(asked[0], kUtc);
  EXPECT_EQ(anchors().size(), 1u);
}

TEST_F(TimeSyncTest, AsksTheGatewaysInTurnLessAndLessOften) {
  start_agent(false);
  Peer other(Role::gateway);
  greet(gateway_, Role::gateway);
  greet(other, Role::gateway);
  std::map<NodeId, int> asked;
  for (int i = 0; i < 600; ++i) {
    pass(1s);
    for (const Send& send : take<Send>()) asked[send.target] += send.message == "time_query";
  }
  EXPECT_NEAR(asked[gateway_.node()], asked[other.node()], 1);
  EXPECT_GE(asked[other.node()], 5);
  EXPECT_LE(asked[other.node()], 12);
}

// A delayed MQTT last will makes a running gateway look offline. The agent must resume asking it
// for the time as soon as the gateway sends its next version vector.
TEST_F(TimeSyncTest, AsksAGatewayThatReturnsWithoutAHello) {
  start_agent(false);
  greet(gateway_, Role::gateway);
  EXPECT_EQ(sent<TimeQuery>().size(), 1u);
  hear(TopicClass::gate, gateway_.node(), gateway_.hello(NodeState::down));
  pass(5min);
  EXPECT_TRUE(sent<TimeQuery>().empty());
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(Vector{}));
  greet(gateway_, Role::gateway);
  pass(2min);
  EXPECT_FALSE(sent<TimeQuery>().empty());
}

TEST_F(TimeSyncTest, ALateAnswerIsIgnored) {
  start_agent(false);
  append_provisional();
  greet(gateway_, Role::gateway);
  const auto asked = sent<TimeQuery>();
  pass(31s);
  answer(asked.at(0), kUtc);
  EXPECT_TRUE(anchors().empty());
}

TEST_F(TimeSyncTest, TheOwnClockCanAnchorABoot) {
  start_agent(false);
  append_provisional();
  EXPECT_TRUE(anchors().empty());
  set_clock(kUtc, ClockSource::ntp);
  pass(60s);  // the agent notices that its clock was set
  const auto found = anchors();
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].utc_us - found[0].monotonic_us, now_.anchor_offset.count());
  EXPECT_EQ(found[0].uncertainty_us, 1'000'000u);
  EXPECT_TRUE(sent<TimeQuery>().empty());
}

TEST_F(TimeSyncTest, WithoutReadingsOfTheBootThereIsNoAnchor) {
  start_agent(true);
  append_entry();
  EXPECT_TRUE(anchors().empty());
  append_provisional();  // a reading with only an uptime, as if the clock had not been set
  EXPECT_EQ(anchors().size(), 1u);
}

// An agent that restarts without a reboot still logs how the uptime of its earlier readings maps to
// UTC. It logs that mapping only once per boot.
TEST_F(TimeSyncTest, ARestartInTheSameBootContinues) {
  start_agent(false);
  append_provisional();
  EXPECT_TRUE(anchors().empty());
  set_clock(kUtc, ClockSource::ntp);
  ReplicaOptions options = agent_options();
  options.origin.boot = 3;
  start(options);
  ASSERT_EQ(anchors().size(), 1u);
  start(options);
  EXPECT_TRUE(anchors().empty());
}

TEST_F(TimeSyncTest, ALaterBootEstimatesTheAnchorOfOneThatEndedWithout) {
  start_agent(false);
  append_provisional();
  EXPECT_TRUE(anchors().empty());
  ReplicaOptions options = agent_options();
  options.origin.boot = 4;
  start(options);
  EXPECT_TRUE(anchors().empty());
  set_clock(kUtc, ClockSource::set);
  pass(60s);
  const auto found = anchors();
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].boot, 3u);
  EXPECT_GE(found[0].uncertainty_us, TimeAnchor::kEstimateUs);
  EXPECT_NEAR(static_cast<double>(found[0].utc_us), static_cast<double>(kUtc), 5e6);
  start(options);
  EXPECT_TRUE(anchors().empty());
}

TEST_F(TimeSyncTest, AnAgentWithoutNtpAsksAgainEveryFourHours) {
  start_agent(false);
  greet(gateway_, Role::gateway);
  answer(sent<TimeQuery>().at(0), kUtc);
  pass(4h - 1s);
  EXPECT_TRUE(sent<TimeQuery>().empty());
  greet(gateway_, Role::gateway);
  pass(5s);
  answer(sent<TimeQuery>().back(), now_.utc);
  // The gateway's clock jumps.
  gateway_.utc = now_.utc + 3'600'000'000;
  hear(TopicClass::gate, gateway_.node(), gateway_.hello());
  EXPECT_EQ(sent<TimeQuery>().size(), 1u);
}

TEST_F(TimeSyncTest, AGatewayAnswersWhileItKnowsTheTime) {
  start(gateway_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer agent;
  greet(agent, Role::agent);
  const auto ask = [&](std::uint64_t request) {
    hear(TopicClass::inbox, agent.node(), agent.wrap(TimeQuery{request}));
  };
  ask(5);
  const auto replies = sent<TimeReply>();
  ASSERT_EQ(replies.size(), 1u);
  EXPECT_EQ(replies[0].utc, now_.utc);
  EXPECT_EQ(replies[0].request, 5u);
  EXPECT_TRUE(replies[0].confirmed);
  EXPECT_EQ(replies[0].asker, agent.node());
  const Bytes statement = time_statement(replica_->self(), replies[0]);
  EXPECT_TRUE(verifier_->verify(key_->public_key(), statement, replies[0].signature).ok());
  now_.source = ClockSource::none;
  ask(6);
  EXPECT_TRUE(sent<TimeReply>().empty());
  now_.source = ClockSource::ntp;
  // The gateway signs each time response and so rate-limits them. One node must not exhaust that
  // limit.
  for (std::uint64_t n = 0; n < 1000; ++n) ask(100 + n);
  EXPECT_EQ(sent<TimeReply>().size(), 0u);
  Peer other;
  greet(other, Role::agent);
  hear(TopicClass::inbox, other.node(), other.wrap(TimeQuery{7}));
  EXPECT_EQ(sent<TimeReply>().size(), 1u);
  pass(1s);
  for (std::uint64_t n = 0; n < 1000; ++n) ask(2000 + n);
  EXPECT_EQ(sent<TimeReply>().size(), 1u);
}

TEST_F(TimeSyncTest, TheSkewComesFromTheLastFreshHello) {
  start(gateway_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer agent;
  agent.utc = now_.utc + 90'000'000;
  hear(TopicClass::hello, agent.node(), agent.hello());
  const auto skew = [&] { return known(agent.node())->skew; };
  EXPECT_EQ(skew(), 90s);
  EXPECT_EQ(known(agent.node())->synchronised, true);
  pass(10min);
  EXPECT_EQ(skew(), 90s);
  now_.utc += 90'000'000;  // the gateway corrects its own clock by 90 s
  EXPECT_EQ(skew(), 0s);
  agent.utc.reset();
  hear(TopicClass::hello, agent.node(), agent.hello());
  EXPECT_EQ(skew(), std::nullopt);
  EXPECT_EQ(known(agent.node())->synchronised, false);

  Peer old;
  old.utc = now_.utc - 5'000'000;
  EXPECT_TRUE(step(Received{TopicClass::hello, old.node(), old.hello(), true}).ok());
  // A retained message may be of any age, so it says nothing about the sender's clock.
  EXPECT_EQ(known(old.node())->synchronised, std::nullopt);
  EXPECT_EQ(known(old.node())->skew, std::nullopt);
}

class ClockCheckTest : public TimeSyncTest {
 protected:
  ClockCheckTest() {
    start(gateway_options());
    serve();
    EXPECT_TRUE(step(LinkUp{}).ok());
    agent_.utc = now_.utc - 20'000'000;
    hear(TopicClass::hello, agent_.node(), agent_.hello());
    hear_live(agent_, {agent_.open()});
    serve();
    pass(100ms);
  }
  // Answers the gateway's newest TimeQuery from a clock with `skew`. The answer takes `delay`.
  void answer(Duration skew, Duration delay) {
    const std::vector<TimeQuery> queries = sent<TimeQuery>();
    ASSERT_FALSE(queries.empty());
    TimeReply reply{replica_->self(), queries.back().request, now_.utc + skew.count(), {}};
    reply.signature = agent_.key().sign(time_statement(agent_.node(), reply)).value();
    pass(delay);
    hear(TopicClass::inbox, agent_.node(), agent_.wrap(reply));
  }
  std::optional<Duration> skew() { return known(agent_.node())->skew; }

  Peer agent_;
};

TEST_F(ClockCheckTest, ASlowHelloIsNoWrongClock) {
  EXPECT_EQ(skew(), std::nullopt);
  answer(0s, 4s);
  EXPECT_EQ(skew(), 0s);
  pass(1s);
  answer(0s, 0s);
  EXPECT_EQ(skew(), 0s);
  pass(10min);
  EXPECT_TRUE(sent<TimeQuery>().empty());
}

TEST_F(ClockCheckTest, AClockThatIsBehindIsFound) {
  answer(-20s, 10ms);
  EXPECT_LT(std::chrono::abs(skew().value() + 20s), 100ms);
  pass(10min);
  EXPECT_TRUE(sent<TimeQuery>().empty());
}

TEST_F(TimeSyncTest, PublishesHelloAfterAJumpAndForANewGateway) {
  start_agent(true);
  pass(1min);
  EXPECT_TRUE(sent<Hello>().empty());
  now_.utc += 500'000;
  pass(1min);
  EXPECT_TRUE(sent<Hello>().empty());
  now_.utc -= 3'600'000'000;
  pass(5min);  // long enough for the replica to notice the clock jump
  const auto after = sent<Hello>();
  ASSERT_EQ(after.size(), 1u);
  EXPECT_LE(std::abs(*after[0].utc - now_.utc), 301'000'000);
  greet(gateway_, Role::gateway);
  pass(3s);
  EXPECT_EQ(sent<Hello>().size(), 1u);
  greet(gateway_, Role::gateway);  // a repeated greeting needs no reply
  pass(3s);
  EXPECT_TRUE(sent<Hello>().empty());
}

TEST_F(TimeSyncTest, StampsOfPeersAdvanceTheClockByAMinuteAtMost) {
  start_agent(true);
  gateway_.hlc = Hlc::of(static_cast<std::uint64_t>(now_.utc / 1000) + 3'600'000, 0);
  greet(gateway_, Role::gateway);
  EXPECT_EQ(greeting().hlc, Hlc::of(static_cast<std::uint64_t>(now_.utc / 1000) + 60'000, 0));
}

}  // namespace
}  // namespace dunlin::replication
