// Tests the limits of a receiver: memory, the number of logs and gaps, and the quarantine.
//
// check: long -- ReceiverLimitsTest.ANodeWithManyLogs*
// check:   ReceiverLimitsTest.TheMemoryOfWritesIsBounded
#include "tests/support/vectors/golden.h"
#include "tests/unit/common/core/replication/receive/receiver_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

class ReceiverLimitsTest : public ReceiverFixture {
 protected:
  std::vector<SegmentRecord> packed(std::size_t n) {
    std::vector<SegmentRecord> segments;
    while (segments.size() < n) segments.push_back(peer_.packed());
    return segments;
  }
};

TEST_F(ReceiverLimitsTest, TheWaitingSegmentsAreBounded) {
  start_linked({.waiting_bytes_max = 10'000});
  greet(peer_, Role::agent);
  const SegmentRecord open = peer_.open();
  for (int i = 0; i < 10; ++i) hear_live(peer_, {peer_.samples(1, 3000)});
  hear_live(peer_, {open});
  serve();
  const LogState state = stored(peer_.log());
  EXPECT_EQ(state.held(), set_of(8, 10));
  // The gateway fetches the dropped segments again, as it would for any gap.
  pass(2s);
  const auto fetches = sent<Fetch>();
  ASSERT_GE(fetches.size(), 1u);
  EXPECT_EQ(wanted(fetches.back(), peer_.log()), set_of(1, 7));
}

// To limit flash wear, only a few segments in a flood of invalid ones are quarantined. The others
// are counted and dropped.
TEST_F(ReceiverLimitsTest, AFloodIsNotQuarantined) {
  start_linked({.quarantine_per_second = 2500, .quarantine_burst = 12'500});
  meet();
  SegmentRecord noise = peer_.samples();
  noise.bytes = std::make_shared<const Bytes>(Bytes(452, 0xff));
  for (int i = 0; i < 100; ++i) hear_live(peer_, {noise});
  const auto writes = take<Write>();
  EXPECT_EQ(writes.size(), 5u);
  for (const Write& write : writes) finish(write);
  EXPECT_EQ(replica_->stats().refused.at("malformed"), 100u);
  EXPECT_EQ(replica_->stats().quarantined.at("malformed"), 5u);
  pass(2s);
  for (int i = 0; i < 100; ++i) hear_live(peer_, {noise});
  EXPECT_EQ(take<Write>().size(), 2u);
}

TEST_F(ReceiverLimitsTest, AFailedWriteIntoQuarantineIsReportedAndNotCounted) {
  start_linked();
  meet();
  SegmentRecord noise = peer_.samples();
  noise.bytes = std::make_shared<const Bytes>(Bytes(452, 0xff));
  hear_live(peer_, {noise});
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  outputs_.clear();
  fail(writes[0], Errc::storage_full);
  const std::vector<Notice> notices = take<Notice>();
  EXPECT_TRUE(std::ranges::any_of(
      notices, [&](const Notice& notice) { return notice.node == peer_.node(); }));
  EXPECT_TRUE(replica_->stats().quarantined.empty());
}

// The gateway saves refused segments in a quarantine, with a separate rate limit for each peer.
// That limit does not apply when the operator has a segment checked again and it is still invalid.
TEST_F(ReceiverLimitsTest, EachPeerHasItsOwnShareOfTheQuarantine) {
  start_linked({.quarantine_per_second = 2500, .quarantine_burst = 12'500});
  meet();
  Peer other;
  SegmentRecord noise = peer_.samples();
  noise.bytes = std::make_shared<const Bytes>(Bytes(452, 0xff));
  for (int i = 0; i < 100; ++i) hear_live(peer_, {noise});
  EXPECT_EQ(take<Write>().size(), 5u);
  hear_live(other, {noise});
  EXPECT_EQ(take<Write>().size(), 1u);
  ASSERT_TRUE(step(Reconsider{{{peer_.node(), Errc::malformed, "", 0, noise.bytes}}}).ok());
  EXPECT_EQ(take<Write>().size(), 1u);
}

// The gateway checks segments again when the operator releases them from quarantine. It stores
// those that are now valid and refuses the others again.
TEST_F(ReceiverLimitsTest, ReleasedSegmentsAreExaminedAgain) {
  start_linked();
  meet();
  const SegmentRecord good = peer_.samples(3), bad = peer_.samples(2);
  Bytes tampered = *bad.bytes;
  tampered.back() ^= 1;
  const auto broken = std::make_shared<const Bytes>(tampered);
  const Reconsider released{{{peer_.node(), Errc::untrusted, "", 0, good.bytes, 7},
                             {peer_.node(), Errc::untrusted, "", 0, broken, 8}}};
  ASSERT_TRUE(step(released).ok());
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 2u);
  // The commit that stores a segment also removes it from quarantine.
  EXPECT_EQ(writes[0].segments.size(), 1u);
  EXPECT_EQ(writes[0].settled, std::vector<std::int64_t>{7});
  EXPECT_TRUE(writes[1].settled.empty());
  for (const Write& write : writes) finish(write);
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 3));
  EXPECT_EQ(replica_->stats().quarantined.at("bad_signature"), 1u);
}

TEST_F(ReceiverLimitsTest, SegmentsAreRefusedWhileTheDiskIsBehind) {
  start_linked({.writing_bytes_max = 10'000});
  meet();
  for (int i = 0; i < 10; ++i) hear_live(peer_, {peer_.samples(1, 3000)});
  const auto writes = take<Write>();
  EXPECT_LE(writes.size(), 5u);
  EXPECT_EQ(replica_->stats().refused.at("backpressure"), 10 - writes.size());
  for (const Write& write : writes) finish(write);
  hear_live(peer_, {peer_.samples()});
  EXPECT_EQ(take<Write>().size(), 1u);
}

// The limit applies to a message's decoded size, not its size on the wire.
TEST_F(ReceiverLimitsTest, TheDecodedSizeOfAMessageIsBounded) {
  start_linked();
  meet();
  const std::vector<SegmentRecord> segments = packed(10);
  hear_live(peer_, segments);
  EXPECT_EQ(replica_->stats().refused.at("too_large"), 1u);
  EXPECT_LT(replica_->stats().decoded_bytes, 3u << 20);
  serve();
  EXPECT_EQ(stored(peer_.log()).head(), 60u);
  EXPECT_TRUE(replica_->stats().quarantined.empty());
  hear_live(peer_, {segments.begin() + 3, segments.begin() + 5});  // resend the skipped segments
  serve();
  EXPECT_EQ(stored(peer_.log()).head(), 100u);
}

// Small buffered segments may expand greatly when decoded, so the work is spread over several
// steps.
TEST_F(ReceiverLimitsTest, WaitingSegmentsAreDecodedStepByStep) {
  start_linked();
  greet(peer_, Role::agent);
  const SegmentRecord open = peer_.open();
  hear_live(peer_, packed(10));
  hear_live(peer_, {open});
  std::uint64_t most = 0;
  for (int step = 0; step < 20; ++step) {
    for (const Write& write : take<Write>()) {
      const std::uint64_t before = replica_->stats().decoded_bytes;
      finish(write);
      most = std::max(most, replica_->stats().decoded_bytes - before);
    }
  }
  EXPECT_LT(most, 2u << 20);
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 200));
}

// Metadata entries, such as stream definitions, wait for the disk in decoded form. The memory limit
// must count that form, which is much larger than the encoding.
TEST_F(ReceiverLimitsTest, TheMemoryOfWritesIsBounded) {
  start_linked();
  meet();
  std::vector<SegmentRecord> segments;
  for (std::uint64_t n = 0; n < 200; ++n) {
    std::vector<Op> ops;
    for (std::uint64_t i = 0; i < 30; ++i)
      ops.push_back(Define{1 + i, 1, {"s", std::vector<Field>(256, Field{"", {}, "", 0})}});
    segments.push_back(peer_.control(std::move(ops)));
  }
  for (const SegmentRecord& segment : segments) hear_live(peer_, {segment});
  std::size_t fields = 0;
  for (const Write& write : take<Write>()) {
    for (const SegmentRecord& record : write.segments)
      for (const Entry& entry : record.control)
        for (const Op& op : entry.ops) fields += std::get<Define>(op).schema.fields.size();
  }
  EXPECT_GT(fields, 0u);
  EXPECT_LT(fields * sizeof(Field), 16u << 20);
  EXPECT_GT(replica_->stats().refused.at("backpressure"), 100u);
}

TEST_F(ReceiverLimitsTest, BadSegmentsGoIntoQuarantine) {
  start_linked();
  meet();
  const auto altered = [](SegmentRecord record, std::size_t from_end) {
    Bytes bytes = *record.bytes;
    bytes[bytes.size() - from_end] ^= 1;
    record.bytes = std::make_shared<const Bytes>(std::move(bytes));
    return record;
  };
  const SegmentRecord good = peer_.samples(3);
  Peer stranger;
  SegmentRecord noise = good;
  noise.bytes = std::make_shared<const Bytes>(Bytes(100, 0xff));
  hear_live(peer_, {altered(good, 1)});   // corrupts the signature
  hear_live(peer_, {altered(good, 80)});  // corrupts the readings
  hear_live(peer_, {noise});
  EXPECT_EQ(refusals(), 3u);
  std::vector<Quarantined> kept;
  for (const Write& write : take<Write>()) {
    EXPECT_TRUE(write.segments.empty());
    kept.insert(kept.end(), write.refused.begin(), write.refused.end());
    finish(write);
  }
  ASSERT_EQ(kept.size(), 3u);
  EXPECT_EQ(kept[0].reason, Errc::bad_signature);
  EXPECT_EQ(kept[0].peer, peer_.node());
  EXPECT_EQ(*kept[2].bytes, *noise.bytes);
  EXPECT_EQ(replica_->stats().refused.at("bad_signature"), 1u);
  EXPECT_EQ(replica_->stats().quarantined.at("bad_signature"), 1u);
  hear_live(peer_, {noise, good});  // a bad segment does not harm the others
  serve();
  EXPECT_EQ(refusals(), 4u);
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 3));
}

// Flips each bit of a segment in turn. Any variant that is accepted must decode to the original
// entries.
TEST_F(ReceiverLimitsTest, AChangedSegmentIsRefused) {
  start_linked();
  meet();
  const SegmentRecord good = peer_.samples(3);
  const auto entries_of = [](const Bytes& bytes) {
    return decode_entries(parse_segment(bytes).value()).value();
  };
  std::size_t flips = 0, taken = 0;
  dunlin::test::for_each_flip(*good.bytes, [&](const Bytes& flipped, std::size_t bit) {
    SegmentRecord tampered = good;
    tampered.bytes = std::make_shared<const Bytes>(flipped);
    hear_live(peer_, {tampered});
    ++flips;
    for (const Write& write : take<Write>()) {
      for (const SegmentRecord& segment : write.segments) {
        EXPECT_EQ(segment.info.log, peer_.log()) << "bit " << bit;
        EXPECT_EQ(segment.info.after, good.info.after) << "bit " << bit;
        EXPECT_EQ(entries_of(*segment.bytes), entries_of(*good.bytes)) << "bit " << bit;
        ++taken;
      }
      fail(write);
    }
    outputs_.clear();
  });
  EXPECT_GT(flips, 1'500u);
  EXPECT_LT(taken, 16u);
  EXPECT_EQ(stored(peer_.log()).held(), IntervalSet{});
  hear_live(peer_, {good});
  serve();
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 3));
}

