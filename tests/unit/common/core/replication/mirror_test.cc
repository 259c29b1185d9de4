// Tests mirrors and their permissions. A mirror is an agent that replicates all logs of its cell
// (group of nodes).
#include <gmock/gmock.h>

#include "tests/unit/common/core/replication/gateway_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;
using testing::IsEmpty;
using testing::SizeIs;

// Runs the replica under test as a gateway or as a mirror (an agent that replicates others' logs).
class MirrorTest : public GatewayTest {
 protected:
  void start_mirror() {
    ReplicaOptions options = agent_options();
    options.cells = {"north"};
    options.interest.scope = Interest::Scope::cell;
    options.receiver.archives = false;
    if (closed_) {
      options.admission = simulation::make_admission(*authority_, *verifier_);
      options.certificate = simulation::fixed_certificate(
          *authority_, {key_->node(), false, options.origin.name, true});
    }
    start(std::move(options));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    outputs_.clear();
  }
  // Delivers a greeting (Hello) in which an agent claims to replicate its neighbours' logs. If
  // `admitted` is true, its certificate grants that right.
  void meet_mirror(Peer& mirror, bool admitted) {
    mirror.capabilities = {std::string(kKeepsCell)};
    mirror.certificate =
        simulation::fixed_certificate(*authority_, {mirror.node(), false, mirror.name, admitted});
    hear(TopicClass::gate, mirror.node(), mirror.hello());
    serve();
    outputs_.clear();
  }
  // Returns whether the replica answers the peer's fetch request for a log with segments.
  bool is_served(Peer& by, const LogId& log) {
    hear(TopicClass::inbox, by.node(), by.wrap(Fetch{9, 100'000, {{log, all_of(log)}}}));
    serve();
    bool found = false;
    for (const Segments& answer : sent<Segments>()) found = found || !answer.segments.empty();
    return found;
  }
  IntervalSet all_of(const LogId& log) {
    IntervalSet set;
    set.insert({1, stored(log).head()});
    return set;
  }
};

TEST_F(MirrorTest, StoresTheLogsOfItsCell) {
  start_mirror();
  Peer other{Role::agent};
  greet(other, Role::agent);
  hear_live(other, {other.open(), other.samples(3)});
  serve();
  EXPECT_EQ(stored(other.log()).head(), 3u);
  EXPECT_THAT(sent<Ack>(), IsEmpty()) << "it signs for nothing";
}

// An agent that replicates its neighbours' logs announces itself on the gateways' topic, because
// every node subscribes to that topic.
TEST_F(MirrorTest, HasItsHelloOnTheTopicOfGateways) {
  start_mirror();
  ASSERT_TRUE(step(LinkDown{}).ok());
  ASSERT_TRUE(step(LinkUp{}).ok());
  const auto sends = take<Send>();
  ASSERT_THAT(sends, SizeIs(1));
  EXPECT_EQ(sends[0].topic, TopicClass::gate);
  const Envelope envelope = decode_envelope(sends[0].payload).value();
  EXPECT_THAT(std::get<Hello>(envelope.message).capabilities,
              testing::Contains(std::string(kKeepsCell)));
}

// Fetched segments may arrive after the message that marks the fetch as done.
TEST_F(MirrorTest, TakesLateAnswers) {
  start_mirror();
  Peer other{Role::agent}, mirror{Role::agent}, member{Role::agent};
  meet_mirror(mirror, true);
  greet(member, Role::agent);
  const SegmentRecord open = other.open();
  hear_answer(member, {open}, 77);
  serve();
  EXPECT_EQ(stored(other.log(kControlTrack)).head(), 0u) << "who keeps nothing has no answers";
  hear_answer(mirror, {open}, 77);
  serve();
  EXPECT_EQ(stored(other.log(kControlTrack)).head(), 1u);
}

// An agent that stops replicating its neighbours' logs announces itself on a different MQTT topic.
// It must clear its retained announcement (Hello) on the previous topic.
TEST_F(MirrorTest, AFormerMirrorClearsItsOldHello) {
  for (const bool mirror : {true, false}) {
    if (mirror) {
      start_mirror();
    } else {
      start(agent_options());
      serve();
      ASSERT_TRUE(step(LinkUp{}).ok());
      outputs_.clear();
    }
    Peer former(Role::agent, std::shared_ptr<Signer>(std::shared_ptr<Signer>(), key_.get()));
    former.capabilities = {std::string(kKeepsCell)};
    hear(TopicClass::gate, key_->node(), former.hello());
    std::size_t cleared = 0;
    for (const Send& send : take<Send>()) {
      if (!send.payload.empty()) continue;
      EXPECT_EQ(send.topic, TopicClass::gate);
      EXPECT_EQ(send.target, key_->node());
      cleared += 1;
    }
    EXPECT_EQ(cleared, mirror ? 0u : 1u);
  }
}

TEST_F(MirrorTest, AnOrdinaryAgentStoresNothing) {
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer other{Role::agent};
  greet(other, Role::agent);
  hear_live(other, {other.open(), other.samples(3)});
  serve();
  EXPECT_THAT(store_->logs(), SizeIs(1)) << "its own";
}

// An agent that replicates its neighbours' logs does not fetch the logs that a gateway writes.
TEST_F(MirrorTest, KeepsOnlyLogsOfAgents) {
  start_mirror();
  Peer gateway{Role::gateway};
  greet(gateway, Role::gateway, {{gateway.log().epoch, kControlTrack, 1}});
  pass(5s);
  EXPECT_THAT(sent<Fetch>(), IsEmpty());
}

// A starting agent needs a peer's version vector to check that its database is not an old backup.
// If there is no gateway, a neighbour that replicates the agent's logs sends that vector.
TEST_F(MirrorTest, AnswersOriginsIfThereIsNoGateway) {
  start_mirror();
  Peer other{Role::agent};
  greet(other, Role::agent);
  EXPECT_THAT(sent<Vector>(), SizeIs(1));
  hear(TopicClass::gossip, other.node(), other.wrap(Vector{}));
  EXPECT_THAT(sent<Vector>(), SizeIs(1));
  Peer gateway{Role::gateway};
  greet(gateway, Role::gateway);
  outputs_.clear();
  hear(TopicClass::gossip, other.node(), other.wrap(Vector{}));
  EXPECT_THAT(sent<Vector>(), IsEmpty()) << "the gateway does";
}

TEST_F(MirrorTest, GetsTheLogsOfItsCellIfItsCertificateAllowsIt) {
  close_fleet();
  start_linked();
  Peer other{Role::agent};
  (void)meet_agent(other);
  for (const bool admitted : {false, true}) {
    Peer mirror{Role::agent};
    meet_mirror(mirror, admitted);
    EXPECT_EQ(is_served(mirror, other.log().control()), admitted);
    EXPECT_FALSE(is_served(mirror, LogId{key_->node(), Epoch{7}, kControlTrack}))
        << "a gateway's log is no agent's";
  }
}

TEST_F(MirrorTest, GetsNoLogsOfOtherCells) {
  ReplicaOptions options = gateway_options();
  options.cells = {"north", "south"};
  options.admission = simulation::make_admission(*authority_, *verifier_);
  options.certificate = certificate(*key_, true, options.origin.name);
  start(std::move(options));
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer here{Role::agent}, there{Role::agent}, mirror{Role::agent};
  CellIndex cell = 0;
  for (Peer* peer : {&here, &there}) {
    peer->certificate = certificate(peer->key(), false, peer->name);
    greet(*peer, Role::agent, {}, cell++);
    hear_live(*peer, {peer->open()});
    serve();
  }
  meet_mirror(mirror, true);
  EXPECT_TRUE(is_served(mirror, here.log().control()));
  EXPECT_FALSE(is_served(mirror, there.log().control()));
}

// An agent must not gain access to a node outside its group by claiming to replicate its log.
TEST_F(MirrorTest, CannotMoveANodeIntoItsCell) {
  close_fleet();
  start_linked();
  Peer beyond{Role::gateway}, mirror{Role::agent};
  meet(beyond, {kCore});
  meet_mirror(mirror, true);
  for (const auto& [name, served] : {std::pair("far@south", false), std::pair("far@north", true)}) {
    Peer far{Role::agent};
    const SegmentRecord open = far.open();
    Segments message{.lane = Lane::live, .segments = {open.bytes}};
    message.certificates = {certificate(far.key(), false, name)};
    hear(TopicClass::live, beyond.node(), beyond.wrap(message), kCore);
    serve();
    ASSERT_EQ(stored(far.log(kControlTrack)).head(), 1u);
    const Digest::Log listed{{far.log(kControlTrack), 1, open.info.after, {}}, 1};
    hear(TopicClass::inbox, mirror.node(),
         mirror.wrap(Digest{{{1}, {2}}, {}, {{{}, true, {listed}}}}));
    EXPECT_EQ(is_served(mirror, far.log(kControlTrack)), served) << name;
  }
}

// Ordinary agents must recognise mirrors (replicating agents) and serve their fetch requests.
TEST_F(MirrorTest, GetsTheLogOfAnOriginFromTheOrigin) {
  start(agent_options());
  store_entry();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer mirror{Role::agent}, stranger{Role::agent};
  EXPECT_FALSE(is_served(stranger, own()));
  meet_mirror(mirror, true);
  EXPECT_TRUE(is_served(mirror, own()));
}

// An agent ignores a version vector from an unknown peer. So it requests the vector again once that
// peer has introduced itself.
TEST_F(MirrorTest, IsAskedByAnOriginThatMeetsIt) {
  start(agent_options());
  store_entry();
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  pass(1s);
  EXPECT_THAT(sent<Vector>(), IsEmpty());
  Peer mirror{Role::agent};
  meet_mirror(mirror, true);
  pass(2s);
  EXPECT_THAT(sent<Vector>(), testing::Not(IsEmpty()));
}

// A gateway publishes its log hashes to a group of agents only if one of them replicates the
// group's logs.
TEST_F(MirrorTest, HasGatewaysCompareInItsCell) {
  close_fleet();
  start_linked();
  Peer mirror{Role::agent};
  const auto digests = [&] { return sent_in<Digest>(kNorth).size(); };
  pass(100s);
  EXPECT_EQ(digests(), 0u);
  meet_mirror(mirror, true);
  pass(10s);
  EXPECT_EQ(digests(), 1u);
}

TEST_F(MirrorTest, AMirrorOfTheFleetForwardsNothing) {
  ReplicaOptions options = agent_options();
  options.interest.scope = Interest::Scope::fleet;
  options.receiver.archives = false;
  start_linked(std::move(options));
  Peer elsewhere{Role::gateway}, agent{Role::agent};
  meet(elsewhere, {kCore});
  meet_agent(agent);
  hear_live(agent, {agent.samples()});
  serve();
  pass(5s);
  ASSERT_EQ(status(agent.log()).head, 1u);
  EXPECT_THAT(sent_in<Segments>(kCore), IsEmpty());
}

}  // namespace
}  // namespace dunlin::replication
