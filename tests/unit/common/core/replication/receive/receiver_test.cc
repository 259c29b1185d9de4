// check: medium -- ReceiverTest.ADeviceThatLosesItsDatabase*
#include "common/core/replication/receive/receiver.h"

#include "tests/support/vectors/samples.h"
#include "tests/unit/common/core/replication/receive/receiver_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

class ReceiverTest : public ReceiverFixture {
 protected:
  Vector::Item told(const LogId& log) {
    for (const Vector& vector : sent<Vector>()) {
      for (const Vector::Item& item : vector.logs) {
        if (item.log == log) return item;
      }
    }
    return {};
  }
  // Delivers two conflicting versions of a peer's log. The same one must win in either arrival
  // order.
  void hear_two_branches(bool winner_first) {
    start_linked();
    meet();
    Peer twin = peer_.twin();
    (void)twin.open();
    std::vector<SegmentRecord> both{peer_.samples(3), twin.samples(3, 50)};
    const auto first_hash = [](const SegmentRecord& record) {
      return entry_hashes(*parse_segment(*record.bytes))->at(record.info.first);
    };
    if (first_hash(both[1]) < first_hash(both[0])) std::swap(both[0], both[1]);
    const SegmentRecord winner = both[0];
    if (!winner_first) std::swap(both[0], both[1]);
    for (const SegmentRecord& record : {both[0], both[1], both[1]}) {
      hear_live(peer_, {record});
      serve();
    }
    EXPECT_EQ(replica_->stats().forks, 1u);
    EXPECT_TRUE(status(peer_.log()).forked);
    EXPECT_EQ(status(peer_.log()).head, 3u);
    EXPECT_EQ(status(peer_.log()).missing_entries, 0u);
    EXPECT_EQ(stored(peer_.log()).head_hash(), winner.info.after);
    start(gateway_options());
    EXPECT_TRUE(status(peer_.log()).forked);
  }
};

TEST_F(ReceiverTest, AVectorFollowsTheCommit) {
  start_linked();
  greet(peer_, Role::agent);
  outputs_.clear();
  hear_live(peer_, {peer_.open()});
  const auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  EXPECT_TRUE(sent<Vector>().empty());
  EXPECT_TRUE(take<Replicated>().empty());
  finish(writes[0]);
  const auto sends = take<Send>();
  ASSERT_EQ(sends.size(), 1u);
  EXPECT_EQ(sends[0].topic, TopicClass::inbox);
  EXPECT_EQ(sends[0].target, peer_.node());
  const auto vector = std::get<Vector>(decode_envelope(sends[0].payload)->message);
  ASSERT_EQ(vector.logs.size(), 1u);
  EXPECT_EQ(vector.logs[0].log, peer_.log(kControlTrack));
  EXPECT_EQ(vector.logs[0].head, 1u);
  EXPECT_EQ(take<Replicated>().size(), 1u);
}

TEST_F(ReceiverTest, ASignedAckFollowsTheCommit) {
  start_linked();
  meet();
  pass(1s);
  outputs_.clear();
  Seq head = 0;
  for (const Nonce instance : {peer_.nonce, Nonce{peer_.nonce.value + 1}}) {
    peer_.nonce = instance;
    greet(peer_, Role::agent, {{peer_.log().epoch, kSamplesTrack, head}});
    const SegmentRecord segment = peer_.samples(3);
    hear_live(peer_, {segment});
    head += 3;
    const auto writes = take<Write>();
    ASSERT_EQ(writes.size(), 1u);
    pass(2s);
    EXPECT_TRUE(sent<Ack>().empty());  // no acknowledgement before the entries are durable
    finish(writes[0]);
    (void)sent<Vector>();
    pass(1s);
    const auto sends = take<Send>();
    ASSERT_EQ(sends.size(), 1u);
    EXPECT_EQ(sends[0].topic, TopicClass::inbox);
    EXPECT_EQ(sends[0].target, peer_.node());
    const Envelope envelope = decode_envelope(sends[0].payload).value();
    const auto ack = std::get<Ack>(envelope.message);
    EXPECT_EQ(ack.origin, peer_.node());
    EXPECT_EQ(ack.nonce, instance);
    ASSERT_EQ(ack.logs.size(), 2u);
    EXPECT_EQ(ack.logs[0].log, peer_.log(kControlTrack));
    EXPECT_EQ(ack.logs[1], (Vector::Item{peer_.log(), head, segment.info.after, {}}));
    const Bytes statement = ack_statement(replica_->self(), ack, envelope);
    EXPECT_TRUE(verifier_->verify(key_->public_key(), statement, ack.signature).ok());
  }
  pass(1min);
  EXPECT_TRUE(sent<Ack>().empty());  // the gateway does not repeat its acknowledgement
}

