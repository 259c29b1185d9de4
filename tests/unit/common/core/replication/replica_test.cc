// check: medium -- PeerTableTest.IsBounded
#include "common/core/replication/replica.h"

#include "common/core/log/limits.h"
#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

class PresenceTest : public ReplicaTest {
 protected:
  void start_linked() {
    start(gateway_options());
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    outputs_.clear();
  }
  std::optional<PeerState> state(const Peer& peer) const {
    const auto status = known(peer.node());
    return status ? std::optional(status->state) : std::nullopt;
  }
  std::vector<Notice::Kind> notices() {
    std::vector<Notice::Kind> kinds;
    for (const Notice& notice : take<Notice>()) kinds.push_back(notice.kind);
    return kinds;
  }

  Peer peer_;
};

TEST_F(PresenceTest, PublishesAHelloOnEachConnection) {
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  const auto sends = take<Send>();
  ASSERT_EQ(sends.size(), 1u);
  EXPECT_EQ(sends[0].topic, TopicClass::hello);
  EXPECT_EQ(sends[0].target, replica_->self());
  const auto hello = std::get<Hello>(decode_envelope(sends[0].payload)->message);
  EXPECT_EQ(hello.state, NodeState::up);
  EXPECT_EQ(hello.heads, (std::vector<Hello::Head>{{replica_->epoch(), kControlTrack, 1}}));
  const auto will = std::get<Hello>(decode_envelope(replica_->will())->message);
  EXPECT_EQ(will.state, NodeState::down);
  EXPECT_EQ(will.nonce, hello.nonce);
  for (const Hello& each : {hello, will}) {
    EXPECT_TRUE(verifier_->verify(each.public_key, hello_statement(each), each.signature).ok());
  }
}

TEST_F(PresenceTest, ACopyOffersItsBacklogToAGatewayThatGreetsBeforeLinkUp) {
  start(agent_options());
  store_entry();
  const LogId former = own();
  ReplicaOptions options = agent_options();
  options.former_nodes = {former.node};
  const auto original = std::exchange(key_, security::NodeKey::generate().value());
  start(options);
  serve();
  Peer gateway{Role::gateway};
  greet(gateway, Role::gateway);
  ASSERT_TRUE(step(LinkUp{}).ok());
  const auto expect_offer_from = [&](Seq floor) {
    const auto offers = sent<Digest>();
    ASSERT_EQ(offers.size(), 1u);
    EXPECT_EQ(offers[0].leaves.at(0).logs.at(1).item.log, former);
    EXPECT_EQ(offers[0].leaves.at(0).logs.at(1).floor, floor);
  };
  const auto acknowledge_logs = [&](std::vector<Vector::Item> logs) {
    hear(TopicClass::inbox, gateway.node(), gateway.ack(replica_->self(), nonce_, std::move(logs)));
  };
  expect_offer_from(2);  // only asks for the gateway's branch
  pass(2s);              // the offer or its Ack is lost
  expect_offer_from(2);
  acknowledge_logs({{former.control(), 0, {}, {}}, {former, 0, {}, {}}});
  pass(1ms);
  expect_offer_from(1);
  pass(2s);  // lost again
  expect_offer_from(1);
  bool late = false;
  const auto warns = [&] {
    for (const Notice& each : take<Notice>()) {
      if (each.kind == Notice::Kind::former_backlog_late) late = true;
      if (each.kind == Notice::Kind::former_backlog_settled) late = false;
    }
    return late;
  };
  for (const Duration pause : {4s, 8s, 16s, 32s, 64s}) {
    EXPECT_FALSE(warns());
    pass(pause);
    expect_offer_from(1);
  }
  EXPECT_TRUE(warns());
  acknowledge_logs({item(former.control(), stored(former.control()).head()), item(former, 1)});
  EXPECT_FALSE(warns());
  pass(1min);
  EXPECT_TRUE(sent<Digest>().empty());
}

