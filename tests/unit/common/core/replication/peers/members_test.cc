// Only nodes that the fleet's authority admitted can store anything.
#include "common/core/replication/peers/members.h"

#include "common/security/certificate.h"
#include "common/storage/repair/salvage.h"
#include "tests/simulation/keys.h"
#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;
using security::Authority;
using security::NodeKey;

Authority make_authority() {
  return Authority::create(NodeKey::generate().value(), "fleet", {0, 4'000'000'000'000'000})
      .value();
}

Revoke with_many_logs(const NodeId& node, std::uint64_t logs) {
  Revoke revoke{node, {}};
  for (std::uint64_t n = 0; n < logs; ++n)
    revoke.ends.push_back({Epoch{~n}, kSamplesTrack, 1, sha256(as_bytes(std::to_string(n)))});
  return revoke;
}

class MembersTest : public ReplicaTest {
 protected:
  ReplicaOptions closed(ReplicaOptions options) {
    options.admission = security::make_admission(authority_.certificate());
    options.certificate =
        certificate(authority_, *key_, options.role == Role::gateway, options.origin.name);
    return options;
  }
  static Bytes certificate(Authority& authority, const Signer& of, bool gateway,
                           const std::string& name) {
    return certificate(authority, of, {"fleet", "default", gateway ? "gateway" : "agent", name});
  }
  static Bytes certificate(Authority& authority, const Signer& of, const security::Member& member,
                           UtcMicros until = 1'000'000) {
    // An expired certificate works here, because expiry is checked only when connecting.
    return authority.issue(of.public_key(), member, {0, until}).value().der();
  }
  void start_gateway() {
    start(closed(gateway_options()));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    outputs_.clear();
  }
  // The peer sends a Hello and pushes two entries. Returns the number of stored readings.
  std::uint64_t let_in(Peer& peer) {
    const std::uint64_t before = replica_->stats().readings_received;
    greet(peer, Role::agent);
    hear_live(peer, {peer.open(), peer.samples(2)});
    serve();
    return replica_->stats().readings_received - before;
  }
  std::uint64_t untrusted() const { return refused("untrusted"); }

  // Returns a peer that signs its log with the authority's key.
  Peer authority_log() {
    return Peer{Role::agent, NodeKey::from_pem(authority_.key().to_pem().value()).value()};
  }
  void hear_authority(Peer& from, const std::vector<SegmentRecord>& segments) {
    hear(TopicClass::authority, authority_.certificate().node(), from.segments(segments));
    serve();
  }
  static Revoke::End end_of(const SegmentRecord& record) {
    const SegmentInfo& info = record.info;
    return {info.log.epoch, info.log.track, info.last, info.after};
  }
  std::uint64_t refused(const std::string& reason) const {
    const auto& refused = replica_->stats().refused;
    return refused.contains(reason) ? refused.at(reason) : 0;
  }
  NodeStatus status_of(const Peer& peer) const {
    for (const NodeStatus& each : replica_->status(now_)) {
      if (each.node == peer.node()) return each;
    }
    return {};
  }
  bool revoked(const NodeId& node) const {
    for (const NodeStatus& each : replica_->status(now_)) {
      if (each.node == node) return each.revoked;
    }
    return false;
  }
  bool publishes_authority() {
    bool found = false;
    for (const Send& send : take<Send>()) found = found || send.topic == TopicClass::authority;
    return found;
  }

  Authority authority_ = make_authority();
  Peer peer_{Role::agent};
};

TEST_F(MembersTest, NeedACertificate) {
  start_gateway();
  EXPECT_EQ(let_in(peer_), 0u);
  EXPECT_GE(untrusted(), 2u);  // both the greeting and the segments were refused
  EXPECT_TRUE(store_->logs().size() == 1);
  EXPECT_TRUE(take<Send>().empty()) << "nobody answers a stranger";

  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  const std::uint64_t before = untrusted();
  greet(peer_, Role::agent, {{peer_.log().epoch, kControlTrack, 1}});
  pass(100ms);
  EXPECT_EQ(sent<Fetch>().size(), 1u) << "what was refused is fetched";
  Peer other{Role::agent};
  other.certificate = certificate(authority_, other.key(), false, "peer");
  EXPECT_EQ(let_in(other), 2u);
  EXPECT_EQ(untrusted(), before);
}

TEST_F(MembersTest, HaveOnlyTheNameInTheirCertificate) {
  start_gateway();
  peer_.name = "shed";
  peer_.certificate = certificate(authority_, peer_.key(), false, "shed");
  EXPECT_EQ(let_in(peer_), 2u);  // its Open has another name
  const auto expect_name = [this](storage::LogStore& store) {
    const std::vector<KnownNode> stored = store.load().value().nodes;
    const auto found = std::ranges::find(stored, peer_.node(), &KnownNode::node);
    ASSERT_NE(found, stored.end());
    EXPECT_EQ(found->name, "shed");
  };
  expect_name(*store_);
  hear_live(peer_, {peer_.open()});
  serve();
  start_gateway();
  expect_name(*store_);
  EXPECT_EQ(status_of(peer_).name, "shed");

  replica_.reset();
  store_.reset();
  auto fresh = storage::LogStore::open({.path = folder_.file("fresh.db"),
                                        .fresh_epoch = Epoch{8},
                                        .authority = authority_.certificate().node()},
                                       key_->node(), *verifier_, nullptr);
  storage::LogStore::Salvage report;
  ASSERT_TRUE(
      storage::salvage(folder_.file("log.db"), key_->node(), *fresh, *verifier_, report).ok());
  expect_name(*fresh);
}

TEST_F(MembersTest, HaveOnlyTheCellAndRoleInTheirCertificate) {
  start_gateway();
  peer_.certificate = certificate(authority_, peer_.key(), {"fleet", "south", "agent", "peer"});
  greet(peer_, Role::agent);
  serve();
  EXPECT_EQ(untrusted(), 1u);
  start_gateway();
  Peer liar{Role::gateway};
  liar.certificate = certificate(authority_, liar.key(), true, "peer");
  greet(liar, Role::gateway);
  for (const Presence& said : {Presence{"south"}, Presence{"west"}, Presence{"", Role::gateway}}) {
    hear(TopicClass::gossip, liar.node(),
         liar.wrap(Roster{{{peer_.node(), Roster::Reach::heard, said}}}));
    EXPECT_EQ(status_of(peer_).cell, "south");
    EXPECT_EQ(status_of(peer_).role, Role::agent);
  }
}

TEST_F(MembersTest, AreNotQuarantinedWhenTheirSegmentsOvertakeTheirHello) {
  start_gateway();
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  hear_live(peer_, {peer_.open()});
  serve();
  EXPECT_TRUE(replica_->stats().quarantined.empty());
  greet(peer_, Role::agent, {{peer_.log().epoch, kControlTrack, 1}});
  pass(100ms);
  EXPECT_EQ(sent<Fetch>().size(), 1u);

  Peer stranger{Role::agent};
  EXPECT_EQ(let_in(stranger), 0u);
  EXPECT_FALSE(replica_->stats().quarantined.empty());
}

TEST_F(MembersTest, NeedACertificateThatMatchesTheirHello) {
  start_gateway();
  const auto other_key = NodeKey::generate().value();
  Authority foreign = make_authority();
  for (const Bytes& shown : {certificate(foreign, peer_.key(), false, "peer"),
                             certificate(authority_, *other_key, false, "peer"),
                             certificate(authority_, peer_.key(), true, "peer"),
                             certificate(authority_, peer_.key(), false, "another"),
                             authority_.certificate().der(), Bytes{1, 2, 3}}) {
    Peer peer = peer_.twin();
    peer.certificate = shown;
    EXPECT_EQ(let_in(peer), 0u);
    EXPECT_EQ(status(peer.log()).head, 0u);
  }
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  EXPECT_EQ(let_in(peer_), 2u);
}

TEST_F(MembersTest, StayMembersWhenTheirHelloIsLost) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  start_gateway();
  ASSERT_EQ(let_in(peer_), 2u);
  start_gateway();
  hear_live(peer_, {peer_.samples()});
  serve();
  EXPECT_EQ(status(peer_.log()).head, 3u);
  EXPECT_EQ(untrusted(), 0u);
  // After the fleet's authority is replaced, the certificates that it issued are rejected.
  authority_ = make_authority();
  start_gateway();
  hear_live(peer_, {peer_.samples()});
  serve();
  EXPECT_EQ(status(peer_.log()).head, 3u);
  EXPECT_GE(untrusted(), 1u);
}

// An agent may delete acknowledged entries only if the acknowledging gateway has a certificate.
TEST_F(MembersTest, SignAcksOnlyAsGateways) {
  start(closed(agent_options()));
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  store_entry();
  Peer gateway{Role::gateway};
  for (const bool as_gateway : {false, true}) {
    gateway.certificate = certificate(authority_, gateway.key(), as_gateway, "peer");
    greet(gateway, Role::gateway);
    acknowledge(gateway, own(), 1);
    pass(5min);  // long enough for the agent to store the acknowledgement
    serve();
    EXPECT_EQ(stored(own()).acked().contains(1), as_gateway);
  }
  // The agent refused at least two messages from the peer without a gateway's certificate.
  EXPECT_GE(untrusted(), 2u);
}

TEST_F(MembersTest, AreRevokedByTheAuthority) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  start_gateway();
  const std::vector<SegmentRecord> first{peer_.open(), peer_.define(1), peer_.samples(2)};
  const SegmentRecord counts = peer_.samples(3), beyond = peer_.samples(4);
  greet(peer_, Role::agent);
  hear_live(peer_, first);
  serve();
  outputs_.clear();

  Peer authority = authority_log();
  const std::vector<SegmentRecord> log{
      authority.open("fleet"),
      authority.control({Revoke{peer_.node(), {end_of(first[1]), end_of(counts)}}})};
  hear_authority(authority, log);
  EXPECT_TRUE(revoked(peer_.node()));
  const auto sends = take<Send>();
  EXPECT_TRUE(std::any_of(sends.begin(), sends.end(), [&](const Send& send) {
    return send.topic == TopicClass::hello && send.target == peer_.node() && send.payload.empty();
  })) << "its Hello is cleared";
  EXPECT_TRUE(std::none_of(sends.begin(), sends.end(), [&](const Send& send) {
    return send.topic == TopicClass::inbox && send.target == authority.node();
  })) << "the authority hears nobody";

  // The gateway rejects a revoked node's messages, but still accepts its entries up to the last one
  // that the revocation declares valid. The same holds after a restart.
  for (int restarted = 0; restarted < 2; ++restarted) {
    greet(peer_, Role::agent);
    hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
    hear(TopicClass::inbox, peer_.node(), peer_.wrap(Fetch{1, 1000, {}}));
    EXPECT_EQ(refused("revoked"), 3u);
    hear_live(peer_, {counts});
    hear_live(peer_, {beyond});
    serve();
    EXPECT_EQ(refused("revoked"), 4u);
    EXPECT_EQ(status(peer_.log()).head, 5u);
    start_gateway();
    EXPECT_TRUE(revoked(peer_.node()));
    EXPECT_TRUE(take<Notice>().empty()) << "that is no news";
  }
  // The gateway refuses a rewritten log of the same length, because its hash differs from the one
  // in the revocation.
  Peer twin = peer_.twin();
  (void)twin.open();
  (void)twin.define(1);
  hear_live(peer_, {twin.samples(5, 50)});
  serve();
  EXPECT_EQ(refused("revoked"), 1u);
}