TEST_F(ReceiverLimitsTest, ALogWithoutRoomDoesNotKeepOthersFromBeingFetched) {
  // The limit of six logs leaves room for the gateway's own four and two of the peer.
  start_linked({.logs_max = 6});
  meet();
  hear_live(peer_, {peer_.samples()});
  serve();
  outputs_.clear();
  const Epoch epoch = peer_.log().epoch;
  greet(peer_, Role::agent, {{epoch, Track{9}, 5}, {epoch, kSamplesTrack, 7}});
  EXPECT_EQ(replica_->stats().refused.at("too_large"), 1u);
  pass(1s);
  const auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  EXPECT_EQ(wanted(fetches[0], peer_.log()), set_of(2, 7));
}

TEST_F(ReceiverLimitsTest, ANodeWithManyLogsLeavesRoomForOthers) {
  start_linked({.logs_max = 600});
  greet(peer_, Role::agent);
  for (std::uint64_t life = 0; life < 400; ++life) {
    test::SegmentMaker database(Epoch{100 + life}, peer_.shared_key());
    hear_live(peer_, {database.open()});
    serve();
  }
  const std::size_t taken = known(peer_.node())->logs.size();
  EXPECT_GT(taken, 256u);
  EXPECT_LT(taken, 300u);  // one node may use only about half of the gateway's log quota
  EXPECT_EQ(replica_->stats().refused.at("too_large"), 400 - taken);
  Peer other;
  greet(other, Role::agent);
  hear_live(other, {other.open(), other.samples()});
  serve();
  EXPECT_EQ(stored(other.log()).head(), 1u);
  EXPECT_TRUE(known(peer_.node())->turned_away);
  EXPECT_FALSE(known(other.node())->turned_away);
}