TEST_F(PresenceTest, AForgedHelloIsRefused) {
  start_linked();
  Peer forger;
  const NodeId victim = peer_.node();
  const Bytes genuine = peer_.hello();
  // Try forged greetings (Hello): on another node's topic, on the gateways' topic, and with altered
  // fields.
  hear(TopicClass::hello, victim, forger.hello());
  hear(TopicClass::gate, victim, genuine);
  const auto changed = [&](auto change) {
    Envelope envelope = decode_envelope(genuine).value();
    change(std::get<Hello>(envelope.message), envelope);
    hear(TopicClass::hello, victim, encode_envelope(envelope));
  };
  changed([&](Hello& hello, Envelope&) { hello.public_key = forger.key().public_key(); });
  changed([&](Hello& hello, Envelope&) { hello.node = forger.node(); });
  changed([](Hello& hello, Envelope&) { hello.state = NodeState::down; });
  changed([](Hello& hello, Envelope&) { hello.heads.push_back({Epoch{5}, kSamplesTrack, 9}); });
  changed([](Hello&, Envelope& envelope) { envelope.nonce.value += 1; });
  changed([&](Hello& hello, Envelope&) {
    hello.signature = forger.key().sign(hello_statement(hello)).value();
  });
  EXPECT_EQ(replica_->stats().refused.at("bad_signature"), 8u);
  EXPECT_EQ(refusals(), 8u);
  EXPECT_EQ(state(peer_), std::nullopt);
  EXPECT_EQ(state(forger), std::nullopt);
  EXPECT_EQ(status(peer_.log()).head, 0u);

  hear(TopicClass::hello, victim, genuine);
  EXPECT_EQ(state(peer_), PeerState::up);
  // A forged MQTT last will must not mark the node as offline.
  changed([](Hello& hello, Envelope&) { hello.state = NodeState::down; });
  EXPECT_EQ(state(peer_), PeerState::up);
}

TEST_F(PresenceTest, AWillOfAFormerInstanceIsIgnored) {
  start_linked();
  peer_.nonce = Nonce{1};
  const Bytes former_will = peer_.hello(NodeState::down);
  peer_.nonce = Nonce{2};
  greet(peer_, Role::agent);
  EXPECT_EQ(notices(), (std::vector{Notice::Kind::peer_up}));
  hear(TopicClass::hello, peer_.node(), former_will);
  EXPECT_EQ(state(peer_), PeerState::up);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  EXPECT_EQ(state(peer_), PeerState::down);
  EXPECT_EQ(notices(), (std::vector{Notice::Kind::peer_down}));
}

TEST_F(PresenceTest, APeerThatReportsBeforeItsHelloIsAnnouncedOnce) {
  start_linked();
  greet(peer_, Role::agent);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  EXPECT_EQ(notices(), (std::vector{Notice::Kind::peer_up, Notice::Kind::peer_down}));
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  hear(TopicClass::hello, peer_.node(), peer_.hello());
  EXPECT_EQ(notices(), (std::vector{Notice::Kind::peer_up}));
}

TEST_F(PresenceTest, BacklogThatAWillHasOvertakenIsNoSignOfLife) {
  start_linked();
  greet(peer_, Role::agent);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  Segments backlog;
  backlog.lane = Lane::bulk;
  hear(TopicClass::inbox, peer_.node(), peer_.wrap(backlog));
  EXPECT_EQ(state(peer_), PeerState::down);
}

TEST_F(PresenceTest, AGatewayDoesNotAnswerAnAnswer) {
  start_linked();
  greet(peer_, Role::agent);
  outputs_.clear();
  hear(TopicClass::inbox, peer_.node(), peer_.vector({}));
  EXPECT_TRUE(sent<Vector>().empty());
  hear(TopicClass::gossip, peer_.node(), peer_.vector({}));
  EXPECT_EQ(sent<Vector>().size(), 1u);
}