// A gateway must still count its offline or revoked nodes as part of its own cell (group of nodes).
// Otherwise it would think that it stores other cells' logs, and demand more rights of HTTP
// clients.
TEST_F(MembersTest, BelongToTheirCellEvenWhenOffOrRevoked) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  start_gateway();
  ASSERT_EQ(let_in(peer_), 2u);
  EXPECT_FALSE(replica_->keeps_other_cells());
  start_gateway();
  EXPECT_FALSE(replica_->keeps_other_cells()) << "it was not heard since";
  Peer authority = authority_log();
  hear_authority(authority,
                 {authority.open("fleet"), authority.control({Revoke{peer_.node(), {}}})});
  ASSERT_TRUE(revoked(peer_.node()));
  EXPECT_FALSE(replica_->keeps_other_cells());
  ReplicaOptions elsewhere = closed(gateway_options());
  elsewhere.cells = {"elsewhere"};
  start(std::move(elsewhere));
  EXPECT_TRUE(replica_->keeps_other_cells());
}

// The gateway clears a revoked node's retained greeting (Hello) from the broker, on any topic.
TEST_F(MembersTest, LeaveNoHelloAfterARevocation) {
  start_gateway();
  const auto cleared = [&](const NodeId& node) {
    std::vector<TopicClass> topics;
    for (const Send& send : take<Send>()) {
      if (send.target == node && send.payload.empty()) topics.push_back(send.topic);
    }
    return topics;
  };
  Peer agent{Role::agent}, mirror{Role::agent}, gateway{Role::gateway};
  mirror.capabilities = {std::string(kKeepsCell)};
  Peer authority = authority_log();
  std::vector<SegmentRecord> log{authority.open("fleet")};
  for (Peer* peer : {&agent, &mirror, &gateway}) {
    const TopicClass topic = presence_topic(peer != &agent);
    peer->certificate = certificate(authority_, peer->key(), peer == &gateway, peer->name);
    hear(topic, peer->node(), peer->hello());
    outputs_.clear();
    log.push_back(authority.control({Revoke{peer->node(), {}}}));
    hear_authority(authority, log);
    EXPECT_EQ(cleared(peer->node()), std::vector{topic});
    // If the broker delivers the revoked node's greeting again, the gateway clears it again.
    ASSERT_TRUE(step(Received{topic, peer->node(), peer->hello(), true}).ok());
    EXPECT_EQ(cleared(peer->node()), std::vector{topic});
  }
}

