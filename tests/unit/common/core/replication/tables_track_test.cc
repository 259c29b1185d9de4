// Tests how a node logs changes to shared tables, and how they replicate to gateways and agents.
#include <gmock/gmock.h>

#include "common/core/replication/origin/origin.h"
#include "tests/unit/common/core/replication/gateway_fixture.h"
#include "tests/unit/common/core/replication/gateway_net.h"

namespace dunlin::replication {
namespace {

using namespace test;
using testing::ElementsAre;
using testing::IsEmpty;
using testing::SizeIs;

// Returns a dummy table change for the replica's current log.
Change change_of(const Replica& replica) {
  return {{replica.self(), replica.epoch(), kTablesTrack}, {4, {0x82, 0x04, 0x00}}};
}

class ChangeTest : public ReplicaTest {
 protected:
  void SetUp() override {
    ReplicaOptions options = agent_options();
    options.origin.storage_bytes_max = 1'000'000;
    start(std::move(options));
    serve();
    outputs_.clear();
  }
  void report_space(std::uint64_t bytes, std::uint64_t of_samples) {
    StorageUsed used{bytes, 1ULL << 40, {}};
    used.own[own()] = of_samples;
    ASSERT_TRUE(step(std::move(used)).ok());
  }
  Errc refusal() {
    const Result<void> taken = step(change_of(*replica_));
    return taken.ok() ? Errc::exists : taken.error().code;
  }
};

TEST_F(ChangeTest, BecomesAnEntryAtOnce) {
  for (const Seq seq : {1u, 2u}) {
    ASSERT_TRUE(step(change_of(*replica_)).ok());
    EXPECT_EQ(refusal(), Errc::backpressure) << "one after the other";
    const auto writes = take<Write>();
    ASSERT_THAT(writes, SizeIs(1));
    EXPECT_THAT(take<Changed>(), IsEmpty());
    finish(writes[0]);
    const auto changed = take<Changed>();
    ASSERT_THAT(changed, SizeIs(1));
    EXPECT_EQ(changed[0].log, own(kTablesTrack));
    EXPECT_EQ(changed[0].seq, seq);
  }
  EXPECT_EQ(stored(own(kTablesTrack)).head(), 2u);
}

TEST_F(ChangeTest, AFailedWriteIsRepeated) {
  ASSERT_TRUE(step(change_of(*replica_)).ok());
  fail(take<Write>().at(0));
  EXPECT_THAT(take<Changed>(), IsEmpty());
  pass(1s);
  serve();
  ASSERT_THAT(take<Changed>(), SizeIs(1));
  store_entry();
  append_entry();
  fail(take<Write>().at(0), Errc::storage_full);
  EXPECT_EQ(refusal(), Errc::storage_full);
}

// At its storage limit, the agent deletes readings to make room for table changes. When no readings
// are left, it refuses changes with `storage_full`.
TEST_F(ChangeTest, IsRefusedWhenNoReadingIsLeft) {
  ASSERT_TRUE(step(change_of(*replica_)).ok());
  serve();
  store_entry();
  report_space(1'100'000, 100'000);
  serve();
  EXPECT_EQ(stored(own(kTablesTrack)).held().count(), 1u);
  EXPECT_EQ(stored(own()).held().count(), 0u);
  ASSERT_TRUE(step(change_of(*replica_)).ok());
  serve();
  report_space(1'100'000, 0);
  EXPECT_EQ(refusal(), Errc::storage_full);
  report_space(900'000, 0);
  ASSERT_TRUE(step(change_of(*replica_)).ok());
}

// A node starts a fresh log if a clone has continued its old one. It must then drop table changes
// prepared for the old log, because counter columns keep a separate total for each log.
TEST(ChangeOfAFormerEpoch, IsDropped) {
  const auto key = simulation::light_key(1);
  const auto verifier = simulation::make_light_verifier();
  Context context{*key,     *verifier,   Random(1),
                  Nonce{1}, Members({}), Peers(key->node(), {"north"}, Members({}))};
  Uplink uplink(context, {});
  const OriginOptions options{.name = "agent"};
  Origin origin(context, uplink, options);
  const Moment now{Instant(1h), SegmentMaker::kStart};
  origin.start(now, {}, {}, {});
  const Change change{{key->node(), context.epoch, kTablesTrack}, {4, {0x82, 0x04, 0x00}}};
  ASSERT_TRUE(origin.change(now, change).ok());  // starts a disk write that stays pending
  origin.writer().begin_epoch(now);
  const auto write = std::get<Write>(context.outputs.at(0));
  context.outputs.clear();
  const std::vector<WriteOutcome> stored(write.segments.size());
  ASSERT_TRUE(origin.on_write_finished(now, {write.token, stored}));
  const auto is_changed = [](const Output& each) { return std::holds_alternative<Changed>(each); };
  const auto found = std::ranges::find_if(context.outputs, is_changed);
  ASSERT_NE(found, context.outputs.end());
  const auto* const changed = std::get_if<Changed>(&*found);
  EXPECT_EQ(changed->log, change.log);
  EXPECT_EQ(changed->seq, 0u);
  EXPECT_EQ(origin.change(now, change).error().code, Errc::revoked);
}

// ---- gateways ----

TEST(TablesOfGateways, ReachTheOthersAtOnce) {
  GatewayNet net;
  auto& north = net.add({"north", std::string(kBackboneName)});
  auto& south = net.add({"south", std::string(kBackboneName)});
  net.link(north);
  net.link(south);
  net.pass(1s);
  for (const Seq seq : {1u, 2u}) {
    net.step(north, change_of(*north.replica));
    // The first change takes longer, because the receiver must first obtain the author's key.
    net.pass(seq == 1 ? 1s : 20ms);
    const LogId log{north.node(), north.replica->epoch(), kTablesTrack};
    EXPECT_EQ(GatewayNet::held(south, log).head(), seq);
  }
}

// A gateway is restored from a backup that lacks its last table change, which other gateways have.
// Its next change must not reuse that sequence number, or one of the two would be lost.
TEST(TablesOfGateways, KeepChangesAfterABackupWasRestored) {
  GatewayNet net;
  auto& north = net.add({"north", std::string(kBackboneName)});
  auto& south = net.add({"south", std::string(kBackboneName)});
  const auto present = [&] { return LogId{north.node(), north.replica->epoch(), kTablesTrack}; };
  // Retries a change that was dropped when the node switched to new logs, as TableService does.
  const auto change = [&] {
    for (LogId log{}; log != present();) {
      log = present();
      net.step(north, change_of(*north.replica));
    }
  };
  const std::any backup = net.restart(north);
  net.link(north);
  net.link(south);
  change();
  net.pass(1min);
  const LogId former = present();
  const LogState held = GatewayNet::held(south, former);
  ASSERT_EQ(held.head(), 1u);

  net.restart(north, backup);
  change();
  change();
  net.link(north);
  net.pass(1min);
  EXPECT_EQ(GatewayNet::held(south, former).head_hash(), held.head_hash());
  EXPECT_EQ(GatewayNet::held(south, present()).head(), 2u);
  EXPECT_EQ(south.replica->stats().forks, 0u);
}

class ServingTablesTest : public GatewayTest {
 protected:
  void SetUp() override {
    close_fleet();
    start_linked();
    meet_agent(writer_);
    meet_agent(reader_);
    outputs_.clear();
  }
  void follow(Peer& agent) {
    hear(TopicClass::inbox, agent.node(),
         agent.wrap(Follow{{{std::string(kEveryNode), kTablesTrack}}}));
  }
  // Returns the kind of log (track) of each segment that was sent to the subscribing agent.
  std::vector<Track> got() {
    std::vector<Track> tracks;
    for (const Sent& sent : sent_in<Segments>(kNorth)) {
      EXPECT_EQ(sent.send.topic, TopicClass::inbox);
      EXPECT_EQ(sent.send.target, reader_.node());
      for (const auto& bytes : std::get<Segments>(sent.envelope.message).segments)
        tracks.push_back(parse_segment(*bytes)->log.track);
    }
    return tracks;
  }
  Peer writer_{Role::agent}, reader_{Role::agent};
};

TEST_F(ServingTablesTest, OnlyChangesGoToAnAgentWithTables) {
  hear_live(writer_, {writer_.change()});
  serve();
  EXPECT_THAT(got(), IsEmpty()) << "it keeps no tables yet";
  follow(reader_);
  const auto answers = sent<Digest>();
  ASSERT_THAT(answers, SizeIs(1));
  ASSERT_THAT(answers[0].leaves.at(0).logs, SizeIs(1));
  EXPECT_EQ(answers[0].leaves[0].logs[0].item.log, writer_.log(kTablesTrack));
  hear_live(writer_, {writer_.change(), writer_.samples()});
  hear_live(reader_, {reader_.change()});
  serve();
  EXPECT_THAT(got(), ElementsAre(kTablesTrack));
  ASSERT_TRUE(step(change_of(*replica_)).ok());
  serve();
  EXPECT_THAT(got(), ElementsAre(kTablesTrack)) << "the gateway's own change";
}

TEST_F(ServingTablesTest, AnAgentMayFetchTheTablesOnly) {
  hear_live(writer_, {writer_.change(), writer_.samples()});
  serve();
  outputs_.clear();
  std::vector<Fetch::Want> wants;
  for (const Track track : {kControlTrack, kSamplesTrack, kTablesTrack})
    wants.push_back({writer_.log(track), set_of(1, 1)});
  hear(TopicClass::inbox, reader_.node(), reader_.wrap(Fetch{9, 100'000, wants}));
  serve();
  EXPECT_THAT(got(), ElementsAre(kControlTrack, kTablesTrack));
}

TEST_F(ServingTablesTest, ADeviceWithoutAGrantGetsNoChangesByAnyWay) {
  replica_->grant_tables(now_, {.has_customers = true, .devices = {writer_.node()}});
  follow(reader_);
  hear_live(writer_, {writer_.change()});
  ASSERT_TRUE(step(change_of(*replica_)).ok());
  serve();
  pass(10s);
  follow(reader_);
  EXPECT_THAT(sent<Digest>().back().leaves.at(0).logs, IsEmpty());
  for (const Track track : {kControlTrack, kTablesTrack}) {
    hear(TopicClass::inbox, reader_.node(),
         reader_.wrap(Fetch{9, 100'000, {{writer_.log(track), set_of(1, 1)}}}));
    serve();
  }
  EXPECT_THAT(got(), IsEmpty());
  EXPECT_THAT(replica_->table_access().refused(), ElementsAre(reader_.node()));

  replica_->grant_tables(now_, {.has_customers = true, .devices = {reader_.node()}});
  hear_live(writer_, {writer_.change()});
  serve();
  EXPECT_THAT(sent<Digest>().back().leaves.at(0).logs, SizeIs(2)) << "it need not ask again";
  EXPECT_THAT(got(), ElementsAre(kTablesTrack));
}

TEST_F(ServingTablesTest, ARequestEndsWithItsGrant) {
  hear_live(writer_, {writer_.change()});
  serve();
  hear(TopicClass::inbox, reader_.node(),
       reader_.wrap(Fetch{9, 0, {{writer_.log(kTablesTrack), set_of(1, 100)}}}));
  replica_->grant_tables(now_, {.has_customers = true});
  hear(TopicClass::inbox, reader_.node(), reader_.wrap(Fetch{9, 100'000, {}}));
  serve();
  EXPECT_THAT(got(), IsEmpty());
}

TEST_F(ServingTablesTest, AnotherGatewayTellsOfItsCustomers) {
  EXPECT_TRUE(replica_->table_access().allows(reader_.node()));
  Peer portal{Role::gateway};
  portal.capabilities = {std::string(kHasCustomers)};
  portal.certificate =
      simulation::fixed_certificate(*authority_, {portal.node(), true, portal.name});
  hear(TopicClass::gate, portal.node(), portal.hello());
  EXPECT_FALSE(replica_->table_access().allows(reader_.node()));
  EXPECT_TRUE(replica_->table_access().allows(portal.node()));
}

TEST_F(ServingTablesTest, ADeviceGetsNoChangesOfTheFleetsManagement) {
  follow(reader_);
  Change change = change_of(*replica_);
  change.log.track = kManagementTrack;
  ASSERT_TRUE(step(change).ok());
  serve();
  ASSERT_EQ(stored(change.log).head(), 1u);
  pass(10s);
  follow(reader_);
  EXPECT_THAT(sent<Digest>().back().leaves.at(0).logs, IsEmpty());
  hear(TopicClass::inbox, reader_.node(),
       reader_.wrap(Fetch{9, 100'000, {{change.log, set_of(1, 1)}}}));
  serve();
  EXPECT_THAT(got(), IsEmpty());
}

TEST_F(ServingTablesTest, TheMirrorOfACellGetsNoSuchChangesEither) {
  Peer mirror{Role::agent};
  mirror.capabilities = {std::string(kKeepsCell)};
  mirror.certificate =
      simulation::fixed_certificate(*authority_, {mirror.node(), false, mirror.name, true});
  hear(TopicClass::gate, mirror.node(), mirror.hello());
  Change change = change_of(*replica_);
  change.log.track = kManagementTrack;
  ASSERT_TRUE(step(change).ok());
  serve();
  outputs_.clear();
  hear(TopicClass::inbox, mirror.node(),
       mirror.wrap(Fetch{9, 100'000, {{change.log, set_of(1, 1)}}}));
  serve();
  EXPECT_THAT(sent<Segments>(), IsEmpty());
}

TEST_F(ServingTablesTest, StoresNoChangesBeyondTheQuotaOfTheirAuthor) {
  const std::uint64_t limit = 10 * TableLogLimits().quota;
  ASSERT_TRUE(step(StorageUsed{.disk_free = 1ULL << 40, .tables = {{writer_.node(), limit}}}).ok());
  hear_live(writer_, {writer_.change(), writer_.samples()});
  hear_live(reader_, {reader_.change()});
  serve();
  EXPECT_EQ(stored(writer_.log(kTablesTrack)).head(), 0u);
  EXPECT_EQ(stored(writer_.log()).head(), 1u);
  EXPECT_EQ(stored(reader_.log(kTablesTrack)).head(), 1u);
  for (const NodeStatus& status : replica_->status(now_))
    EXPECT_EQ(status.tables_refused, status.node == writer_.node());
}

// ---- an agent that keeps tables ----

class KeepingTablesTest : public ReplicaTest {
 protected:
  void SetUp() override {
    ReplicaOptions options = agent_options();
    options.interest.tables = true;
    options.receiver.archives = false;
    options.receiver.tables.bytes_max = 1'000'000;
    start(std::move(options));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    greet(gateway_, Role::gateway, {{gateway_.log().epoch, kControlTrack, 1}});
    serve();
    pass(2s);
  }
  Peer gateway_{Role::gateway}, writer_{Role::agent};
};

TEST_F(KeepingTablesTest, FetchesTheTrackZeroOfTheWriter) {
  EXPECT_EQ(replica_->presence(), TopicClass::hello) << "it is no mirror";
  const auto follows = sent<Follow>();
  ASSERT_THAT(follows, SizeIs(2)) << "it repeats a Follow that has no answer";
  EXPECT_THAT(follows[0].follows, ElementsAre(Followed{"*", kTablesTrack}));
  // The agent must not fetch anything yet. It will need to fetch the author's key when the first
  // table change arrives, and an open request would delay that.
  EXPECT_THAT(sent<Fetch>(), IsEmpty());
  const SegmentRecord open = writer_.open();
  hear(TopicClass::inbox, gateway_.node(),
       gateway_.segments({writer_.change(), writer_.samples()}));
  pass(5s);
  const auto fetches = sent<Fetch>();
  ASSERT_THAT(fetches, SizeIs(1));
  ASSERT_THAT(fetches[0].wants, SizeIs(1));
  EXPECT_EQ(fetches[0].wants[0].log, writer_.log(kControlTrack));
  hear_answer(gateway_, {open}, fetches[0].request, true);
  serve();
  EXPECT_EQ(stored(writer_.log(kTablesTrack)).head(), 1u);
  EXPECT_EQ(stored(writer_.log()).head(), 0u);
}

// Without the key, the agent would have to drop all of a long log but the last megabyte.
TEST_F(KeepingTablesTest, AsksForTheKeyTogetherWithTheChanges) {
  (void)writer_.open();
  const SegmentInfo change = writer_.change().info;
  const Digest::Leaf leaf{{}, true, {{{change.log, change.last, change.after, {}}}}};
  hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(Digest{{}, {}, {leaf}}));
  pass(800ms);
  const auto fetches = sent<Fetch>();
  ASSERT_THAT(fetches, SizeIs(1));
  ASSERT_THAT(fetches[0].wants, SizeIs(2));
  EXPECT_EQ(fetches[0].wants[0].log, writer_.log(kControlTrack));
  EXPECT_EQ(fetches[0].wants[1].log, change.log);
}

TEST_F(KeepingTablesTest, LeavesRoomForItsOwnReadings) {
  hear(TopicClass::inbox, gateway_.node(), gateway_.segments({writer_.open(), writer_.change()}));
  serve();
  ASSERT_EQ(stored(writer_.log(kTablesTrack)).head(), 1u);
  ASSERT_TRUE(
      step(StorageUsed{.disk_free = 1ULL << 40, .tables = {{gateway_.node(), 1'000'000}}}).ok());
  hear(TopicClass::inbox, gateway_.node(), gateway_.segments({writer_.change()}));
  serve();
  pass(10s);
  EXPECT_EQ(stored(writer_.log(kTablesTrack)).head(), 1u);
  EXPECT_THAT(sent<Fetch>(), IsEmpty());
}

TEST_F(KeepingTablesTest, FetchesAChangeThatWasLostOnItsWay) {
  const auto relay = [&](const SegmentRecord& segment) {
    hear(TopicClass::inbox, gateway_.node(), gateway_.segments({segment}));
    serve();
    pass(2600ms);
  };
  const SegmentRecord open = writer_.open();
  relay(writer_.change());
  hear_answer(gateway_, {open}, sent<Fetch>().at(0).request, true);
  serve();
  relay(writer_.change());
  EXPECT_THAT(sent<Fetch>(), IsEmpty()) << "nothing is missing";
  (void)writer_.change();
  relay(writer_.change());
  const auto fetches = sent<Fetch>();
  ASSERT_THAT(fetches, SizeIs(1));
  ASSERT_THAT(fetches[0].wants, SizeIs(1));
  EXPECT_EQ(fetches[0].wants[0].wanted, set_of(3, 3));
}

}  // namespace
}  // namespace dunlin::replication