TEST_F(ReceiverTest, AVectorToItsInboxAsksForAnAck) {
  start_linked();
  meet();
  hear_live(peer_, {peer_.samples(3)});
  serve();
  pass(1s);
  outputs_.clear();
  const Vector vector{{{peer_.log(), 3, {}, {}}}};
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(vector));
  pass(2s);
  EXPECT_TRUE(sent<Ack>().empty());  // a broadcast does not trigger an acknowledgement
  hear(TopicClass::inbox, peer_.node(), peer_.wrap(vector));
  pass(1s);
  const auto acks = sent<Ack>();
  ASSERT_EQ(acks.size(), 1u);
  EXPECT_EQ(acks[0].nonce, peer_.nonce);
  ASSERT_EQ(acks[0].logs.size(), 2u);
  EXPECT_EQ(acks[0].logs[1].head, 3u);
}

TEST_F(ReceiverTest, EntriesOfAFailedWriteAreFetchedAgain) {
  start_linked();
  meet();
  const SegmentRecord segment = peer_.samples(5);
  hear_live(peer_, {segment, peer_.samples()});
  auto writes = take<Write>();
  ASSERT_EQ(writes.size(), 1u);
  fail(writes[0], Errc::storage_full);
  EXPECT_TRUE(sent<Vector>().empty());
  EXPECT_EQ(stored(peer_.log()).head(), 0u);
  // The peer got no acknowledgement, so it advertises its last entry number. The gateway then
  // fetches the missing entries.
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{{{peer_.log(), 6, {}, {}}}}));
  pass(2s);
  const auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  EXPECT_EQ(wanted(fetches[0], peer_.log()), set_of(1, 6));
  hear_answer(peer_, {segment}, fetches[0].request);
  serve();
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 5));
}

TEST_F(ReceiverTest, AGapIsFetchedAfterItsGrace) {
  start_linked();
  meet();
  const SegmentRecord first = peer_.samples(2);
  const SegmentRecord second = peer_.samples(3);
  const SegmentRecord third = peer_.samples(4);
  hear_live(peer_, {first});
  hear_live(peer_, {third});
  for (const Write& write : take<Write>()) finish(write);
  EXPECT_EQ(told(peer_.log()).missing, IntervalSet{});
  EXPECT_EQ(status(peer_.log()).missing, set_of(3, 5));
  EXPECT_TRUE(sent<Fetch>().empty());
  pass(50ms);
  const auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  EXPECT_EQ(wanted(fetches[0], peer_.log()), set_of(3, 5));
  EXPECT_GT(fetches[0].credit, 0u);
  pass(100ms);
  EXPECT_TRUE(sent<Fetch>().empty());  // only one fetch request is open at a time
  hear_answer(peer_, {second}, fetches[0].request, true);
  serve();
  EXPECT_EQ(status(peer_.log()).missing_entries, 0u);
  EXPECT_EQ(status(peer_.log()).complete, 9u);
  // The second segment needs no signature check, because the hash chain links it to the third.
  EXPECT_EQ(replica_->stats().signatures_verified, 3u);
  pass(10s);
  EXPECT_TRUE(sent<Fetch>().empty());
}