// Of two conflicting versions of a log, the one with the smaller hash normally wins. A revoked node
// cannot use this to rewrite its log, because the revocation names the log's final hash.
TEST_F(MembersTest, CannotReplaceConfirmedEntriesAfterARevocation) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  const SegmentRecord open = peer_.open(), counts = peer_.samples(4);
  const auto first_hash = [](const SegmentRecord& record) {
    return entry_hashes(*parse_segment(*record.bytes))->at(record.info.first);
  };
  // Forge a version of the log with a smaller hash, which would win without the revocation.
  SegmentRecord forged = counts;
  for (std::size_t noise = 9; first_hash(forged) >= first_hash(counts); ++noise) {
    Peer twin = peer_.twin();
    (void)twin.open();
    forged = twin.samples(3, noise);
  }
  Peer authority = authority_log();
  const std::vector<SegmentRecord> log{
      authority.open("fleet"),
      authority.control({Revoke{peer_.node(), {end_of(open), end_of(counts)}}})};
  start_gateway();
  hear_authority(authority, log);
  for (const SegmentRecord& record : {open, forged, counts, forged}) {
    hear_live(peer_, {record});
    serve();
  }
  EXPECT_EQ(stored(peer_.log()).head_hash(), counts.info.after);
  EXPECT_EQ(refused("revoked"), 2u);
}