TEST_F(PresenceTest, AnswersItsOwnWillWithAHello) {
  start_linked();
  hear(TopicClass::gate, replica_->self(), replica_->will());
  const auto hellos = sent<Hello>();
  ASSERT_EQ(hellos.size(), 1u);
  EXPECT_EQ(hellos[0].state, NodeState::up);
  // An MQTT last will from before the node's restart is ignored.
  const Bytes former = replica_->will();
  start_linked();
  hear(TopicClass::gate, replica_->self(), former);
  EXPECT_TRUE(sent<Hello>().empty());
}

TEST_F(PresenceTest, AsksAStrangerForItsHelloEverMoreRarelyAndOnlyWhileItSpeaks) {
  start_linked();
  for (int second = 0; second < 100; ++second) {
    hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
    pass(1s);
  }
  pass(1h);
  EXPECT_EQ(sent<HelloQuery>().size(), 8u);
}

TEST_F(PresenceTest, AGatewaySendsItsHelloOnlyToTheAskerAndOnceASecond) {
  start_linked();
  greet(peer_, Role::agent);
  outputs_.clear();
  for (int i = 0; i < 10; ++i) hear(TopicClass::inbox, peer_.node(), peer_.wrap(HelloQuery{}));
  const std::vector<Send> sends = take<Send>();
  ASSERT_EQ(sends.size(), 2u) << "the Hello and a Vector";
  EXPECT_EQ(sends[0].message, "hello");
  EXPECT_EQ(sends[0].topic, TopicClass::inbox);
}

TEST_F(PresenceTest, ALateHelloChangesNothing) {
  start_linked();
  const Bytes early = peer_.hello(NodeState::up, {{Epoch{5}, kSamplesTrack, 3}});
  greet(peer_, Role::agent, {{Epoch{5}, kSamplesTrack, 7}});
  hear(TopicClass::hello, peer_.node(), early);
  EXPECT_EQ(status(peer_.log()).head, 7u);
}

TEST_F(PresenceTest, ASilentPeerIsStale) {
  start_linked();
  greet(peer_, Role::agent);
  hear_live(peer_, {peer_.open()});
  serve();
  pass(1min);
  EXPECT_EQ(state(peer_), PeerState::up);
  pass(10s);
  EXPECT_EQ(state(peer_), PeerState::stale);
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  EXPECT_EQ(state(peer_), PeerState::up);
  EXPECT_EQ(known(peer_.node())->last_seen, now_.utc);
}

