#include "common/core/replication/send/ack_ledger.h"

#include <gtest/gtest.h>

#include "common/base/random.h"
#include "common/core/replication/receive/ack_schedule.h"

namespace dunlin::replication {
namespace {

using namespace std::chrono_literals;

NodeId node(std::uint8_t number) {
  NodeId id;
  id.bytes.fill(number);
  return id;
}
const LogId kLog{node(9), Epoch{1}, kSamplesTrack};

IntervalSet set_of(Seq first, Seq last) {
  IntervalSet set;
  set.insert({first, last});
  return set;
}

TEST(InAtLeast, CountsSetsForEverySequenceNumber) {
  Random random(5);
  for (int round = 0; round < 200; ++round) {
    std::vector<IntervalSet> sets(1 + random.below(4));
    for (IntervalSet& set : sets) {
      for (int i = 0; i < 6; ++i) {
        const Seq first = 1 + random.below(40);
        set.insert({first, first + random.below(5)});
      }
    }
    std::vector<const IntervalSet*> views;
    for (const IntervalSet& set : sets) views.push_back(&set);
    const std::size_t count = 1 + random.below(3);
    const IntervalSet found = in_at_least(count, views);
    for (Seq seq = 1; seq <= 50; ++seq) {
      std::size_t in = 0;
      for (const IntervalSet& set : sets) in += set.contains(seq) ? 1U : 0U;
      EXPECT_EQ(found.contains(seq), in >= count) << seq;
    }
  }
}

TEST(AckLedger, AGatewayThatLostItsDatabaseTakesItsAckBack) {
  AckLedger ledger({{}, 1});
  EXPECT_EQ(ledger.heard(kLog, node(1), set_of(1, 10)), set_of(1, 10));
  EXPECT_EQ(ledger.heard(kLog, node(1), set_of(8, 12)), set_of(8, 12));
  // Entries acknowledged by different gateways add up.
  EXPECT_EQ(ledger.heard(kLog, node(2), set_of(1, 5)).count(), 10u);
}

TEST(AckLedger, FormerAcksCountUntilAGatewayReportsSomethingElse) {
  AckLedger ledger({{node(1), node(2)}, 2});
  ledger.start(kLog, set_of(1, 10));
  EXPECT_EQ(ledger.heard(kLog, node(1), set_of(1, 20)), set_of(1, 10));
  EXPECT_EQ(ledger.heard(kLog, node(2), set_of(1, 4)), set_of(1, 4));
}

TEST(AckLedger, AcksOfAForgottenGatewayDoNotCount) {
  AckLedger ledger({{}, 2});
  ledger.start(kLog, set_of(1, 2));
  (void)ledger.heard(kLog, node(1), set_of(1, 10));
  (void)ledger.heard(kLog, node(2), set_of(1, 8));
  EXPECT_EQ(ledger.heard(kLog, node(3), set_of(1, 5)), set_of(1, 8));
  EXPECT_EQ(ledger.forget(node(1)), (std::map<LogId, IntervalSet>{{kLog, set_of(1, 5)}}));
  EXPECT_TRUE(ledger.forget(node(1)).empty());
  EXPECT_EQ(ledger.forget(node(2)), (std::map<LogId, IntervalSet>{{kLog, IntervalSet()}}));
}

TEST(AckLedger, OnlyNamedGatewaysCount) {
  const AckLedger named({{node(1)}, 1});
  EXPECT_TRUE(named.counts(node(1)));
  EXPECT_FALSE(named.counts(node(2)));
}

// A roaming agent may get acknowledgements from more gateways than the ledger can track.
TEST(AckLedger, TheLatestGatewaysCount) {
  AckLedger ledger({{}, 1});
  for (std::uint8_t n = 0; n < 40; ++n) {
    ASSERT_TRUE(ledger.counts(node(n)));
    EXPECT_EQ(ledger.heard(kLog, node(n), set_of(1, n + Seq{1})), set_of(1, n + Seq{1}));
  }
  // The ledger has already dropped gateway 0, which has been silent the longest.
  EXPECT_TRUE(ledger.forget(node(0)).empty());
  EXPECT_EQ(ledger.forget(node(39)).size(), 1u);
}

TEST(AckLedger, EntriesOfAForgottenGatewayStayAcked) {
  AckLedger ledger({{}, 1});
  const LogId other{node(9), Epoch{2}, kSamplesTrack};
  (void)ledger.heard(other, node(0), set_of(1, 10));
  for (std::uint8_t n = 1; n < 20; ++n) (void)ledger.heard(kLog, node(n), set_of(1, 5));
  EXPECT_EQ(ledger.heard(other, node(30), set_of(1, 10)), set_of(1, 10));
  EXPECT_EQ(ledger.heard(other, node(31), set_of(3, 4)).count(),
            10u);  // ten entries stay acknowledged by the previous gateway
}

TEST(AckSchedule, ManyCommitsShareAnAck) {
  Timers timers;
  AckSchedule acks(timers);
  const Instant start{};
  EXPECT_FALSE(timers[Timer::ack]);
  acks.durable(node(1), 100, start + 1s);
  acks.durable(node(2), 100, start + 1500ms);
  acks.durable(node(1), 100, start + 1900ms);
  EXPECT_EQ(timers[Timer::ack], start + 2s);
  EXPECT_TRUE(acks.take_due(start + 1999ms).empty());
  EXPECT_EQ(acks.take_due(start + 2s), std::vector<NodeId>{node(1)});
  EXPECT_EQ(timers[Timer::ack], start + 2500ms);
  acks.durable(node(3), AckSchedule::kBytes, start + 2s);
  EXPECT_EQ(acks.take_due(start + 2s), std::vector<NodeId>{node(3)});
  EXPECT_EQ(acks.take_due(start + 3s), std::vector<NodeId>{node(2)});
  EXPECT_FALSE(timers[Timer::ack]);
}

}  // namespace
}  // namespace dunlin::replication