// A revoked node cannot fill a gap in its log with new entries, because its signature is no longer
// trusted.
TEST_F(MembersTest, CannotFillGapsAfterARevocation) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  const SegmentRecord open = peer_.open(), first = peer_.samples(4), last = peer_.samples(3);
  Peer authority = authority_log();
  const std::vector<SegmentRecord> log{
      authority.open("fleet"),
      authority.control({Revoke{peer_.node(), {end_of(open), end_of(last)}}})};
  Peer twin = peer_.twin();
  (void)twin.open();
  const SegmentRecord forged = twin.samples(4, 50);
  start_gateway();
  hear_authority(authority, log);
  for (const SegmentRecord& record : {open, first, forged}) {
    hear_live(peer_, {record});
    serve();
  }
  EXPECT_EQ(refused("revoked"), 2u);
  EXPECT_EQ(stored(peer_.log()).head(), 0u);
  for (const SegmentRecord& record : {last, forged, first}) {
    hear_live(peer_, {record});
    serve();
  }
  EXPECT_EQ(refused("revoked"), 3u);
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 7));
  EXPECT_EQ(stored(peer_.log()).head_hash(), last.info.after);
}

// A revocation takes effect before it is stored, even if the write fails.
TEST_F(MembersTest, StayValidBeforeAGapThatTheRevocationNames) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  const SegmentRecord open = peer_.open(), first = peer_.samples(4);
  (void)peer_.samples(2);
  const SegmentRecord last = peer_.samples(3);
  Peer authority = authority_log();
  start_gateway();
  hear_authority(
      authority,
      {authority.open("fleet"),
       authority.control({Revoke{peer_.node(), {end_of(open), end_of(last), end_of(first)}}})});
  for (const SegmentRecord& record : {open, first, last}) {
    hear_live(peer_, {record});
    serve();
  }
  EXPECT_EQ(stored(peer_.log()).held().count(), 7u);
}

TEST_F(MembersTest, GetARenewedCertificateWithChangesOfTables) {
  Members members(security::make_admission(authority_.certificate()));
  const security::Member plain{"fleet", "default", "gateway", "peer"};
  security::Member manager = plain;
  manager.manages = true;
  const Bytes before = certificate(authority_, peer_.key(), plain);
  ASSERT_TRUE(members.introduce(before).value());
  EXPECT_TRUE(members.introduce(certificate(authority_, peer_.key(), manager, 2'000'000)).value());
  EXPECT_FALSE(members.introduce(before).value());
  EXPECT_TRUE(members.manages(peer_.node()));
}

TEST_F(MembersTest, AreRevokedAtOnce) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  start_gateway();
  ASSERT_EQ(let_in(peer_), 2u);
  Peer authority = authority_log();
  hear(
      TopicClass::authority, authority.node(),
      authority.segments({authority.open("fleet"), authority.control({Revoke{peer_.node(), {}}})}));
  EXPECT_TRUE(revoked(peer_.node()));
  for (const Write& write : take<Write>()) fail(write);
  EXPECT_EQ(let_in(peer_), 0u);
}