// The gateway starts after the node has gone offline.
TEST_F(PresenceTest, AWillHasTheTimeOfItsNode) {
  start_linked();
  peer_.hlc = Hlc::of(1'700'000'000'123, 4);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  EXPECT_EQ(known(peer_.node())->last_seen, 1'700'000'000'123'000);
}

// A restarted gateway still knows when it last heard from a node.
TEST_F(PresenceTest, TheLastSeenTimeIsStored) {
  start_linked();
  greet(peer_, Role::agent);
  hear_live(peer_, {peer_.open()});
  serve();
  pass(6min);
  serve();
  const UtcMicros first = now_.utc;
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  pass(3min);
  EXPECT_TRUE(take<Write>().empty());
  pass(2min);
  serve();
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  start_linked();
  EXPECT_EQ(known(peer_.node())->last_seen, first);
  EXPECT_EQ(state(peer_), PeerState::down);
  // An old MQTT last will must not change the time at which the node was last seen.
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  EXPECT_EQ(known(peer_.node())->last_seen, first);

  hear(TopicClass::hello, peer_.node(), peer_.hello());
  const UtcMicros last = now_.utc;
  ASSERT_TRUE(step(Flush{}).ok());
  serve();
  start_linked();
  EXPECT_EQ(known(peer_.node())->last_seen, last);

  // The gateway's clock is set back an hour. The stored `last_seen` now lies in the future, so the
  // gateway discards it.
  now_.utc = last - 3'600'000'000;
  start_linked();
  EXPECT_EQ(known(peer_.node())->last_seen, 0);
  hear(TopicClass::hello, peer_.node(), peer_.hello());
  const UtcMicros corrected = now_.utc;
  ASSERT_TRUE(step(Flush{}).ok());
  serve();
  start_linked();
  EXPECT_EQ(known(peer_.node())->last_seen, corrected);
}

TEST_F(PresenceTest, TheStatusNamesAGapThatBeginsALog) {
  start_linked();
  greet(peer_, Role::agent);
  const SegmentRecord open = peer_.open();
  peer_.samples(4);
  for (const SegmentRecord& record : {open, peer_.samples(2)}) {
    hear_live(peer_, {record});
    serve();
  }
  EXPECT_EQ(status(peer_.log()).before_gaps, (std::vector<std::pair<Seq, Hash>>{{0, Hash{}}}));
}

TEST_F(PresenceTest, AClaimedHeadIsNoLagForEver) {
  start_linked();
  greet(peer_, Role::agent, {{Epoch{5}, kSamplesTrack, 7}});
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  pass(14min);
  EXPECT_EQ(status(peer_.log()).missing_entries, 7u);
  pass(2min);
  EXPECT_EQ(status(peer_.log()).missing_entries, 0u);
  EXPECT_EQ(status(peer_.log()).head, 0u);
}

// A gateway remembers each node's last reported disk usage. Monitoring needs it for devices that
// are offline or serve no metrics.
TEST_F(PresenceTest, TheStatusHasTheDiskOfANode) {
  start_linked();
  greet(peer_, Role::agent);
  EXPECT_FALSE(known(peer_.node())->storage.has_value());
  const Vector::Storage said{4096, 1 << 20, 77};
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{{}, true, said}));
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  EXPECT_EQ(known(peer_.node())->storage, said);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  EXPECT_EQ(known(peer_.node())->storage, said);
}

// A renamed node writes its new name to its log, so that nodes that never hear from it directly
// also learn the name.
TEST_F(PresenceTest, ANewNameEntersTheLog) {
  const auto stored_name = [&] {
    const auto contents = store_->load().value();
    for (const KnownNode& node : contents.nodes) {
      if (node.node == replica_->self()) return node.name;
    }
    return std::string("none");
  };
  start(agent_options());
  serve();
  EXPECT_EQ(stored_name(), "agent");
  ReplicaOptions renamed = agent_options();
  renamed.origin.name = "boiler";
  for (int starts = 0; starts < 2; ++starts) {
    start(renamed);
    serve();
    EXPECT_EQ(stored_name(), "boiler");
    EXPECT_EQ(stored(own(kControlTrack)).head(), 2u) << "said once";
  }
}

