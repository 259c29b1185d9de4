#include "common/core/replication/peers/peers.h"

#include <gmock/gmock.h>

#include "common/base/random.h"
#include "tests/support/generators.h"

namespace dunlin::replication {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::IsEmpty;

constexpr CellIndex kNorth = 0, kCore = 1, kSouthCell = 2;

const Members& open_fleet() {
  static const Members kMembers(nullptr);
  return kMembers;
}

// Returns an empty peer table for the node `self`, which is in these cells.
Peers peers_of(const NodeId& self,
               std::vector<std::string> cells = {"north", std::string(kBackboneName), "south"}) {
  return Peers(self, std::move(cells), open_fleet());
}

void add_gateway(Peers& peers, const NodeId& node, const std::set<CellIndex>& cells) {
  PeerRecord* const gateway = peers.add(node, *cells.begin()).value();
  gateway->role = Role::gateway;
  for (const CellIndex cell : cells) peers.heard_in(node, cell);
  peers.set_up(node);
}

// ---- cells ----

TEST(Peers, FindTheBackboneAmongTheCells) {
  EXPECT_EQ(peers_of({}, {"north", "_backbone", "south"}).backbone(), CellIndex{1});
  EXPECT_EQ(peers_of({}, {"_backbone"}).backbone(), CellIndex{0});
  EXPECT_EQ(peers_of({}, {"north", "core"}).backbone(), std::nullopt);
}

TEST(Peers, AnAgentIsInTheCellWhereItWasHeard) {
  const NodeId agent{{1}};
  Peers peers = peers_of({});
  ASSERT_TRUE(peers.add(agent, kSouthCell).ok());
  EXPECT_EQ(peers.home(agent), "south");
  EXPECT_EQ(peers.inbox_cell(agent), kSouthCell);
  EXPECT_TRUE(peers.in_cell(agent, kSouthCell));
  EXPECT_FALSE(peers.in_cell(agent, kNorth));
  EXPECT_FALSE(peers.in_cell(agent, kCore));
}

TEST(Peers, AGatewayReadsItsInboxInTheBackbone) {
  const NodeId gateway{{1}}, beyond{{2}};
  Peers peers = peers_of({});
  add_gateway(peers, gateway, {kSouthCell, kCore});
  EXPECT_EQ(peers.inbox_cell(gateway), kCore);
  EXPECT_EQ(peers.home(gateway), "south");
  peers.heard_in(gateway, kNorth);
  EXPECT_EQ(peers.inbox_cell(gateway), kCore);
  EXPECT_EQ(peers.home(gateway), "north");
  add_gateway(peers, beyond, {kCore});
  EXPECT_EQ(peers.inbox_cell(beyond), kCore);
  EXPECT_EQ(peers.home(beyond), "");
  Peers without_backbone = peers_of({}, {"north", "south"});
  add_gateway(without_backbone, gateway, {1});
  EXPECT_EQ(without_backbone.inbox_cell(gateway), 1u);
}

TEST(Peers, AnUnknownNodeHasNoCellAndAnInboxInTheFirstOne) {
  const NodeId stranger{{1}};
  const Peers peers = peers_of({});
  EXPECT_EQ(peers.home(stranger), "");
  EXPECT_EQ(peers.inbox_cell(stranger), kNorth);
  EXPECT_FALSE(peers.in_cell(stranger, kNorth));
}

TEST(Peers, ANodeThatAMirrorKnowsHasACellBeforeItIsHeard) {
  const NodeId agent{{1}};
  Peers peers = peers_of({});
  peers.place(agent, kSouthCell);
  EXPECT_EQ(peers.home(agent), "south");
  EXPECT_EQ(peers.find(agent), nullptr);
  peers.place(agent, kNorth);
  EXPECT_THAT(peers.nodes_in(kNorth), IsEmpty()) << "the first mirror is right";
  ASSERT_TRUE(peers.add(agent, kNorth).ok());
  EXPECT_THAT(peers.nodes_in(kSouthCell), ElementsAre(agent));
}

TEST(Peers, AForgottenPeerHasNoCell) {
  const NodeId one{{1}}, two{{2}};
  Peers peers = peers_of({});
  add_gateway(peers, one, {kCore});
  add_gateway(peers, two, {kCore});
  peers.erase(one);
  peers.erase(NodeId{{3}});
  EXPECT_FALSE(peers.in_cell(one, kCore));
  EXPECT_THAT(peers.gateways(), ElementsAre(two));
  EXPECT_THAT(peers.nodes_in(kCore), ElementsAre(two));
}

// ---- which gateway is responsible for a node ----

NodeId some_node(Random& random) {
  NodeId id;
  for (std::uint8_t& byte : id.bytes) byte = static_cast<std::uint8_t>(random.next());
  return id;
}

// Gateways that all know each other.
class Meeting {
 public:
  struct Member {
    NodeId node;
    std::set<CellIndex> cells;
  };
  explicit Meeting(std::vector<Member> members) : members_(std::move(members)) {
    for (const Member& self : members_) {
      Peers& seen = views_.emplace(self.node, peers_of(self.node)).first->second;
      for (const Member& other : members_) {
        if (other.node != self.node) add_gateway(seen, other.node, other.cells);
      }
    }
  }

