#include "common/core/replication/send/forwarder.h"

#include "common/core/log/limits.h"
#include "tests/unit/common/core/replication/gateway_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

class ForwarderTest : public GatewayTest {
 protected:
  // Starts the gateway with one peer gateway that serves other agents. If `near` is true, adds a
  // second peer that serves the same agents as our gateway.
  void start_among(bool near) {
    start_linked();
    meet(beyond_, {kCore});
    if (near) meet(near_, {kNorth, kCore});
    outputs_.clear();
  }
  // Delivers segments from `agent` and completes the resulting writes.
  void hear_stored(Peer& agent, const std::vector<SegmentRecord>& segments) {
    hear_live(agent, segments);
    serve();
  }
  void hear_forwarded(Peer& gateway, const std::vector<SegmentRecord>& segments) {
    hear_live(gateway, segments, kCore);
  }
  // Returns the Segments messages that were broadcast to the other gateways.
  std::vector<Segments> forwarded(TopicClass topic = TopicClass::live) {
    std::vector<Segments> found;
    for (Sent& sent : sent_in<Segments>(kCore)) {
      EXPECT_EQ(sent.send.topic, topic);
      EXPECT_EQ(sent.send.target, replica_->self());
      EXPECT_LE(sent.send.payload.size(), kMessageBytesMax);
      found.push_back(std::get<Segments>(std::move(sent.envelope.message)));
    }
    return found;
  }
  std::size_t count_forwarded() {
    std::size_t count = 0;
    for (const Segments& message : forwarded()) count += message.segments.size();
    return count;
  }
  // Returns an agent whose segments are normally forwarded by the other gateway instead of ours.
  Peer of_near() {
    Peer agent = of_rank(1, {near_.node()});
    hear_forwarded(near_, {meet_agent(agent)});
    outputs_.clear();
    return agent;
  }

  Peer near_{Role::gateway};
  Peer beyond_{Role::gateway};
};

TEST_F(ForwarderTest, ForwardsOnceByteForByteAndNotBeforeTheCommit) {
  start_among(false);
  Peer agent;
  meet_agent(agent);
  outputs_.clear();
  const SegmentRecord record = agent.samples(3);
  hear_live(agent, {record});
  EXPECT_EQ(count_forwarded(), 0u);
  for (const Write& write : take<Write>()) finish(write);
  const std::vector<Segments> messages = forwarded();
  ASSERT_EQ(messages.size(), 1u);
  ASSERT_EQ(messages[0].segments.size(), 1u);
  EXPECT_EQ(*messages[0].segments[0], *record.bytes);
  EXPECT_EQ(messages[0].request, 0u);
  EXPECT_EQ(messages[0].lane, Lane::live);
  hear_stored(agent, {record});  // the same segment arrives again
  pass(10min);
  EXPECT_EQ(count_forwarded(), 0u);
}

TEST_F(ForwarderTest, AFailedWriteIsNotForwarded) {
  start_among(false);
  Peer agent;
  meet_agent(agent);
  outputs_.clear();
  hear_live(agent, {agent.samples()});
  for (const Write& write : take<Write>()) fail(write);
  pass(10s);
  EXPECT_EQ(count_forwarded(), 0u);
}

