// Tests gateways that serve different cells (groups of agents) and replicate with each other. Each
// must store the readings of all cells, even as gateways join, leave or go offline. Uses real
// programs and a mosquitto with ACLs.
//
// check: medium -- Gateways.EachGatewayStores* Gateways.FleetContinues* Gateways.LateGateway*
#include "tests/system/integration/three_gateways.h"

namespace dunlin {
namespace {

using nlohmann::json;
using test::Member;
using test::ThreeGateways;

// Expects that every gateway has each reading once, and that no node had to abandon its logs and
// start new ones.
void expect_whole(test::Fleet& fleet, ThreeGateways& three) {
  EXPECT_EQ(three.each_once(), "");
  for (const auto& gateway : fleet.gateways()) {
    EXPECT_EQ(gateway->get_json("/v1/gaps")["gaps"].size(), 0u) << gateway->name();
    EXPECT_TRUE(gateway->events("fork_detected").empty()) << gateway->name();
    EXPECT_TRUE(gateway->events("epoch_begun").empty()) << gateway->name();
  }
}

TEST(Gateways, EachGatewayStoresTheReadingsOfAllCells) {
  DUNLIN_FLEET(fleet);
  ThreeGateways three(fleet);
  ASSERT_TRUE(three.begin(200));
  for (Member* crashes : {&three.south, &three.both, &three.north}) {
    crashes->kill();
    ASSERT_TRUE(three.says_more(200));
    DUNLIN_ASSERT_OK(crashes->start());
    ASSERT_TRUE(three.says_more(200));
  }
  three.hush();
  expect_whole(fleet, three);
}

TEST(Gateways, LateGatewayGetsEarlierReadings) {
  DUNLIN_FLEET(fleet);
  ThreeGateways three(fleet);
  ASSERT_TRUE(three.begin(1000));
  three.add("gate-late", {"south"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(three.says_more(200));
  three.hush();
  EXPECT_EQ(three.each_once(), "");
}

TEST(Gateways, FleetContinuesWithoutALostGateway) {
  DUNLIN_FLEET(fleet);
  ThreeGateways three(fleet);
  ASSERT_TRUE(three.begin(200));
  three.both.kill();
  ASSERT_TRUE(three.says_more(1000));
  three.hush();
  EXPECT_EQ(three.each_once(), "");
}

// A gateway has direct contact only with nodes in its own cells, but stores the logs of all nodes.
TEST(Gateways, NodesOfOtherCellsAreRemote) {
  DUNLIN_FLEET(fleet);
  ThreeGateways three(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  for (const char* cell : {"north", "south"}) ASSERT_TRUE(three.mark(cell, cell));
  const auto states = [](const Member& gateway) {
    std::map<std::string, std::string> said;
    const json answer = gateway.get_json("/v1/nodes");
    for (const json& node : answer["nodes"]) {
      if (node["state"].is_string()) said[node["name"]] = node["state"];
    }
    return said;
  };
  const auto expected = [](const std::string& north, const std::string& south) {
    std::map<std::string, std::string> said{
        {"gate-north", "up"}, {"gate-both", "up"}, {"gate-south", "up"}};
    for (const std::string n : {"1", "2", "3"}) {
      said["north-" + n] = north;
      said["south-" + n] = south;
    }
    return said;
  };
  const auto expect_states = [&](Member& gateway, const std::map<std::string, std::string>& there) {
    EXPECT_TRUE(test::eventually([&] { return states(gateway) == there; }))
        << gateway.name() << "\n"
        << gateway.get("/v1/nodes").body << gateway.get("/v1/lag").body;
  };
  expect_states(three.north, expected("up", "remote"));
  expect_states(three.both, expected("up", "up"));
  expect_states(three.south, expected("remote", "up"));
}

}  // namespace
}  // namespace dunlin