  // Returns each gateway's position in the forwarding order for `origin`, as that gateway computes
  // it.
  std::map<NodeId, std::size_t> ranks(const NodeId& origin, CellIndex cell) const {
    std::map<NodeId, std::size_t> found;
    for (const Member& each : members_) {
      if (each.cells.contains(cell)) found[each.node] = views_.at(each.node).rank(origin, cell);
    }
    return found;
  }
  const NodeId* first(const NodeId& origin, CellIndex cell) const {
    for (const Member& each : members_) {
      if (each.cells.contains(cell) && views_.at(each.node).rank(origin, cell) == 0)
        return &each.node;
    }
    return nullptr;
  }
  Peers& view(std::size_t member) { return views_.at(members_[member].node); }
  const std::vector<Member>& members() const { return members_; }
  void down(const NodeId& node) {
    std::erase_if(members_, [&](const Member& each) { return each.node == node; });
    views_.erase(node);
    for (auto& [self, seen] : views_) seen.set_down(node);
  }

 private:
  std::vector<Member> members_;
  std::map<NodeId, Peers> views_;
};

Meeting some_meeting(Random& random) {
  std::vector<Meeting::Member> members;
  for (std::uint64_t n = 1 + random.below(8); n > 0; --n) {
    std::set<CellIndex> cells;
    for (const CellIndex cell : {kNorth, kCore, kSouthCell}) {
      if (random.below(4) != 0) cells.insert(cell);
    }
    if (cells.empty()) cells.insert(kCore);
    members.push_back({some_node(random), cells});
  }
  return Meeting(std::move(members));
}

RC_GTEST_PROP(Peers, RanksAreAPermutationOfTheGatewaysOfACell, (std::uint64_t seed)) {
  Random random(seed);
  const Meeting meeting = some_meeting(random);
  for (const CellIndex cell : {kNorth, kCore, kSouthCell}) {
    for (int i = 0; i < 5; ++i) {
      std::set<std::size_t> seen;
      const auto ranks = meeting.ranks(some_node(random), cell);
      for (const auto& [node, rank] : ranks) seen.insert(rank);
      RC_ASSERT(seen.size() == ranks.size());
      if (!seen.empty()) RC_ASSERT(*seen.rbegin() == ranks.size() - 1);
    }
  }
}

RC_GTEST_PROP(Peers, AllGatewaysNameTheSameFirstOne, (std::uint64_t seed)) {
  Random random(seed);
  Meeting meeting = some_meeting(random);
  const NodeId origin = some_node(random);
  const NodeId* first = meeting.first(origin, kNorth);
  for (std::size_t i = 0; i < meeting.members().size(); ++i) {
    if (!meeting.members()[i].cells.contains(kNorth)) continue;
    RC_ASSERT(first != nullptr);
    const NodeId* named = meeting.view(i).first(origin, kNorth);
    const bool itself = *first == meeting.members()[i].node;
    const bool right = itself ? named == nullptr : named != nullptr && *named == *first;
    RC_ASSERT(right);
  }
}

RC_GTEST_PROP(Peers, AGatewayThatLeavesMovesOnlyItsOwnShare, (std::uint64_t seed)) {
  Random random(seed);
  Meeting meeting = some_meeting(random);
  std::map<NodeId, std::optional<NodeId>> before;
  const auto first = [&](const NodeId& origin) {
    const NodeId* found = meeting.first(origin, kNorth);
    return found == nullptr ? std::optional<NodeId>() : *found;
  };
  for (int i = 0; i < 20; ++i) {
    const NodeId origin = some_node(random);
    before[origin] = first(origin);
  }
  const NodeId leaves = meeting.members()[random.below(meeting.members().size())].node;
  meeting.down(leaves);
  for (const auto& [origin, former] : before) {
    const bool right = former == leaves ? first(origin) != leaves : first(origin) == former;
    RC_ASSERT(right);
  }
}

TEST(Peers, ThreeGatewaysShareTheNodesOfACellEvenly) {
  Random random(1);
  std::vector<Meeting::Member> members;
  while (members.size() < 3) members.push_back({some_node(random), {kNorth}});
  const Meeting meeting(std::move(members));
  std::map<NodeId, int> shares;
  for (int i = 0; i < 3000; ++i) shares[*meeting.first(some_node(random), kNorth)] += 1;
  ASSERT_EQ(shares.size(), 3u);
  for (const auto& [gateway, share] : shares) EXPECT_NEAR(share, 1000, 150);
}

class TwoGateways : public testing::Test {
 protected:
  // Returns a node whose segments are normally forwarded by the other gateway instead of ours.
  NodeId origin_of_the_other() {
    NodeId origin;
    while (peers_.rank(origin, kNorth) == 0) origin.bytes[0] += 1;
    return origin;
  }
  const NodeId self_{{1}};
  const NodeId other_{{2}};
  Peers peers_ = peers_of(self_);
};

TEST_F(TwoGateways, AnOverdueGatewayComesLast) {
  add_gateway(peers_, other_, {kNorth});
  const NodeId origin = origin_of_the_other();
  peers_.find(other_)->overdue = true;
  EXPECT_EQ(peers_.rank(origin, kNorth), 0u);
  EXPECT_EQ(peers_.first(origin, kNorth), nullptr);
  peers_.find(other_)->overdue = false;
  EXPECT_EQ(peers_.rank(origin, kNorth), 1u);
  ASSERT_NE(peers_.first(origin, kNorth), nullptr);
  EXPECT_EQ(*peers_.first(origin, kNorth), other_);
  peers_.find(other_)->overdue = true;
  EXPECT_TRUE(peers_.set_down(other_));
  EXPECT_EQ(peers_.rank(origin, kNorth), 0u);
  peers_.set_up(other_);
  EXPECT_EQ(peers_.rank(origin, kNorth), 1u) << "a gateway that returns starts afresh";
}

TEST_F(TwoGateways, OnlyGatewaysOfTheCellThatAreUpCount) {
  add_gateway(peers_, other_, {kNorth});
  const NodeId origin = origin_of_the_other();
  EXPECT_EQ(peers_.rank(origin, kSouthCell), 0u);
  peers_.heard_in(other_, kSouthCell);
  EXPECT_EQ(peers_.rank(origin, kSouthCell), 1u) << "the order is the same in all cells";
  EXPECT_TRUE(peers_.set_down(other_));
  EXPECT_EQ(peers_.rank(origin, kNorth), 0u);
  EXPECT_TRUE(peers_.gateways().empty());
  EXPECT_FALSE(peers_.set_down(other_)) << "it was down already";
}

TEST_F(TwoGateways, NobodyIsBeyondACellThatAllGatewaysServe) {
  EXPECT_FALSE(peers_.any_beyond(kNorth));
  add_gateway(peers_, other_, {kSouthCell});
  EXPECT_FALSE(peers_.any_beyond(kNorth)) << "it is not in the backbone";
  peers_.heard_in(other_, kCore);
  EXPECT_TRUE(peers_.any_beyond(kNorth));
  EXPECT_FALSE(peers_.any_beyond(kSouthCell));
  peers_.find(other_)->overdue = true;
  EXPECT_TRUE(peers_.any_beyond(kNorth)) << "it may still hear the backbone";
  peers_.heard_in(other_, kNorth);
  EXPECT_FALSE(peers_.any_beyond(kNorth));
  peers_.set_down(other_);
  EXPECT_FALSE(peers_.any_beyond(kNorth));
}

TEST_F(TwoGateways, AnAgentThatKeepsTheFleetIsBeyondEachCell) {
  const NodeId agent{{3}};
  ASSERT_TRUE(peers_.add(agent, kCore).ok());
  peers_.set_up(agent);
  peers_.hears_backbone(agent);
  EXPECT_TRUE(peers_.any_beyond(kNorth));
  peers_.set_down(agent);
  EXPECT_FALSE(peers_.any_beyond(kNorth));
}

// ---- subscriptions ----

class Subscriptions : public testing::Test {
 protected:
  void SetUp() override {
    for (const NodeId& agent : {one_, two_}) {
      ASSERT_TRUE(peers_.add(agent, kNorth).ok());
      peers_.set_up(agent);
    }
  }
  const NodeId one_{{1}}, two_{{2}};
  Peers peers_ = peers_of(NodeId{{9}});
};

TEST_F(Subscriptions, NameTheCellsWhereANodeIsFollowed) {
  EXPECT_TRUE(peers_.subscribe({}, one_, kNorth, {{"pump", kSamplesTrack}, {"pond"}}));
  EXPECT_TRUE(peers_.subscribe({}, two_, kSouthCell, {{"pump"}}));
  EXPECT_THAT(peers_.subscribed_cells("pump", kSamplesTrack), ElementsAre(kNorth, kSouthCell));
  EXPECT_THAT(peers_.subscribed_cells("pump", kControlTrack), ElementsAre(kNorth, kSouthCell));
  EXPECT_THAT(peers_.subscribed_cells("pump", Track{9}), ElementsAre(kSouthCell));
  EXPECT_THAT(peers_.subscribed_cells("pond", Track{9}), ElementsAre(kNorth));
  EXPECT_THAT(peers_.subscribed_cells("other", Track{9}), IsEmpty());
  peers_.set_down(two_);
  EXPECT_THAT(peers_.subscribed_cells("pump", Track{9}), IsEmpty());
  peers_.erase(one_);
  EXPECT_FALSE(peers_.any_subscription());
}

TEST_F(Subscriptions, ReplaceFormerOnesAndAreAnsweredWithinARate) {
  Instant now{1h};
  for (int i = 0; i < 4; ++i)
    EXPECT_TRUE(peers_.subscribe(now, one_, kNorth, {{"pump"}, {"pump"}}));
  EXPECT_FALSE(peers_.subscribe(now, one_, kNorth, {{"pond"}}));
  EXPECT_THAT(peers_.subscribed_cells("pump", kSamplesTrack), IsEmpty());
  EXPECT_THAT(peers_.subscribed_cells("pond", kSamplesTrack), ElementsAre(kNorth));
  peers_.set_down(one_);
  peers_.set_up(one_);
  EXPECT_FALSE(peers_.subscribe(now + 1s, one_, kNorth, {{"pond"}})) << "a new connection";
  EXPECT_TRUE(peers_.subscribe(now + 5s, one_, kNorth, {{"pond"}}));
}

}  // namespace
}  // namespace dunlin::replication