// The limit on logs per node also counts uncommitted logs, so one message with many segments cannot
// exceed it.
TEST_F(ReceiverLimitsTest, TheLogsOfANodeAreBounded) {
  start_linked({.logs_max = 400});
  meet();
  std::vector<SegmentRecord> segments;
  for (std::uint64_t n = 0; n < 3; ++n) {
    std::vector<Op> ops;
    for (std::uint64_t track = 1; track <= 100; ++track)
      ops.push_back(Lost{peer_.log().epoch, Track{100 * n + track}, {{1, 1, {}, {}, 1}}});
    segments.push_back(peer_.control(std::move(ops)));
  }
  hear_live(peer_, segments);
  EXPECT_EQ(replica_->stats().refused.at("too_large"), 1u);
  serve();
  EXPECT_EQ(known(peer_.node())->logs.size(), 201u);
  hear_live(peer_, {segments[2]});
  serve();
  EXPECT_EQ(store_->load()->logs.size(), 202u);  // the peer's 201 logs and the gateway's own
}

// The gateway accepts that a node closes logs that the gateway has never seen. It may have been
// offline while the node wrote them.
TEST_F(ReceiverLimitsTest, ManyEpochsMayBeSealedAtOnce) {
  start_linked();
  meet();
  std::vector<Op> seals;
  for (std::uint64_t n = 0; n < 17; ++n)
    seals.push_back(Seal{Epoch{100 + n}, kSamplesTrack, 1, {}});
  hear_live(peer_, {peer_.control(std::move(seals))});
  serve();
  EXPECT_EQ(refusals(), 0u);
  EXPECT_EQ(status(peer_.log(kControlTrack)).head, 2u);
}