TEST_F(ReceiverTest, ReorderedSegmentsAreNotFetched) {
  start_linked();
  meet();
  const SegmentRecord first = peer_.samples(2);
  hear_live(peer_, {peer_.samples(2)});
  pass(20ms);
  hear_live(peer_, {first});
  serve();
  pass(10s);
  EXPECT_TRUE(sent<Fetch>().empty());
  EXPECT_EQ(status(peer_.log()).complete, 4u);
}

TEST_F(ReceiverTest, DurableSegmentsGiveNewCredit) {
  start_linked({.chunk_bytes = 10'000});
  meet();
  greet(peer_, Role::agent, {{Epoch{5}, kSamplesTrack, 40}});
  pass(10ms);
  auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  EXPECT_EQ(fetches[0].credit, 20'000u);
  const std::uint64_t request = fetches[0].request;
  for (int i = 0; i < 4; ++i) hear_answer(peer_, {peer_.samples(1, 4000)}, request);
  EXPECT_TRUE(sent<Fetch>().empty());
  serve();
  fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  EXPECT_EQ(fetches[0].request, request);
  EXPECT_TRUE(fetches[0].wants.empty());
  EXPECT_GE(fetches[0].credit, 10'000u);
  EXPECT_LE(fetches[0].credit, 20'000u);
}

TEST_F(ReceiverTest, OneSignatureVouchesForABacklog) {
  start_linked();
  meet();
  const SegmentRecord first = peer_.samples(2);
  const SegmentRecord second = peer_.samples(3);
  const SegmentRecord third = peer_.samples(4);
  const SegmentRecord fourth = peer_.samples(1);
  greet(peer_, Role::agent, {{peer_.log().epoch, kSamplesTrack, 10}});
  pass(10ms);
  const auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  const std::uint64_t before = replica_->stats().signatures_verified;
  hear_answer(peer_, {fourth, third}, fetches[0].request);
  // This answer arrives while the gateway is still writing the previous answer to disk.
  hear_answer(peer_, {second}, fetches[0].request);
  EXPECT_EQ(replica_->stats().signatures_verified, before + 1);
  serve();
  hear_answer(peer_, {first}, fetches[0].request, true);
  serve();
  EXPECT_EQ(replica_->stats().signatures_verified, before + 1);
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 10));
}

// A segment needs no signature check if the hash chain links it to a verified later segment. A
// forged segment with the same entry numbers lacks that link, so it must be checked.
TEST_F(ReceiverTest, AnotherBranchIsNotVouchedFor) {
  start_linked();
  meet();
  (void)peer_.samples(3);
  const SegmentRecord second = peer_.samples(2);
  Peer twin = peer_.twin();
  (void)twin.open();
  SegmentRecord forged = twin.samples(3, 50);
  Bytes bytes = *forged.bytes;
  bytes.back() ^= 1;  // corrupts the signature
  forged.bytes = std::make_shared<const Bytes>(std::move(bytes));
  hear_live(peer_, {second, forged});
  EXPECT_EQ(replica_->stats().refused.at("bad_signature"), 1u);
  serve();
  EXPECT_EQ(stored(peer_.log()).held(), set_of(4, 5));
}

TEST_F(ReceiverTest, DataWaitsForItsTrack0) {
  start_linked();
  greet(peer_, Role::agent);
  pass(1s);
  outputs_.clear();
  const SegmentRecord open = peer_.open();
  const SegmentRecord data = peer_.samples(3);
  hear_live(peer_, {data});
  EXPECT_TRUE(take<Write>().empty());
  pass(2s);
  const auto fetches = sent<Fetch>();
  ASSERT_EQ(fetches.size(), 1u);
  EXPECT_TRUE(wanted(fetches[0], peer_.log(kControlTrack)).contains(Seq{1}));
  hear_answer(peer_, {open}, fetches[0].request, true);
  const auto control = take<Write>();
  ASSERT_EQ(control.size(), 1u);
  EXPECT_EQ(control[0].segments[0].info.log, peer_.log(kControlTrack));
  finish(control[0]);
  serve();
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 3));
}

TEST_F(ReceiverTest, AWrongClaimExpires) {
  start_linked();
  meet();
  greet(peer_, Role::agent, {{Epoch{5}, kSamplesTrack, 10}});
  EXPECT_EQ(status(peer_.log()).missing_entries, 10u);
  std::size_t asked = 0;
  for (int minute = 0; minute < 40; ++minute) {
    pass(1min);
    for (const Fetch& fetch : sent<Fetch>()) {
      asked += 1;
      hear_answer(peer_, {}, fetch.request, true);
    }
  }
  EXPECT_GT(asked, 2u);
  EXPECT_LT(asked, 30u);  // the retries back off
  EXPECT_EQ(status(peer_.log()).missing_entries, 0u);
  EXPECT_EQ(status(peer_.log()).head, 0u);
  pass(60min);
  EXPECT_TRUE(sent<Fetch>().empty());
}

TEST_F(ReceiverTest, NoFetchGoesToANodeThatIsDown) {
  start_linked();
  meet();
  greet(peer_, Role::agent, {{Epoch{5}, kSamplesTrack, 10}});
  hear(TopicClass::hello, peer_.node(), peer_.hello(NodeState::down));
  pass(10min);
  EXPECT_TRUE(sent<Fetch>().empty());
  EXPECT_EQ(status(peer_.log()).missing_entries, 10u);
  greet(peer_, Role::agent, {{Epoch{5}, kSamplesTrack, 10}});
  pass(1s);
  EXPECT_EQ(sent<Fetch>().size(), 1u);
}

TEST_F(ReceiverTest, DuplicatesChangeNothing) {
  start_linked();
  meet();
  const SegmentRecord segment = peer_.samples(3);
  hear_live(peer_, {segment});
  const auto writes = take<Write>();
  hear_live(peer_, {segment});  // a duplicate while the segment is being written
  EXPECT_TRUE(take<Write>().empty());
  for (const Write& write : writes) finish(write);
  hear_live(peer_, {segment});  // a duplicate after the segment is stored
  EXPECT_TRUE(take<Write>().empty());
  EXPECT_EQ(replica_->stats().duplicates, 2u);
  EXPECT_EQ(replica_->stats().entries_received, 4u);
  EXPECT_EQ(stored(peer_.log()).held(), set_of(1, 3));
}

TEST_F(ReceiverTest, OperationsOfANewerMinorVersionAreKeptAndCounted) {
  start_linked();
  meet();
  const Op later = dunlin::test::later_anchor();
  const SegmentRecord segment = peer_.control({dunlin::test::sample_unknown(), later});
  const SegmentRecord next = peer_.control({Lost{Epoch{4}, kSamplesTrack, {}}, later});
  hear_live(peer_, {segment});
  hear_live(peer_, {segment, next});
  serve();
  EXPECT_EQ(refusals(), 0u);
  EXPECT_EQ(replica_->stats().unknown.operations, 3u);
  EXPECT_EQ(stored(peer_.log(kControlTrack)).held(), set_of(1, 3));
  const auto kept = store_->read(peer_.log(kControlTrack), {2, 2}, 1'000'000).value();
  ASSERT_EQ(kept.size(), 1u);
  EXPECT_EQ(kept[0].bytes, *segment.bytes);
}

TEST_F(ReceiverTest, LostEntriesAreNotMissing) {
  start_linked();
  meet();
  (void)peer_.samples(4);
  hear_live(peer_, {peer_.samples(2)});
  serve();
  EXPECT_EQ(status(peer_.log()).missing, set_of(1, 4));
  Lost lost;
  lost.epoch = peer_.log().epoch;
  lost.track = kSamplesTrack;
  lost.ranges = {{1, 3, {}, {}, 30}};
  hear_live(peer_, {peer_.control({lost})});
  serve();
  EXPECT_EQ(status(peer_.log()).missing, set_of(4, 4));
  EXPECT_EQ(status(peer_.log()).lost_entries, 3u);
  EXPECT_EQ(status(peer_.log()).lost_readings, 30u);
}

TEST_F(ReceiverTest, ALosingBranchIsReportedOnce) {
  hear_two_branches(true);
}

TEST_F(ReceiverTest, AWinningBranchReplacesTheFirstOne) {
  hear_two_branches(false);
}

TEST_F(ReceiverTest, RetiredEntriesAreNeitherMissingNorLost) {
  start_linked();
  meet();
  hear_live(peer_, {peer_.samples(3)});
  hear_live(peer_, {peer_.samples(3)});
  serve();
  ASSERT_TRUE(step(Retire{store_->oldest(peer_.log(), 1).value()}).ok());
  serve();
  EXPECT_EQ(stored(peer_.log()).held(), set_of(4, 6));
  EXPECT_EQ(status(peer_.log()).missing_entries, 0u);
  EXPECT_EQ(status(peer_.log()).lost_entries, 0u);
  pass(10min);
  EXPECT_TRUE(sent<Fetch>().empty());
}

// A device may lose its database but keep its key, as in a container without a volume.
TEST_F(ReceiverTest, ADeviceThatLosesItsDatabaseIsHeardAtEveryStart) {
  start_linked();
  for (std::uint64_t life = 0; life < 300; ++life) {
    peer_.nonce = Nonce{1 + life};
    greet(peer_, Role::agent, {{Epoch{100 + life}, kControlTrack, 1}});
    test::SegmentMaker database(Epoch{100 + life}, peer_.shared_key());
    hear_live(peer_, {database.open(), database.samples()});
    serve();
    outputs_.clear();
  }
  EXPECT_EQ(refusals(), 0u);
  const auto logs = known(peer_.node())->logs;
  EXPECT_EQ(logs.size(), 600u);
  EXPECT_TRUE(std::ranges::all_of(logs, [](const LogStatus& log) { return log.proven == 1; }));
  // The device has more logs than one version vector message can list, so its current logs must
  // have priority.
  (void)sent<Vector>();
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  const Vector vector = sent<Vector>().at(0);
  EXPECT_TRUE(vector.whole);
  EXPECT_EQ(std::ranges::count(vector.logs, Epoch{399},
                               [](const Vector::Item& item) { return item.log.epoch; }),
            2);
}

TEST_F(ReceiverTest, ANewPeerGetsAVector) {
  start_linked();
  greet(peer_, Role::agent);
  auto vectors = sent<Vector>();
  ASSERT_EQ(vectors.size(), 1u);
  EXPECT_TRUE(vectors[0].whole);
  EXPECT_TRUE(vectors[0].logs.empty());
  hear_live(peer_, {peer_.open()});
  hear_live(peer_, {peer_.samples()});
  serve();
  outputs_.clear();
  hear_live(peer_, {peer_.samples()});
  serve();
  vectors = sent<Vector>();
  ASSERT_EQ(vectors.size(), 1u);  // the gateway reports only the log that changed
  EXPECT_FALSE(vectors[0].whole);
  ASSERT_EQ(vectors[0].logs.size(), 1u);
  EXPECT_EQ(vectors[0].logs[0].log, peer_.log());
  EXPECT_EQ(vectors[0].logs[0].head, 2u);
  EXPECT_EQ(vectors[0].logs[0].hash, stored(peer_.log()).head_hash());
  // Ask the gateway for its version vector by sending an empty one.
  hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
  vectors = sent<Vector>();
  ASSERT_EQ(vectors.size(), 1u);
  EXPECT_TRUE(vectors[0].whole);
  EXPECT_EQ(vectors[0].logs.size(), 2u);
}

// While a gateway is still writing a node's newer entries, it marks its version vector as
// incomplete. Otherwise the node would take the reported position for the end of the log.
TEST_F(ReceiverTest, AVectorIsNotWholeWhileNewerEntriesAreWritten) {
  start_linked();
  meet();
  hear_live(peer_, {peer_.samples(3)});
  const auto writes = take<Write>();
  const auto asked = [&] {
    (void)sent<Vector>();
    hear(TopicClass::gossip, peer_.node(), peer_.wrap(Vector{}));
    return sent<Vector>().at(0);
  };
  EXPECT_FALSE(asked().whole);
  for (const Write& write : writes) finish(write);
  EXPECT_TRUE(asked().whole);
}

}  // namespace
}  // namespace dunlin::replication