TEST_F(PresenceTest, AnAgentReportsSilentStreams) {
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  ASSERT_TRUE(append(1).ok());
  serve();
  ASSERT_TRUE(step(StorageUsed{.bytes = 4096, .disk_free = 1 << 20, .written = 77}).ok());
  (void)take<Send>();
  pass(6min);
  const std::vector<Vector> said = sent<Vector>();
  ASSERT_FALSE(said.empty());
  ASSERT_TRUE(said.back().inputs.has_value());
  ASSERT_EQ(said.back().inputs->silent.size(), 1u);
  EXPECT_GT(said.back().inputs->silent.begin()->second, 0u);
  EXPECT_EQ(known(replica_->self())->inputs.silent.begin()->second, 360u);

  // The agent reports that a stream's last reading is 70 s old. The gateway must add the time that
  // has passed since that report.
  start(gateway_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  greet(peer_, Role::agent);
  hear(TopicClass::gossip, peer_.node(),
       peer_.wrap(Vector{{}, true, Vector::Storage{}, Vector::Inputs{5, {{"air", 70}}}}));
  pass(1min);
  EXPECT_EQ(known(peer_.node())->inputs, (Vector::Inputs{5, {{"air", 130}}}));
  pass(60min);
  EXPECT_EQ(known(peer_.node())->inputs.silent.at("air"), 70u + 660u);
}

TEST_F(PresenceTest, AnAgentReportsItsDisk) {
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  ASSERT_TRUE(step(StorageUsed{.bytes = 4096, .disk_free = 1 << 20, .written = 77}).ok());
  (void)take<Send>();
  pass(6min);
  const std::vector<Vector> said = sent<Vector>();
  ASSERT_FALSE(said.empty());
  EXPECT_EQ(said.back().storage, (Vector::Storage{4096, 1 << 20, 77}));
  EXPECT_EQ(known(replica_->self())->storage, said.back().storage);
}

TEST_F(PresenceTest, AnAgentReportsAtOnceWhenItsDiskRunsLowOrRecovers) {
  start(agent_options());
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  std::vector<std::uint64_t> reported;
  for (const std::uint64_t megabytes : {900u, 64u, 63u, 65u, 20u, 500u, 400u}) {
    (void)take<Send>();
    ASSERT_TRUE(step(StorageUsed{.bytes = 4096, .disk_free = megabytes << 20}).ok());
    for (const Vector& said : sent<Vector>()) reported.push_back(said.storage->free_bytes >> 20);
  }
  EXPECT_EQ(reported, (std::vector<std::uint64_t>{63, 500}));
}

// The MQTT topic identifies the sender, so a node cannot impersonate another or create logs for it.
TEST_F(PresenceTest, APeerSpeaksOnlyForItself) {
  start_linked();
  greet(peer_, Role::agent);
  hear_live(peer_, {peer_.open(), peer_.samples()});
  serve();
  Peer other;
  greet(other, Role::agent);
  (void)take<Send>();
  const Vector claims{{{peer_.log(), 1000, {}, {}}}};
  const Fetch asks{9, 100'000, {{peer_.log(), set_of(1, 9)}}};
  hear(TopicClass::gossip, other.node(), other.wrap(claims));
  hear(TopicClass::inbox, other.node(), other.wrap(claims));
  serve();
  EXPECT_EQ(status(peer_.log()).head, 1u);
  // A node may fetch its own logs, but not those of others.
  hear(TopicClass::inbox, other.node(), other.wrap(asks));
  serve();
  EXPECT_TRUE(sent<Segments>().empty());
  hear(TopicClass::inbox, peer_.node(), peer_.wrap(asks));
  serve();
  EXPECT_FALSE(sent<Segments>().empty());
  // An unsigned version vector creates no logs. Otherwise forged vectors could use up a node's
  // quota of logs.
  for (std::uint64_t n = 0; n < 300; ++n)
    hear(TopicClass::gossip, peer_.node(),
         peer_.wrap(Vector{{{{peer_.node(), Epoch{n + 99}, kSamplesTrack}, 5, {}, {}}}}));
  EXPECT_EQ(known(peer_.node())->logs.size(), 2u);
}

TEST_F(PresenceTest, AllPeersAreDownWithoutAConnection) {
  start_linked();
  greet(peer_, Role::agent);
  ASSERT_TRUE(step(LinkDown{}).ok());
  EXPECT_EQ(state(peer_), PeerState::down);
  ASSERT_TRUE(step(LinkUp{}).ok());
  EXPECT_EQ(state(peer_), PeerState::down);
  greet(peer_, Role::agent);
  EXPECT_EQ(state(peer_), PeerState::up);
}

TEST_F(PresenceTest, AStampOfAnUncheckedClockDoesNotDateTheLag) {
  for (const Duration skew : {Duration(-1h), Duration(1h)}) {
    start_linked();
    Peer device;
    greet(device, Role::agent, {{Epoch{5}, kControlTrack, 1}});
    hear_live(device, {device.open()});
    serve();
    const UtcMicros complete = now_.utc;
    pass(100s);
    greet(device, Role::agent, {{Epoch{5}, kControlTrack, 1}, {Epoch{5}, kSamplesTrack, 9}});
    const Hlc stamp = Hlc::of(static_cast<std::uint64_t>(complete + skew.count()) / 1000, 0);
    hear(TopicClass::inbox, device.node(), device.wrap(Backlog{device.log(), 1, stamp}));
    EXPECT_LT(std::abs(status(device.log()).complete_until - complete), 1'000'000) << skew.count();
  }
}

TEST_F(PresenceTest, AnotherGatewayCorrectsTheTimesOfAClockThatWasAhead) {
  const UtcMicros heard = now_.utc;
  now_.utc += Duration(1h).count();
  start_linked();
  greet(peer_, Role::agent);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  pass(100s);
  now_.utc -= Duration(1h).count();
  Peer other(Role::gateway);
  greet(other, Role::gateway);
  const Roster::Item item{
      peer_.node(), Roster::Reach::none, {"default", Role::agent, heard, heard}};
  hear(TopicClass::gossip, other.node(), other.wrap(Roster{{item}}));
  EXPECT_EQ(known(peer_.node())->last_seen, heard);
  EXPECT_GE(known(peer_.node())->unknown_for, 100s);
}

TEST_F(PresenceTest, ARosterThatCrossesAWillDoesNotPutTheNodeToSleep) {
  start_linked();
  Peer other(Role::gateway);
  greet(other, Role::gateway);
  peer_.capabilities.push_back("paced/3600");
  greet(peer_, Role::agent);
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  const auto told = [&](Roster::Reach reach) {
    const Roster::Item item{
        peer_.node(),
        reach,
        {.cell = "default", .role = Role::agent, .last_seen = now_.utc, .contact = 1h}};
    hear(TopicClass::gossip, other.node(), other.wrap(Roster{{item}}));
    return state(peer_);
  };
  EXPECT_EQ(told(Roster::Reach::current), PeerState::down);
  pass(20s);  // now the other gateway tells of a later connection
  EXPECT_EQ(told(Roster::Reach::current), PeerState::asleep);
}

TEST_F(PresenceTest, AGapCountsFromTheFirstNewsOfAHead) {
  start_linked();
  greet(peer_, Role::agent, {{Epoch{5}, kControlTrack, 1}, {Epoch{5}, kSamplesTrack, 4}});
  const Instant heard = now_.mono;
  pass(10s);
  greet(peer_, Role::agent, {{Epoch{5}, kControlTrack, 1}, {Epoch{5}, kSamplesTrack, 9}});
  EXPECT_EQ(status(peer_.log()).behind_since, heard);
  EXPECT_EQ(status(peer_.log()).missing_entries, 9u);
  hear_live(peer_, {peer_.open()});
  hear_live(peer_, {peer_.samples(4)});
  serve();
  EXPECT_EQ(status(peer_.log()).behind_since, heard + 10s);
  EXPECT_EQ(status(peer_.log()).complete, 4u);
  hear_live(peer_, {peer_.samples(5)});
  serve();
  EXPECT_EQ(status(peer_.log()).behind_since, std::nullopt);
  EXPECT_EQ(status(peer_.log()).complete, 9u);
}

TEST_F(PresenceTest, MalformedMessagesAreCountedAndReturnNoError) {
  start_linked();
  greet(peer_, Role::agent);
  Bytes other_version = peer_.hello();
  other_version[1] = 9;
  Bytes truncated = peer_.hello();
  truncated.resize(truncated.size() / 2);
  hear(TopicClass::hello, peer_.node(), other_version);
  hear(TopicClass::hello, peer_.node(), truncated);
  hear(TopicClass::gossip, peer_.node(), Bytes(100, 0xff));
  hear(TopicClass::inbox, peer_.node(), Bytes(kMessageBytesMax + 1));
  hear(TopicClass::hello, peer_.node(), {});  // a cleared retained message is empty
  EXPECT_EQ(refusals(), 4u);
  EXPECT_EQ(replica_->stats().refused.at("unsupported"), 1u);
  EXPECT_EQ(state(peer_), PeerState::up);
}

TEST_F(PresenceTest, TheErrorForAnotherMajorVersionNamesBothVersions) {
  start_linked();
  Bytes other = peer_.hello();
  other[1] = 1;
  hear(TopicClass::hello, peer_.node(), other);
  EXPECT_EQ(replica_->stats().refused.at("unsupported"), 1u);
  const auto told = take<Notice>();
  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].kind, Notice::Kind::refused);
  EXPECT_EQ(told[0].node, peer_.node());
  EXPECT_NE(told[0].detail.find("the message has protocol version 1, but this program supports 5"),
            std::string::npos)
      << told[0].detail;
  EXPECT_EQ(state(peer_), std::nullopt);
}