// The segment is fetched again when there is room for it. It does not go into quarantine.
TEST_F(ReceiverLimitsTest, ALogWithTooManyGapsTakesOnlyJoiningSegments) {
  start_linked({.pieces_max = 3});
  meet();
  std::vector<SegmentRecord> all;
  for (int i = 0; i < 10; ++i) all.push_back(peer_.samples());
  // Entries 2, 4, 6 and 8 would form four separate ranges, but the limit is three.
  hear_live(peer_, {all[1], all[3], all[5], all[7]});
  EXPECT_EQ(replica_->stats().refused.at("backpressure"), 1u);
  EXPECT_TRUE(replica_->stats().quarantined.empty());
  serve();
  EXPECT_EQ(stored(peer_.log()).runs().size(), 3u);
  // Entries 7 and 3 adjoin stored entries. Entry 10 would open another gap and is refused.
  hear_live(peer_, {all[9], all[6], all[2]});
  serve();
  EXPECT_EQ(replica_->stats().refused.at("backpressure"), 2u);
  EXPECT_EQ(stored(peer_.log()).runs().size(), 2u);
  hear_live(peer_, {all[9]});
  serve();
  EXPECT_EQ(stored(peer_.log()).head(), 10u);
}

TEST_F(ReceiverLimitsTest, LostRangesOfALogAreBounded) {
  start_linked({.pieces_max = 10});
  meet();
  const auto lost = [&](Seq first, int ranges) {
    Lost op{peer_.log().epoch, kSamplesTrack, {}};
    for (int i = 0; i < ranges; ++i, first += 2) op.ranges.push_back({first, first, {}, {}, 1});
    hear_live(peer_, {peer_.control({op})});
    serve();
  };
  lost(1, 10);
  lost(1, 10);  // reports the same range again
  EXPECT_EQ(refusals(), 0u);
  lost(31, 5);
  EXPECT_EQ(replica_->stats().refused.at("too_large"), 1u);
  EXPECT_EQ(stored(peer_.log()).lost().intervals().size(), 10u);
}

class MicroPeerTest : public ReceiverFixture {
 protected:
  MicroPeerTest() {
    peer_.capabilities = {"micro", "max_message/512", "sleeps/600"};
    start_linked();
    meet();
    (void)ask();
  }
  void report() {
    const Vector own{{{peer_.log(kControlTrack), 1, {}, {}}},
                     false,
                     Vector::Storage{1 << 20, 1 << 19, 0},
                     Vector::Inputs{},
                     LinkReport{.wants_ack = true}};
    hear(TopicClass::gossip, peer_.node(), peer_.wrap(own));
    pass(1ms);
  }
  // Reports, and returns the logs of the Ack. Checks the size of all messages so far.
  std::vector<Vector::Item> ask() {
    report();
    for (const Output& output : outputs_) {
      const auto* const send = std::get_if<Send>(&output);
      EXPECT_TRUE(send == nullptr || send->target != peer_.node() || send->payload.size() <= 512);
    }
    const std::vector<Ack> acks = sent<Ack>();
    outputs_.clear();
    return acks.empty() ? std::vector<Vector::Item>() : acks.back().logs;
  }
};