TEST_F(ForwarderTest, FillsMessagesUpToTheirLimit) {
  start_among(false);
  Peer agent;
  meet_agent(agent);
  outputs_.clear();
  std::vector<SegmentRecord> many;
  for (int i = 0; i < 9; ++i) many.push_back(agent.samples(1, 15'000));
  hear_stored(agent, many);
  std::size_t segments = 0, messages = 0;
  for (const Segments& message : forwarded()) {
    std::size_t bytes = 0;
    for (const auto& each : message.segments) bytes += each->size();
    EXPECT_LE(bytes, 64u * 1024);
    segments += message.segments.size();
    messages += 1;
  }
  EXPECT_EQ(segments, 9u);
  EXPECT_LE(messages, 4u);
}

// Other gateways may not have a node's certificate yet, so it accompanies the log's first entry.
TEST_F(ForwarderTest, SendsTheCertificateWithTheBeginningOfALog) {
  close_fleet();
  start_among(false);
  Peer agent;
  meet_agent(agent);
  std::vector<Segments> messages = forwarded();
  ASSERT_EQ(messages.size(), 1u);
  EXPECT_EQ(messages[0].certificates, std::vector<Bytes>{agent.certificate});
  hear_stored(agent, {agent.define(1)});
  hear_stored(agent, {agent.samples()});
  messages = forwarded();
  ASSERT_EQ(messages.size(), 2u);
  for (const Segments& message : messages) EXPECT_TRUE(message.certificates.empty());
}

TEST_F(ForwarderTest, ForwardsNothingIfAllGatewaysServeTheCell) {
  start_linked();
  meet(near_, {kNorth, kCore});
  Peer agent;
  meet_agent(agent);
  hear_stored(agent, {agent.samples()});
  pass(10s);
  EXPECT_EQ(count_forwarded(), 0u);
  meet(beyond_, {kCore});
  Peer ours = of_rank(0, {near_.node()});
  meet_agent(ours);
  EXPECT_EQ(count_forwarded(), 1u);
}

TEST_F(ForwarderTest, ForwardsNothingThatCameThroughTheBackbone) {
  start_among(false);
  Peer agent;
  hear_forwarded(beyond_, {agent.open(), agent.samples()});
  serve();
  EXPECT_EQ(stored(agent.log()).head(), 1u);
  pass(10s);
  EXPECT_EQ(count_forwarded(), 0u);
}

// A byte-identical copy of a stored segment is dropped without being decoded.
TEST_F(ForwarderTest, TheSecondGatewayStaysSilentWhileItHearsTheFirst) {
  start_among(true);
  Peer agent = of_near();
  const SegmentRecord record = agent.samples(3);
  hear_stored(agent, {record});
  const std::uint64_t decoded = replica_->stats().decoded_bytes;
  const std::uint64_t duplicates = replica_->stats().duplicates;
  pass(500ms);
  hear_forwarded(near_, {record});
  EXPECT_EQ(replica_->stats().decoded_bytes, decoded);
  EXPECT_EQ(replica_->stats().duplicates, duplicates);
  pass(10s);
  EXPECT_EQ(count_forwarded(), 0u);
  EXPECT_EQ(stored(agent.log()).head(), 3u);
}

// With a slow disk, a gateway may receive a forwarded copy before it has stored the original.
TEST_F(ForwarderTest, TheSecondGatewayMayHearTheFirstBeforeItsOwnCommit) {
  start_among(true);
  Peer agent = of_near();
  const SegmentRecord record = agent.samples(3);
  hear_live(agent, {record});
  const std::vector<Write> writes = take<Write>();
  hear_forwarded(near_, {record});
  for (const Write& write : writes) finish(write);
  pass(10s);
  EXPECT_EQ(count_forwarded(), 0u);
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 0u) << "the first one is not held for silent";
  pass(2s);
  EXPECT_EQ(count_forwarded(), 1u);
}

TEST_F(ForwarderTest, TheSecondGatewayReplacesASilentFirstOne) {
  start_among(true);
  Peer agent = of_near();
  hear_stored(agent, {agent.samples()});
  pass(900ms);
  EXPECT_EQ(count_forwarded(), 0u);
  pass(100ms);
  EXPECT_EQ(count_forwarded(), 1u);
  // The other gateway failed to forward in time. This gateway now forwards without waiting, until
  // it sees the other one forward again.
  const SegmentRecord next = agent.samples();
  hear_stored(agent, {next});
  EXPECT_EQ(count_forwarded(), 1u);
  hear_forwarded(near_, {next});
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 0u);
}

// A gateway that was suspended waits before it forwards the segments that queued up. It may not
// have heard yet that another gateway already forwarded them.
TEST_F(ForwarderTest, ASuspendedGatewayWaitsLikeTheSecond) {
  start_among(true);
  Peer agent = of_rank(0, {near_.node()});
  meet_agent(agent);
  hear_stored(agent, {agent.samples()});
  pass(5s);
  EXPECT_GT(count_forwarded(), 0u);
  now_.mono += 10s;  // the machine is suspended
  const SegmentRecord missed = agent.samples();
  hear_stored(agent, {missed});
  EXPECT_EQ(count_forwarded(), 0u);
  hear_forwarded(near_, {missed});
  pass(2s);
  EXPECT_EQ(count_forwarded(), 0u);
  const SegmentRecord lost = agent.samples();
  hear_stored(agent, {lost});
  pass(2s);
  EXPECT_EQ(count_forwarded(), 1u) << "nobody else did it";
  pass(10s);
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 1u) << "it is as before";
}

TEST_F(ForwarderTest, ASuspendedGatewayWaitsWhileItReadsTheCopiesOfAnother) {
  start_among(true);
  Peer agent = of_rank(0, {near_.node()});
  meet_agent(agent);
  hear_stored(agent, {agent.samples()});
  pass(5s);
  outputs_.clear();
  now_.mono += 10s;
  std::vector<SegmentRecord> missed;
  for (int i = 0; i < 8; ++i) missed.push_back(agent.samples());
  hear_stored(agent, missed);
  missed.pop_back();
  for (const SegmentRecord& segment : missed) {
    pass(500ms);
    EXPECT_EQ(count_forwarded(), 0u);
    hear_forwarded(near_, {segment});
  }
  pass(1s);
  EXPECT_EQ(count_forwarded(), 1u) << "nobody else forwarded the last segment";
}