TEST_F(PresenceTest, ANodeOfANewerMinorVersionIsUnderstood) {
  start_linked();
  const auto own = known(replica_->self())->speaks;
  ASSERT_TRUE(own);
  EXPECT_EQ(own->minor, kProtocolMinor);
  EXPECT_EQ(own->capabilities, (std::vector<std::string>{"columns", "zstd"}));

  peer_.minor = 3;
  // The peer adds two fields that this version does not know: 42 and [null], in CBOR.
  peer_.later = {2, {0x18, 0x2a, 0x81, 0xf6}};
  const Bytes hello = peer_.hello();
  Bytes altered = hello;
  altered[altered.size() - 3] ^= 1;  // tampering with an unknown field must break the signature
  hear(TopicClass::hello, peer_.node(), altered);
  EXPECT_EQ(replica_->stats().refused.at("bad_signature"), 1u);
  Envelope shortened = decode_envelope(hello).value();
  shortened.later = {};
  hear(TopicClass::hello, peer_.node(), encode_envelope(shortened));
  EXPECT_EQ(replica_->stats().refused.at("bad_signature"), 2u);
  EXPECT_EQ(replica_->stats().unknown.fields, 0u);
  EXPECT_EQ(state(peer_), std::nullopt);

  hear(TopicClass::hello, peer_.node(), hello);
  EXPECT_EQ(state(peer_), PeerState::up);
  ASSERT_TRUE(known(peer_.node())->speaks);
  EXPECT_EQ(known(peer_.node())->speaks->minor, 3u);
  EXPECT_EQ(replica_->stats().unknown.fields, 2u);
  hear(TopicClass::hello, peer_.node(),
       peer_.hello(NodeState::up, {{peer_.log().epoch, peer_.log().track, 8}}));
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{{{peer_.log(), 9, {}, {}}}}));
  EXPECT_EQ(status(peer_.log()).head, 9u);
  EXPECT_EQ(replica_->stats().unknown.fields, 6u);
  EXPECT_EQ(refusals(), 2u);
}

