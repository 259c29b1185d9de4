// Tests which changes of tables a full node still stores.
#include "common/core/replication/receive/table_log_quota.h"

#include "tests/unit/common/core/replication/gateway_fixture.h"

namespace dunlin::replication {
namespace {

using namespace test;

class FullTablesTest : public ReplicaTest {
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

TEST_F(FullTablesTest, AnAgentTakesTheSnapshotThatFreesThem) {
  const LogId log = writer_.log(kTablesTrack);
  hear(TopicClass::inbox, gateway_.node(), gateway_.segments({writer_.open(), writer_.change()}));
  serve();
  ASSERT_EQ(stored(log).head(), 1u);
  const SegmentRecord snapshot = writer_.change();
  const auto offer_and_send = [&](std::uint64_t used, Seq floor) {
    EXPECT_TRUE(step(StorageUsed{.disk_free = 1ULL << 40, .tables = {{log.node, used}}}).ok());
    const Digest::Leaf leaf{{}, true, {{{log, 2, snapshot.info.after, {}}, floor}}};
    hear(TopicClass::inbox, gateway_.node(), gateway_.wrap(Digest{{}, {}, {leaf}}));
    hear(TopicClass::inbox, gateway_.node(), gateway_.segments({snapshot}));
    serve();
    return stored(log).head();
  };
  EXPECT_EQ(offer_and_send(1'000'000, 1), 1u);
  EXPECT_EQ(offer_and_send(1'800'000, 2), 1u) << "the rest is for readings";
  EXPECT_EQ(offer_and_send(1'000'000, 2), 2u) << "the gateway has released entry 1";
}

}  // namespace
}  // namespace dunlin::replication