// Acknowledgements from a revoked gateway do not let an agent delete entries.
TEST_F(MembersTest, AcksOfARevokedGatewayAreVoid) {
  ReplicaOptions options = closed(agent_options());
  options.uplink.archive.acks = 2;
  start(std::move(options));
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer honest{Role::gateway}, rogue{Role::gateway};
  for (Peer* gateway : {&honest, &rogue}) {
    gateway->certificate = certificate(authority_, gateway->key(), true, "peer");
    greet(*gateway, Role::gateway);
  }
  store_entry();
  store_entry();
  acknowledge(honest, own(), 2);
  acknowledge(rogue, own(), 2);
  store_entry();
  EXPECT_EQ(stored(own()).acked(), set_of(1, 2));
  Peer authority = authority_log();
  hear_authority(authority,
                 {authority.open("fleet"), authority.control({Revoke{rogue.node(), {}}})});
  acknowledge(rogue, own(), 3);
  store_entry();
  EXPECT_EQ(stored(own()).acked(), IntervalSet{});
}

// Anyone who can publish on the authority's topic could send a huge log, so decoding is bounded.
TEST_F(MembersTest, TheAuthoritysLogIsDecodedWithinABound) {
  start_gateway();
  Peer authority = authority_log();
  std::vector<SegmentRecord> log{authority.open("fleet")};
  for (int n = 0; n < 60; ++n)
    log.push_back(authority.control(
        std::vector<Op>(300, TimeAnchor{1, std::string(120, 'x'), 1, 1'800'000'000'000'000, 1})));
  const std::uint64_t before = replica_->stats().decoded_bytes;
  hear_authority(authority, log);
  EXPECT_EQ(refused("too_large"), 1u);
  EXPECT_LT(replica_->stats().decoded_bytes - before, 2u << 20);
}

TEST_F(MembersTest, AreRevokedOnlyByTheAuthority) {
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  start_gateway();
  ASSERT_EQ(let_in(peer_), 2u);
  // Try four forged revocations: in a member's log, in a stranger's log, in the authority's log
  // with a foreign key, and with a wrong signature.
  hear_live(peer_, {peer_.control({Revoke{peer_.node(), {}}})});
  serve();
  Peer stranger{Role::agent};
  hear_authority(stranger, {stranger.open(), stranger.control({Revoke{peer_.node(), {}}})});
  hear(TopicClass::authority, stranger.node(),
       stranger.segments({stranger.control({Revoke{peer_.node(), {}}})}));
  EXPECT_GE(untrusted(), 2u);
  Peer authority = authority_log();
  SegmentRecord open = authority.open(), forged = authority.control({Revoke{peer_.node(), {}}});
  Bytes bytes = *forged.bytes;
  bytes.back() ^= 1;
  forged.bytes = std::make_shared<const Bytes>(bytes);
  hear_authority(authority, {open, forged});
  EXPECT_FALSE(revoked(peer_.node()));
  hear_live(peer_, {peer_.samples()});
  serve();
  EXPECT_EQ(status(peer_.log()).head, 3u);
}

// Gateways republish the authority's revocation log if the broker's retained copy is lost or stale.
TEST_F(MembersTest, GetTheAuthoritysLogFromGateways) {
  start_gateway();
  pass(1min);
  EXPECT_FALSE(publishes_authority()) << "there is nothing to tell";
  Peer authority = authority_log();
  const SegmentRecord open = authority.open("fleet");
  const SegmentRecord revoke = authority.control({Revoke{peer_.node(), {}}});
  hear_authority(authority, {open, revoke});
  pass(1min);
  EXPECT_FALSE(publishes_authority()) << "it came from there";
  // The broker delivers four bad copies of the revocation log: outdated, with a wrong signature,
  // with a different last entry, and empty.
  const NodeId at = authority_.certificate().node();
  Peer twin = authority_log();
  (void)twin.open("fleet");
  const SegmentRecord other = twin.control({TimeAnchor{}});
  SegmentRecord forged = revoke;
  Bytes bytes = *forged.bytes;
  bytes.back() ^= 1;
  forged.bytes = std::make_shared<const Bytes>(bytes);
  const std::vector<std::vector<SegmentRecord>> lacking{{open}, {open, forged}, {open, other}, {}};
  for (const auto& segments : lacking) {
    hear_authority(authority, segments);
    // After a bad copy of the revocation log, the gateway republishes it even if a good copy
    // follows.
    hear_authority(authority, {open, revoke});
    pass(10s);
    serve();
    EXPECT_TRUE(publishes_authority());
  }
  hear(TopicClass::authority, at, {});
  pass(10s);
  serve();
  EXPECT_TRUE(publishes_authority());
  ASSERT_TRUE(step(LinkDown{}).ok());
  ASSERT_TRUE(step(LinkUp{}).ok());
  pass(10s);
  serve();
  bool whole = false;
  for (const Send& send : take<Send>()) {
    if (send.topic != TopicClass::authority) continue;
    const auto envelope = decode_envelope(send.payload).value();
    whole = std::get<Segments>(envelope.message).segments.size() == 2;
  }
  EXPECT_TRUE(whole);
  // Unlike a gateway, an agent never republishes the authority's revocation log.
  start(closed(agent_options()));
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  hear_authority(authority, {open});
  pass(1min);
  serve();
  EXPECT_FALSE(publishes_authority());
}

TEST_F(MembersTest, GetOnlyTheNewestRevocationsAtEachConnect) {
  start_gateway();
  Peer authority = authority_log();
  hear_authority(authority, {authority.open("fleet")});
  for (std::uint64_t n = 0; n < 12; ++n)
    hear_authority(authority, {authority.control({with_many_logs(NodeId{}, 256)})});
  hear_authority(authority, {authority.control({Revoke{NodeId{}, {}, 0, 0}})});
  outputs_.clear();
  pass(10s);
  serve();
  std::size_t size = 0;
  for (const Send& send : take<Send>()) {
    if (send.topic == TopicClass::authority && send.cell == 0) size = send.payload.size();
  }
  EXPECT_TRUE(size > 0 && size < 1024) << size;
  // A member fetches the others.
  peer_.certificate = certificate(authority_, peer_.key(), false, "peer");
  greet(peer_, Role::agent);
  hear(TopicClass::inbox, peer_.node(),
       peer_.wrap(Fetch{2, 1000, {{authority.log(kControlTrack), set_of(1, 13)}}}));
  serve();
  const std::vector<Segments> answers = sent<Segments>();
  ASSERT_EQ(answers.size(), 1u);
  EXPECT_EQ(parse_segment(*answers[0].segments.at(0))->last, 13u);
}

TEST_F(MembersTest, FetchTheKeyAndOlderRevocationsFromAGateway) {
  start(closed(agent_options()));
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer authority = authority_log(), gateway{Role::gateway};
  const std::vector<SegmentRecord> older{authority.open("fleet"),
                                         authority.control({Revoke{peer_.node(), {}, 0, 0}})};
  hear_authority(authority, {authority.control({Revoke{NodeId{}, {}, 0, 0}})});
  gateway.certificate = certificate(authority_, gateway.key(), true, "peer");
  greet(gateway, Role::gateway);
  for (const SegmentRecord& record : older) {
    pass(5s);
    const std::vector<Fetch> asked = sent<Fetch>();
    ASSERT_FALSE(asked.empty());
    EXPECT_EQ(asked.back().wants.at(0).wanted, set_of(record.info.first, record.info.last));
    hear(TopicClass::inbox, gateway.node(),
         gateway.wrap(Segments{Lane::bulk, asked.back().request, true, {record.bytes}}));
    serve();
  }
  EXPECT_TRUE(replica_->revoked(peer_.node()));
  pass(1min);
  EXPECT_TRUE(sent<Fetch>().empty());
}

TEST_F(MembersTest, AreRevokedByOnePartAndKeepTheirLogsByAll) {
  const SegmentRecord open = peer_.open(), counts = peer_.samples(4);
  Revoke revoke = with_many_logs(peer_.node(), 600);
  revoke.ends.insert(revoke.ends.end(), {end_of(open), end_of(counts)});
  const std::vector<Revoke> parts = revoke.split();
  start_gateway();
  for (const std::size_t part : {2U, 0U, 0U, 1U}) {
    ASSERT_TRUE(store_->commit({.revocations = {{Hlc{100 + part}, parts.at(part)}}}).ok());
    start_gateway();
    EXPECT_TRUE(replica_->revoked(peer_.node()));
    for (const SegmentRecord& record : {open, counts}) {
      hear_live(peer_, {record});
      serve();
    }
    EXPECT_EQ(status(peer_.log()).head, part == 1 ? 4u : 0u);
  }
  Members members(security::make_admission(authority_.certificate()));
  for (const std::size_t part : {2U, 0U, 0U, 1U}) {
    members.revoke(Hlc{100 + part}, parts[part]);
    members.revoke(Hlc{200}, {peer_.node(), {}, 0, 0});
    EXPECT_EQ(members.end_of(peer_.log())->last, part == 1 ? 4u : 0u);
  }
}

TEST_F(MembersTest, AreRevokedWhenTheTableOfLogsIsFull) {
  ReplicaOptions options = closed(gateway_options());
  options.receiver.logs_max = 1;
  start(std::move(options));
  serve();
  Peer authority = authority_log();
  hear_authority(authority,
                 {authority.open("fleet"), authority.control({Revoke{peer_.node(), {}}})});
  EXPECT_TRUE(replica_->revoked(peer_.node()));
}

TEST_F(MembersTest, AcksFromBeforeARestartEndWithTheirGateway) {
  start(closed(agent_options()));
  serve();
  ASSERT_TRUE(step(LinkUp{}).ok());
  Peer rogue{Role::gateway}, authority = authority_log();
  rogue.certificate = certificate(authority_, rogue.key(), true, "peer");
  greet(rogue, Role::gateway);
  store_entry();
  const LogId log = own();
  acknowledge(rogue, log, 1);
  store_entry();
  start(closed(agent_options()));
  serve();
  ASSERT_EQ(stored(log).acked(), set_of(1, 1));
  hear_authority(authority,
                 {authority.open("fleet"), authority.control({Revoke{rogue.node(), {}, 0, 0}})});
  pass(100ms);
  serve();
  EXPECT_EQ(stored(log).acked(), IntervalSet{});
}

// A node's newest certificate wins over older ones, even after a restart.
TEST_F(MembersTest, AreDescribedByTheirNewestCertificate) {
  const auto issued = [&](const std::string& cell, const std::string& role, UtcMicros until) {
    return certificate(authority_, peer_.key(), {"fleet", cell, role, "peer"}, until);
  };
  const Bytes first = issued("default", "mirror", 2'000'000),
              moved = issued("south", "mirror", 3'000'000),
              demoted = issued("south", "agent", 4'000'000);
  start_gateway();
  const auto kept = [&](const Bytes& shown) {
    peer_.certificate = shown;
    greet(peer_, Role::agent);
    serve();
    const auto contents = store_->load().value();
    for (const KnownNode& node : contents.nodes) {
      if (node.node == peer_.node()) return node.certificate;
    }
    return Bytes();
  };
  for (const bool restarted : {false, true}) {
    if (restarted) start_gateway();
    EXPECT_EQ(kept(first), restarted ? demoted : first);
    EXPECT_EQ(kept(moved), restarted ? demoted : moved);
    EXPECT_EQ(kept(first), restarted ? demoted : moved);
    EXPECT_EQ(kept(demoted), demoted);
    EXPECT_EQ(kept(moved), demoted);
  }
  EXPECT_EQ(untrusted(), 5u) << "no certificate gives the former cell back";
  Members members(security::make_admission(authority_.certificate()));
  Hello hello{.node = peer_.node(), .public_key = {}, .name = "peer", .certificate = moved};
  EXPECT_TRUE(members.admit(hello).value());
  EXPECT_TRUE(members.may_keep_cell(peer_.node()));
  hello.certificate = demoted;
  EXPECT_TRUE(members.admit(hello).value());
  hello.certificate = moved;
  EXPECT_FALSE(members.admit(hello).value());
  EXPECT_FALSE(members.may_keep_cell(peer_.node()));
}

TEST_F(MembersTest, AreExaminedOnce) {
  struct Counting final : Admission {
    const NodeId& authority() const override { return says.node; }
    Result<Admitted> examine(ByteView) override {
      times += 1;
      return says;
    }
    Admitted says;
    int times = 0;
  };
  const auto admission = std::make_shared<Counting>();
  Members members(admission);
  Hello hello{.node = peer_.node(), .public_key = {}, .name = "peer", .certificate = {1}};
  admission->says = {peer_.node(), false, "peer"};
  EXPECT_TRUE(members.admit(hello).value());
  EXPECT_FALSE(members.admit(hello).value());
  EXPECT_TRUE(members.check(peer_.node()).ok());
  EXPECT_EQ(admission->times, 1);
  hello.certificate = {2};  // a renewed certificate
  EXPECT_FALSE(members.admit(hello).value()) << "it says the same";
  EXPECT_EQ(admission->times, 2);
  hello.name = "another";  // the node claims a name that is not in its certificate
  EXPECT_EQ(members.admit(hello).error().code, Errc::untrusted);
}

// ---- certificates that other peers pass on ----

class IntroducedTest : public testing::Test {
 protected:
  Bytes certificate(const Signer& of, Signer& by) {
    return simulation::fixed_certificate(by, {of.node(), false, "far"});
  }
  Hello hello_of(const Signer& node, Bytes shown) {
    Hello hello;
    hello.node = node.node();
    hello.name = "far";
    hello.certificate = std::move(shown);
    return hello;
  }

  std::unique_ptr<Signer> authority_ = simulation::authority_key(true);
  std::unique_ptr<Verifier> verifier_ = simulation::make_light_verifier();
  std::unique_ptr<Signer> far_ = simulation::light_key(1);
  Members members_{simulation::make_admission(*authority_, *verifier_)};
};

TEST_F(IntroducedTest, AreKnownByTheirCertificate) {
  EXPECT_FALSE(members_.knows(far_->node()));
  EXPECT_EQ(members_.certificate_of(far_->node()), nullptr);
  EXPECT_EQ(members_.check(far_->node()).error().code, Errc::untrusted);
  const Bytes shown = certificate(*far_, *authority_);
  EXPECT_EQ(members_.introduce(shown).value(), far_->node());
  EXPECT_TRUE(members_.knows(far_->node()));
  EXPECT_TRUE(members_.check(far_->node()).ok());
  ASSERT_NE(members_.certificate_of(far_->node()), nullptr);
  EXPECT_EQ(*members_.certificate_of(far_->node()), shown);
  EXPECT_EQ(members_.introduce(shown).value(), std::nullopt) << "that is no news";
}

TEST_F(IntroducedTest, NeedACertificateOfTheAuthority) {
  const std::unique_ptr<Signer> foreign = simulation::light_key(99);
  EXPECT_FALSE(members_.introduce(certificate(*far_, *foreign)).ok());
  EXPECT_FALSE(members_.introduce(Bytes{1, 2, 3}).ok());
  EXPECT_FALSE(members_.introduce(Bytes{}).ok());
  EXPECT_FALSE(members_.knows(far_->node()));
}

TEST_F(IntroducedTest, KeepTheirFirstCertificate) {
  const Bytes own = certificate(*far_, *authority_);
  ASSERT_TRUE(members_.admit(hello_of(*far_, own)).value());
  const Bytes other =
      simulation::fixed_certificate(*authority_, {far_->node(), false, "far", true});
  EXPECT_EQ(members_.introduce(other).value(), std::nullopt);
  EXPECT_EQ(*members_.certificate_of(far_->node()), own) << "others change nothing of it";
}

// A certificate that a peer passed on is not stored again when its owner presents it.
TEST_F(IntroducedTest, AreNotStoredAgainAfterTheirHello) {
  const Bytes shown = certificate(*far_, *authority_);
  ASSERT_TRUE(members_.introduce(shown).ok());
  EXPECT_FALSE(members_.admit(hello_of(*far_, shown)).value());
}

TEST_F(IntroducedTest, AreNotIntroducedAfterARevocation) {
  const Bytes shown = certificate(*far_, *authority_);
  ASSERT_TRUE(members_.introduce(shown).ok());
  members_.revoke(Hlc::of(1, 0), {far_->node(), {}});
  EXPECT_EQ(members_.certificate_of(far_->node()), nullptr);
  EXPECT_EQ(members_.introduce(shown).error().code, Errc::revoked);
  EXPECT_TRUE(members_.knows(far_->node()));
  // A node may be revoked before anybody has heard of it.
  const std::unique_ptr<Signer> other = simulation::light_key(2);
  members_.revoke(Hlc::of(1, 0), {other->node(), {}});
  EXPECT_TRUE(members_.knows(other->node()));
  EXPECT_EQ(members_.introduce(certificate(*other, *authority_)).error().code, Errc::revoked);
}

// Stored certificates may have been issued by a previous authority.
TEST_F(IntroducedTest, NeedANewCertificateUnderAnotherAuthority) {
  const std::unique_ptr<Signer> former = simulation::light_key(99);
  members_.start(far_->node(), certificate(*far_, *former));
  EXPECT_EQ(members_.certificate_of(far_->node()), nullptr);
  EXPECT_FALSE(members_.knows(far_->node()));
  EXPECT_EQ(members_.introduce(certificate(*far_, *authority_)).value(), far_->node());
  members_.start(far_->node(), {});
  EXPECT_TRUE(members_.knows(far_->node()));
}

TEST_F(IntroducedTest, AreAllKnownInAnOpenFleet) {
  Members open{nullptr};
  EXPECT_TRUE(open.knows(far_->node()));
  EXPECT_EQ(open.introduce(Bytes{1}).value(), std::nullopt);
  EXPECT_EQ(open.certificate_of(far_->node()), nullptr);
  EXPECT_EQ(open.authority(), nullptr);
  EXPECT_TRUE(members_.knows(authority_->node()));
}

}  // namespace
}  // namespace dunlin::replication