TEST_F(PresenceTest, MessagesOfANewerMinorVersionAreIgnoredAndCounted) {
  start_linked();
  const Bytes message =
      encode_envelope({peer_.nonce, 1, UnknownMessage{100, {0x82, 0x18, 0x64, 1}}});
  for (const TopicClass topic : {TopicClass::hello, TopicClass::gate, TopicClass::gossip,
                                 TopicClass::live, TopicClass::bulk, TopicClass::inbox})
    hear(topic, peer_.node(), message);
  EXPECT_EQ(replica_->stats().unknown.messages, 6u);
  EXPECT_EQ(refusals(), 0u);
  EXPECT_TRUE(outputs_.empty());
  EXPECT_EQ(state(peer_), std::nullopt);
}

// Accepts every signature, so that thousands of nodes cost little.
class Credulous final : public Verifier {
  Result<void> verify(ByteView, ByteView, const Signature&) override { return {}; }
};

class PeerTableTest : public PresenceTest {
 protected:
  // The maximum number of peers that a node tracks, as documented in replication.md.
  static constexpr std::size_t kPeers = 16'384;

  PeerTableTest() { verifier_ = std::make_unique<Credulous>(); }
  NodeId greet_number(std::size_t number, NodeState state) {
    Hello hello;
    const std::string key = "key " + std::to_string(number);
    hello.public_key.assign(key.begin(), key.end());
    const NodeId node = hello.node = node_id_of(hello.public_key);
    hello.state = state;
    hello.nonce = Nonce{number + 1};
    hello.counter = 1;
    hear(TopicClass::hello, node, encode_envelope({hello.nonce, 1, std::move(hello)}));
    outputs_.clear();
    return node;
  }
};