TEST_F(MicroPeerTest, AShortAckKeepsTheHeadAndTheNewestGaps) {
  std::vector<SegmentRecord> even;
  for (int i = 0; i < 150; ++i) {
    (void)peer_.samples();
    even.push_back(peer_.samples());
  }
  hear_live(peer_, even);
  serve();
  const auto logs = ask();
  ASSERT_EQ(logs.size(), 2u);
  EXPECT_EQ(logs[1].head, 300u);
  EXPECT_EQ(logs[1].hash, even.back().info.after);
  for (Seq seq = 1; seq < 300; seq += 2) EXPECT_TRUE(logs[1].missing.contains(seq)) << seq;
  for (Seq seq = 200; seq <= 300; seq += 2) EXPECT_FALSE(logs[1].missing.contains(seq)) << seq;
}

TEST_F(MicroPeerTest, FormerEpochsNeverDisplaceThePresentOne) {
  std::vector<SegmentRecord> former;
  for (std::uint64_t epoch = 6; epoch < 26; ++epoch)
    former.push_back(SegmentMaker(Epoch{epoch}, peer_.shared_key()).open());
  hear_live(peer_, former);
  serve();
  pass(10s);
  serve();
  const std::vector<Vector::Item> present{item(peer_.log(kControlTrack), 1)};
  EXPECT_EQ(sent<Ack>().at(0).logs, present);
  start_linked();  // and the broker has lost the Hello
  EXPECT_EQ(ask(), present);
}

TEST_F(MicroPeerTest, AnAckNamesTheEpochOfTheHello) {
  peer_ = Peer();  // of which we have nothing
  peer_.capabilities = {"micro", "max_message/512"};
  greet(peer_, Role::agent, {{Epoch{9}, kControlTrack, 1}});
  report();  // of another epoch
  EXPECT_EQ(sent<HelloQuery>().size(), 1u);
  EXPECT_TRUE(sent<Ack>().empty());
  greet(peer_, Role::agent, {{peer_.log().epoch, kControlTrack, 1}});
  const std::vector<Vector::Item> nothing{{peer_.log(kControlTrack), 0, {}, {}}};
  EXPECT_EQ(ask(), nothing);
}

TEST_F(MicroPeerTest, ALossClosesAGapOfTrackZero) {
  (void)peer_.define(1);
  hear_live(peer_, {peer_.control({Lost{peer_.log().epoch, kControlTrack, {{2, 2, {}, {}, 0}}}})});
  for (const Seq readings : {1u, 2u}) {
    hear_live(peer_, {peer_.samples()});
    serve();
    EXPECT_EQ(status(peer_.log()).held_entries, readings);
    EXPECT_EQ(status(peer_.log(kControlTrack)).lost_entries, 0u);
    EXPECT_TRUE(ask().at(0).missing.empty());
    start_linked();
    greet(peer_, Role::agent);
  }
}

TEST_F(MicroPeerTest, EpochsThatTakeTurnsShowClones) {
  for (const Seq head : {1u, 1u, 2u}) {  // the second round is a replay
    for (std::uint64_t board = 10; board < 20; ++board) {
      peer_.nonce.value += 1;
      greet(peer_, Role::agent, {{Epoch{board}, kSamplesTrack, head}});
      EXPECT_EQ(known(peer_.node())->cloned, head == 2 && board >= 12);
    }
  }
}

TEST_F(MicroPeerTest, AWrongClockOutlastsTheNextReport) {
  Vector said{{}, false, Vector::Storage{}, Vector::Inputs{}};
  said.inputs->problems = {{"clock_wrong", "", true}};
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(said));
  for (const std::size_t problems : {1u, 0u}) {
    pass(40s);
    report();
    EXPECT_EQ(known(peer_.node())->inputs.problems.size(), problems);
  }
}