// A gateway that serves its agents alone forwards at once after its process was suspended, because
// no other gateway can have taken over.
TEST_F(ForwarderTest, ALoneSuspendedGatewayForwardsAtOnce) {
  start_among(false);
  Peer agent;
  meet_agent(agent);
  hear_stored(agent, {agent.samples()});
  pass(5s);
  outputs_.clear();
  now_.mono += 10s;
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 1u);
}

// An idle gateway must not mistake a long gap between events for a suspension of its process.
TEST_F(ForwarderTest, AnIdleGatewayWasNotSuspended) {
  start_among(true);
  Peer agent = of_rank(0, {near_.node()});
  meet_agent(agent);
  pass(40s);
  outputs_.clear();
  now_.mono += 10s;
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 1u);
}

TEST_F(ForwarderTest, TheThirdGatewayWaitsLonger) {
  start_among(true);
  Peer third{Role::gateway};
  meet(third, {kNorth, kCore});
  Peer agent = of_rank(2, {near_.node(), third.node()});
  meet_agent(agent);
  outputs_.clear();
  pass(1900ms);
  EXPECT_EQ(count_forwarded(), 0u);
  pass(100ms);
  EXPECT_EQ(count_forwarded(), 1u);
}

TEST_F(ForwarderTest, TheSecondGatewayForwardsAtOnceAfterTheWillOfTheFirst) {
  start_among(true);
  Peer agent = of_near();
  hear_stored(agent, {agent.samples()});
  Peer bystander = of_rank(0, {near_.node()});
  meet_agent(bystander);
  outputs_.clear();
  hear(TopicClass::hello, bystander.node(), bystander.hello(NodeState::down));
  pass(100ms);
  EXPECT_EQ(count_forwarded(), 0u);
  hear(TopicClass::gate, near_.node(), near_.hello(NodeState::down), kCore);
  EXPECT_EQ(count_forwarded(), 1u);
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 1u);
}

TEST_F(ForwarderTest, TheQueueIsBounded) {
  start_among(true);
  Peer agent = of_near();
  constexpr std::size_t kBound = 4 * 1024 * 1024, kSegment = 30'000;
  std::size_t heard = 0;
  while (heard < 3 * kBound / 2) {
    const SegmentRecord record = agent.samples(1, kSegment);
    hear_live(agent, {record});
    for (const Write& write : take<Write>()) finish(write);
    heard += record.bytes->size();
    outputs_.clear();
  }
  pass(1s);
  std::size_t bytes = 0;
  for (const Segments& message : forwarded()) {
    for (const auto& each : message.segments) bytes += each->size();
  }
  EXPECT_LE(bytes, kBound);
  EXPECT_GT(bytes, kBound - 2 * kSegment);
  hear_forwarded(near_, {});  // the gateway that normally forwards is back
  hear_stored(agent, {agent.samples()});
  EXPECT_EQ(count_forwarded(), 0u);
  pass(1s);
  EXPECT_EQ(count_forwarded(), 1u) << "there is room again";
}

// A gateway forwards old, fetched segments on the MQTT topic for backlog, not on the live topic.
TEST_F(ForwarderTest, KeepsTheLaneOfASegment) {
  start_among(false);
  Peer agent;
  meet_agent(agent);
  const SegmentRecord old = agent.samples(2), fresh = agent.samples(2);
  hear_stored(agent, {fresh});
  pass(1s);
  const std::vector<Fetch> fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  outputs_.clear();
  hear_answer(agent, {old}, fetches[0].request, true);
  serve();
  const std::vector<Segments> messages = forwarded(TopicClass::bulk);
  ASSERT_EQ(messages.size(), 1u);
  EXPECT_EQ(messages[0].lane, Lane::bulk);
  EXPECT_EQ(*messages[0].segments[0], *old.bytes);
}

// A disconnect discards the forwarding queue. Other gateways detect the missing segments when they
// next compare log hashes.
TEST_F(ForwarderTest, TheQueueEndsWithTheConnection) {
  start_among(true);
  Peer agent = of_near();
  Peer ours = of_rank(0, {near_.node()});
  meet_agent(ours);
  hear_stored(agent, {agent.samples()});
  hear_live(ours, {ours.samples()});
  const std::vector<Write> under_way = take<Write>();
  outputs_.clear();
  ASSERT_TRUE(step(LinkDown{}).ok());
  for (const Write& write : under_way) finish(write);
  EXPECT_EQ(count_forwarded(), 0u);
  ASSERT_TRUE(step(LinkUp{}).ok());
  meet(near_, {kNorth, kCore});
  meet(beyond_, {kCore});
  pass(10s);
  EXPECT_EQ(count_forwarded(), 0u);
}

}  // namespace
}  // namespace dunlin::replication