TEST_F(PeerTableTest, IsBounded) {
  start_linked();
  greet(peer_, Role::agent);
  for (std::size_t i = 0; i < kPeers + 1000; ++i) greet_number(i, NodeState::up);
  EXPECT_EQ(replica_->status(now_).size(), kPeers + 1);  // the peers and the gateway itself
  EXPECT_EQ(replica_->stats().refused.at("too_large"), 1001u);
  EXPECT_EQ(state(peer_), PeerState::up);
}

TEST_F(PeerTableTest, ForgetsThePeerThatWasAwayLongest) {
  start_linked();
  greet(peer_, Role::agent);
  const NodeId first = greet_number(0, NodeState::down);
  pass(1s);
  const NodeId second = greet_number(1, NodeState::down);
  for (std::size_t i = 2; i < kPeers - 1; ++i) greet_number(i, NodeState::up);
  EXPECT_TRUE(known(first) && known(second));
  const NodeId last = greet_number(kPeers, NodeState::up);
  EXPECT_TRUE(known(last));
  EXPECT_FALSE(known(first));
  EXPECT_TRUE(known(second));
  EXPECT_EQ(state(peer_), PeerState::up);
  EXPECT_EQ(refusals(), 0u);
}

TEST_F(PresenceTest, TheStatusCanBeReadInParts) {
  start_linked();
  Peer greeted, heard, gone;
  greet(greeted, Role::agent, {{Epoch{5}, kControlTrack, 3}});
  greet(heard, Role::agent);
  hear_live(heard, {heard.open(), heard.define(1), heard.samples(2)});
  hear_live(gone, {gone.open()});
  serve();
  const std::vector<NodeStatus> whole = replica_->status(now_);
  ASSERT_EQ(whole.size(), 4U) << "with itself";
  for (const std::size_t max : {1U, 3U, 4U, 5U}) {
    std::vector<NodeStatus> parts;
    while (parts.size() < whole.size()) {
      const auto part = replica_->status(now_, parts.empty() ? nullptr : &parts.back().node, max);
      ASSERT_EQ(part.size(), std::min(max, whole.size() - parts.size()));
      parts.insert(parts.end(), part.begin(), part.end());
    }
    for (std::size_t i = 0; i < whole.size(); ++i) {
      EXPECT_EQ(parts[i].node, whole[i].node);
      EXPECT_EQ(parts[i].name, whole[i].name);
      EXPECT_EQ(parts[i].state, whole[i].state);
      ASSERT_EQ(parts[i].logs.size(), whole[i].logs.size());
      for (std::size_t n = 0; n < whole[i].logs.size(); ++n)
        EXPECT_EQ(parts[i].logs[n].log, whole[i].logs[n].log);
    }
    EXPECT_TRUE(replica_->status(now_, &parts.back().node).empty());
  }
}

TEST_F(PresenceTest, TwoMachinesWithOneKeyAreAClone) {
  start_linked();
  Peer other = peer_.twin();
  other.nonce = Nonce{4712};
  for (int n = 0; n < 3; ++n) {
    greet(peer_, Role::agent);
    greet(other, Role::agent);
  }
  EXPECT_TRUE(known(peer_.node())->cloned);
  EXPECT_GT(replica_->stats().clones, 0u);
  const auto notices = take<Notice>();
  EXPECT_TRUE(std::any_of(notices.begin(), notices.end(),
                          [](const Notice& notice) { return notice.kind == Notice::Kind::clone; }));
  pass(std::chrono::minutes(61));
  EXPECT_FALSE(known(peer_.node())->cloned) << "one machine has stopped";
}

}  // namespace
}  // namespace dunlin::replication
