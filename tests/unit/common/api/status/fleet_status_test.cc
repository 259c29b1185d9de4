#include "common/api/status/fleet_status.h"

#include <gmock/gmock.h>

#include <nlohmann/json.hpp>

#include "tests/support/fake_node.h"

namespace dunlin::api {
namespace {

using namespace std::chrono_literals;
using nlohmann::json;
using replication::NodeStatus;
using replication::PeerState;
using testing::ElementsAre;
using testing::HasSubstr;

class FleetStatusTest : public testing::Test {
 protected:
  FleetStatusTest() {
    report_.now = {Instant(1h), 1'800'000'000'000'000};
    report_.broker.connected = true;
    add().role = Role::gateway;
    report_.self = report_.nodes[0].node;
  }
  NodeStatus& add(PeerState state = PeerState::up) {
    NodeId id;
    id.bytes[0] = static_cast<std::uint8_t>(report_.nodes.size());
    return report_.nodes.emplace_back(NodeStatus{
        .node = id, .name = "pump" + std::to_string(report_.nodes.size()), .state = state});
  }
  json status() const { return json::parse(FleetStatus(report_).to_json()); }
  std::vector<std::string> codes(const char* list = "problems") const {
    std::vector<std::string> out;
    for (const json all = status(); const json& problem : all[list]) out.push_back(problem["code"]);
    return out;
  }

  test::FakeNode node_;
  node::NodeReport& report_ = node_.told;
};

TEST_F(FleetStatusTest, WarnsOnceOfConnectedDevicesThatShareAName) {
  report_.nodes[0].name = "pond";  // a gateway without readings
  add().name = "pond";
  add(PeerState::down).name = "pond";
  EXPECT_THAT(codes(), ElementsAre("offline"));
  add(PeerState::asleep).name = "pond";
  add(PeerState::remote).name = "pond";
  EXPECT_THAT(codes(), ElementsAre("name_shared", "offline"));
}

TEST_F(FleetStatusTest, ListsTheMostUrgentProblemsFirst) {
  add().logs.push_back({.lost_readings = 7, .forked = true});
  add().inputs = {3, {{"air", 3601}, {"soil", 3600}}};
  add(PeerState::stale);
  add().logs.push_back({.missing_entries = 1, .behind_since = Instant(49min)});
  add().logs.push_back({.missing_entries = 1, .behind_since = Instant(51min)});
  add().storage = {1, 1000, 0};
  add().skew = -6s;
  add().certified_until = report_.now.utc + 1;
  add().certified_until = report_.now.utc - 1;
  add().cloned = true;
  add().turned_away = Instant(1min);
  add(PeerState::down).revoked = true;
  EXPECT_THAT(codes(), ElementsAre("cloned", "certificate_expired", "turned_away", "behind",
                                   "disk_low", "clock_skew", "certificate_expiring", "offline"));
  EXPECT_THAT(codes("notices"), ElementsAre("lost", "forked", "readings_refused", "sensor_silent"));
  EXPECT_EQ(status()["devices"], 11);
  EXPECT_EQ(status()["reporting"], 10);
  EXPECT_EQ(status()["attention"], 8);
}

TEST_F(FleetStatusTest, APeerWhoseOwnLogHasForkedNeedsAttention) {
  report_.nodes[0].logs.push_back({.forked = true});
  EXPECT_THAT(codes(), ElementsAre());
  report_.group = group::State{.port = 7382, .links = 1};
  EXPECT_THAT(codes(), ElementsAre("forked"));
}

TEST_F(FleetStatusTest, JudgesAMicrocontrollerByItsOwnLimits) {
  NodeStatus& board = add();
  board.speaks = std::make_shared<NodeStatus::Protocol>(NodeStatus::Protocol{0, {"micro"}});
  board.storage = {1 << 20, 4096, 0};  // as reported before the last Ack
  EXPECT_THAT(codes(), ElementsAre());
  board.logs.push_back({.missing_entries = 1});
  EXPECT_THAT(codes(), ElementsAre("behind"));
  board.storage->free_bytes = 1 << 19;
  board.certified_until = report_.now.utc + 1;
  board.inputs.problems = {{"no_ack", "", false}, {"storage_failed", "", false}};
  EXPECT_THAT(codes(), ElementsAre("certificate_expiring", "not_acknowledged", "storage_failed"));
  for (const std::size_t i : {0U, 1U})
    EXPECT_THAT(status()["problems"][i].dump(), HasSubstr("renew NAME.credentials"));
  board.inputs.problems.push_back({"clock_wrong", "", false});
  board.logs.back().behind_since = report_.now.mono - std::chrono::hours(1);
  for (const char* text : {"write its flash", "`woke`", "may no longer have them"})
    EXPECT_THAT(status()["problems"].dump(), HasSubstr(text));
}

TEST_F(FleetStatusTest, CountsOtherCells) {
  add(PeerState::remote);
  add();
  EXPECT_EQ(status()["reporting"], 2);
  EXPECT_THAT(codes(), ElementsAre());
}

TEST_F(FleetStatusTest, NamesABrokerThatDeliversNothing) {
  report_.stats.traffic[{.message = "hello"}].messages = 1;
  EXPECT_THAT(codes(), ElementsAre());
  report_.stats.traffic[{.message = "roster"}].messages = 1;
  EXPECT_THAT(codes(), ElementsAre("broker_not_connected"));
  report_.stats.traffic[{.received = true, .message = "hello"}].messages = 1;
  EXPECT_THAT(codes(), ElementsAre());
}

TEST_F(FleetStatusTest, ListsAProblemUnderTheNodeThatHasIt) {
  ProblemList list;
  list.set("rules", {Problem::Severity::critical, "rule_firing", "", "", 0, add().node});
  list.set("reload", {Problem::Severity::warning, "bad_configuration", "", ""});
  report_.problems = list.all();
  EXPECT_THAT(codes(), ElementsAre("rule_firing", "bad_configuration"));
  EXPECT_EQ(status()["problems"][0]["node"], report_.nodes[1].node.to_string());
  EXPECT_EQ(status()["attention"], 2);
  list.clear("rules");
  report_.problems = list.all();
  EXPECT_THAT(codes(), ElementsAre("bad_configuration"));
}

TEST_F(FleetStatusTest, QuotesWhatADeviceReportsAndHidesItsInternalStream) {
  add().inputs = {
      1,
      {{"@reports", 9000}},
      {"serial"},
      {{"input_failing", "The input door fails: no port", true}, {"cloned", "x", true}}};
  EXPECT_THAT(codes(), ElementsAre("input_failing", "reported"));
  EXPECT_EQ(status()["problems"][0]["cause"],
            "The device reports: \"The input door fails: no port\"");
}

TEST_F(FleetStatusTest, BlamesTheBrokerAndNotEveryDevice) {
  for (int i = 0; i < 150; ++i) add(PeerState::down);
  EXPECT_EQ(codes().size(), FleetStatus::kProblemsMax);
  EXPECT_EQ(status()["problems_total"], 150);
  report_.broker.connected = false;
  report_.broker.reason = "not UTF-8: \xff";
  EXPECT_THAT(codes(), ElementsAre("broker_not_connected"));
}

TEST_F(FleetStatusTest, ANodeIsOfflineUnlessSomeGatewayHearsIt) {
  add(PeerState::down);
  add(PeerState::remote);
  add().role = Role::gateway;
  EXPECT_EQ(status()["nodes"][1][4], "offline");
  EXPECT_EQ(status()["nodes"][2][4], "remote");
}

TEST_F(FleetStatusTest, ASleepingDeviceIsWellAndReducedReadingsAreANotice) {
  add(PeerState::asleep).silence_max = 1h;
  report_.nodes[1].logs.push_back({.reduced_readings = 7});
  EXPECT_THAT(codes("notices"), ElementsAre("lost"));
  EXPECT_EQ(status()["reporting"], 1);
  EXPECT_EQ(status()["nodes"][1][4], "ok");
  EXPECT_EQ(status()["nodes"][1][6], 3600);
}

TEST_F(FleetStatusTest, AnUpdateListsOnlyNodesThatChanged) {
  add();
  add();
  const FleetStatus before(report_);
  report_.now.utc += 1'000'000;
  EXPECT_FALSE(FleetStatus(report_).changes_since(before));
  report_.nodes[2].state = PeerState::down;
  const auto update = [&] {
    return json::parse(FleetStatus(report_).changes_since(before).value());
  };
  EXPECT_EQ(update()["nodes"], json::array({status()["nodes"][2]}));
  EXPECT_EQ(update()["complete"], false);
  report_.nodes.pop_back();
  EXPECT_EQ(update(), status());
}

}  // namespace
}  // namespace dunlin::api