TEST_F(MicroPeerTest, AGatewayCannotMakeOthersMicrocontrollers) {
  Peer pi, liar(Role::gateway);
  liar.capabilities = peer_.capabilities;
  greet(pi, Role::agent);
  hear_live(pi, {pi.open()});
  serve();
  pass(10s);
  serve();
  start_linked();
  greet(liar, Role::gateway);
  Roster::Item lie{pi.node(), Roster::Reach::heard, {"default", Role::agent, now_.utc, 0}};
  lie.presence.speaks = std::make_shared<Protocol>(Protocol{0, {"micro"}});
  hear(TopicClass::gossip, liar.node(), liar.wrap(Roster{{lie}}));
  for (const NodeId& node : {pi.node(), liar.node()})
    EXPECT_EQ(std::ranges::count(known(node)->speaks->capabilities, "micro"), 0);
}

TEST_F(MicroPeerTest, OtherAnswersKeepTheLimitToo) {
  hear_live(peer_, {peer_.samples(1, 2000)});
  serve();
  hear(TopicClass::inbox, peer_.node(), peer_.wrap(Fetch{9, 65536, {{peer_.log(), set_of(1, 1)}}}));
  const Digest::Log foreign{{SegmentMaker().log(), 1, {}, {}}};
  hear(TopicClass::inbox, peer_.node(), peer_.wrap(Digest{{}, {}, {{{}, true, {foreign}}}}));
  serve();
  EXPECT_EQ(ask().size(), 2u);
  EXPECT_EQ(refusals(), 2u);
}

TEST_F(MicroPeerTest, TheAckWaitsOnlyForTheWrites) {
  hear_live(peer_, {peer_.samples()});
  report();
  EXPECT_TRUE(sent<Ack>().empty());
  serve();
  EXPECT_EQ(sent<Ack>().at(0).logs.size(), 2u);
  pass(1min);
  EXPECT_TRUE(sent<Ack>().empty());
  EXPECT_TRUE(sent<Vector>().empty());
}

TEST_F(MicroPeerTest, AGapBringsWholeVectorsUntilTheReport) {
  for (const bool of_control : {false, true}) {
    (void)(of_control ? peer_.define(1) : peer_.samples());
    hear_live(peer_, {peer_.samples()});
    serve();
    pass(6s);
    EXPECT_EQ(std::ranges::count(sent<Vector>(), true, &Vector::whole), 2);
    report();
    pass(5min);
    EXPECT_TRUE(sent<Vector>().empty());
    EXPECT_TRUE(sent<Fetch>().empty());
  }
}

TEST_F(MicroPeerTest, AMirrorSendsItNothing) {
  ReplicaOptions mirror = agent_options();
  mirror.interest.scope = Interest::Scope::cell;
  mirror.receiver.archives = false;
  start(mirror);
  ASSERT_TRUE(step(LinkUp{}).ok());
  greet(peer_, Role::agent, {{peer_.log().epoch, kSamplesTrack, 9}});
  pass(1min);
  EXPECT_EQ(status(peer_.log()).missing_entries, 9u);
  EXPECT_EQ(std::ranges::count(take<Send>(), peer_.node(), &Send::target), 0);
}

TEST_F(MicroPeerTest, OnlyALateWakeIsAnEvent) {
  for (const auto pause : {10min, 10min, 60min}) {
    pass(pause);
    peer_.nonce.value += 1;
    greet(peer_, Role::agent);
    report();
    EXPECT_EQ(take<Notice>().size(), pause == 10min ? 0u : 1u);
    EXPECT_TRUE(sent<Vector>().empty());
  }
}

TEST_F(MicroPeerTest, IncrementalLossesAddUpInAnyOrder) {
  (void)peer_.samples(18);
  const SegmentRecord late = peer_.samples(2);
  std::vector<SegmentRecord> losses;
  for (const Interval each : {Interval{1, 5}, {1, 5}, {4, 8}, {11, 20}})
    losses.push_back(peer_.control(
        {Lost{peer_.log().epoch, kSamplesTrack, {{each.first, each.last, {}, {}, each.size()}}}}));
  hear_live(peer_, {losses[2], losses[0], losses[3], losses[1], late});
  serve();
  EXPECT_EQ(stored(peer_.log()).lost_readings(), 18u);
  EXPECT_EQ(stored(peer_.log()).head_hash(), late.info.after);
  EXPECT_EQ(status(peer_.log()).lost_readings, 16u);
  EXPECT_EQ(status(peer_.log()).missing, set_of(9, 10));
}

}  // namespace
}  // namespace dunlin::replication
