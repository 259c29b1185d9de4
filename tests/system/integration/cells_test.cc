// Tests a gateway that serves several cells (groups of agents). It handles messages and reports
// status separately for each cell.
#include <gtest/gtest.h>
#include <signal.h>

#include <map>
#include <mutex>
#include <optional>
#include <set>

#include "common/core/replication/envelope.h"
#include "dunlin/transport.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

using nlohmann::json;
using replication::Hello;
using replication::NodeState;
using test::Fleet;
using test::Member;

constexpr const char* kBothCells = "cells = [\"north\", \"south\"]\n";
constexpr const char* kNorth = "cell = \"north\"\n";
constexpr const char* kSouth = "cell = \"south\"\n";

std::string counted(std::int64_t first, std::int64_t last) {
  std::string lines;
  for (std::int64_t n = first; n <= last; ++n) lines += "numbers n=" + std::to_string(n) + "i\n";
  return lines;
}

// Records the latest presence announcement (Hello) on each of the fleet's MQTT topics.
class HelloListener final : public TransportEvents {
 public:
  explicit HelloListener(const std::string& url) {
    TransportOptions options;
    options.url = url;
    options.client_id = "listener";
    transport_ = std::move(make_transport(options)).value();
    EXPECT_TRUE(transport_->start(*this, {{"dunlin/v1/default/#", 1}}, {}).ok());
  }
  ~HelloListener() override { transport_->stop(true); }

  // Returns the state, such as up or down, that a node last announced on the topic `cell`/`rest`.
  std::optional<NodeState> state(const std::string& cell, const std::string& rest) const {
    const std::lock_guard lock(mutex_);
    const auto hello = hellos_.find("dunlin/v1/default/" + cell + "/" + rest);
    return hello == hellos_.end() ? std::nullopt : std::optional(hello->second.state);
  }

 private:
  void on_connected() override {}
  void on_disconnected(const Error&) override {}
  void on_message(std::string_view topic, ByteView payload, bool) override {
    const auto envelope = replication::decode_envelope(payload);
    if (!envelope.ok()) return;
    const auto* hello = std::get_if<Hello>(&envelope->message);
    const std::lock_guard lock(mutex_);
    if (hello != nullptr) hellos_[std::string(topic)] = *hello;
  }

  mutable std::mutex mutex_;
  std::map<std::string, Hello> hellos_;
  std::unique_ptr<Transport> transport_;
};

std::set<std::string> known_nodes(const Member& member) {
  std::set<std::string> names;
  const json answer = member.get_json("/v1/nodes");
  if (!answer.is_object()) return names;
  for (const json& node : answer["nodes"]) {
    names.insert(node["name"].get<std::string>() + "@" + node["cell"].get<std::string>() + ":" +
                 node["state"].get<std::string>());
  }
  return names;
}

// Returns the number of nodes in a cell (group of nodes) and their greatest lag in entries, as
// "nodes/lag". Reads both from /v1/lag.
std::string lag(const Member& gateway, const std::string& cell) {
  const json answer = gateway.get_json("/v1/lag");
  if (!answer.is_object()) return "no answer";
  for (const json& each : answer["cells"]) {
    if (each["cell"] == cell)
      return std::to_string(each["nodes"].get<int>()) + "/" +
             std::to_string(each["lag_entries_max"].get<int>());
  }
  return "unknown";
}

TEST(Cells, OneGatewayServesSeveralCells) {
  DUNLIN_OPEN_FLEET(fleet);
  Member& gateway = fleet.add_gateway({.node_keys = kBothCells});
  Member& a = fleet.add_agent("a", {.node_keys = kNorth});
  Member& b = fleet.add_agent("b", {.node_keys = kSouth});
  Member& c = fleet.add_agent("c", {.node_keys = kSouth, .broker_keys = "protocol = 4\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(a.say(counted(1, 100)) && b.say(counted(1, 200)) && c.say(counted(1, 300)));
  ASSERT_TRUE(test::eventually(
      [&] { return a.readings() == 100 && b.readings() == 200 && c.readings() == 300; }));
  EXPECT_EQ(fleet.converge(), "");
  EXPECT_EQ(gateway.readings(), 600);

  // An agent announces itself only in its own cell (group of nodes), and the gateway in all cells
  // that it serves.
  const HelloListener listener(fleet.broker().url());
  const std::string gate = "gate/" + gateway.node();
  for (const char* cell : {"north", "south"}) {
    EXPECT_TRUE(test::eventually([&] { return listener.state(cell, gate) == NodeState::up; }))
        << cell;
  }
  const auto says = [&](const char* cell, const Member& agent, NodeState state) {
    return test::eventually([&] { return listener.state(cell, "hello/" + agent.node()) == state; });
  };
  EXPECT_TRUE(says("north", a, NodeState::up));
  EXPECT_TRUE(says("south", b, NodeState::up) && says("south", c, NodeState::up));
  EXPECT_EQ(listener.state("south", "hello/" + a.node()), std::nullopt);
  EXPECT_EQ(listener.state("north", "hello/" + b.node()), std::nullopt);
  EXPECT_EQ(known_nodes(gateway),
            (std::set<std::string>{"a@north:up", "b@south:up", "c@south:up", "gateway@north:up"}));
  EXPECT_EQ(known_nodes(a), (std::set<std::string>{"a@north:up", "gateway@north:up"}));
  EXPECT_EQ(known_nodes(b), (std::set<std::string>{"b@south:up", "gateway@south:up"}));
  EXPECT_EQ(lag(gateway, "north"), "1/0");
  EXPECT_EQ(lag(gateway, "south"), "2/0");

  // A killed node is reported as down in its own cell.
  b.kill();
  EXPECT_TRUE(says("south", b, NodeState::down));
  EXPECT_TRUE(test::eventually([&] {
    return known_nodes(gateway) ==
           std::set<std::string>{"a@north:up", "b@south:down", "c@south:up", "gateway@north:up"};
  }));
  a.kill();
  EXPECT_TRUE(says("north", a, NodeState::down));
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_TRUE(says("north", a, NodeState::up) && says("south", b, NodeState::up));
  ASSERT_TRUE(a.say(counted(101, 150)) && b.say(counted(201, 250)));
  ASSERT_TRUE(test::eventually([&] { return a.readings() == 150 && b.readings() == 250; }));
  EXPECT_EQ(fleet.converge(), "");
  EXPECT_EQ(listener.state("south", "hello/" + a.node()), std::nullopt);
}

// An agent announces new entries and hangs before it sends them. The gateway must report the lag
// only for that agent's cell.
TEST(Cells, GatewayReportsLagPerCell) {
  DUNLIN_OPEN_FLEET(fleet);
  Member& gateway = fleet.add_gateway({.node_keys = kBothCells});
  Member& a = fleet.add_agent("a", {.node_keys = kNorth});
  Member& b = fleet.add_agent("b", {.node_keys = kSouth});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(a.say(counted(1, 100)) && b.say(counted(1, 100)));
  ASSERT_TRUE(test::eventually([&] { return a.readings() == 100 && b.readings() == 100; }));
  ASSERT_EQ(fleet.converge(), "");
  ASSERT_EQ(gateway.stop(), 0);
  ASSERT_TRUE(b.say(counted(101, 200)));
  ASSERT_TRUE(test::eventually([&] { return b.readings() == 200; }));
  // Force a reconnect, because each agent announces the end of its log when it connects.
  fleet.broker().stop();
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  const HelloListener listener(fleet.broker().url());
  const auto is_up = [&](const std::string& cell, const Member& agent) {
    return listener.state(cell, "hello/" + agent.node()) == NodeState::up;
  };
  ASSERT_TRUE(test::eventually([&] { return is_up("north", a) && is_up("south", b); }));
  b.process().kill(SIGSTOP);
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(test::eventually([&] {
    return gateway.metric("dunlin_lag_entries_max{cell=\"south\"}") > 0;
  })) << lag(gateway, "south");
  EXPECT_NE(lag(gateway, "south"), "1/0");
  EXPECT_EQ(lag(gateway, "north"), "1/0");
  EXPECT_EQ(gateway.metric("dunlin_lag_entries_max{cell=\"north\"}"), 0);
  b.process().kill(SIGCONT);
  EXPECT_EQ(fleet.converge(), "");
  EXPECT_EQ(lag(gateway, "south"), "1/0");
  EXPECT_EQ(gateway.metric("dunlin_lag_entries_max{cell=\"south\"}"), 0);
}

// The agent has moved to another cell (group of nodes), but the broker still retains its
// announcement (Hello) in the old one. The gateway must reply in the new cell.
TEST(Cells, AnAgentMovesToAnotherCell) {
  DUNLIN_OPEN_FLEET(fleet);
  Member& gateway = fleet.add_gateway({.node_keys = kBothCells});
  const std::vector<std::string> board = {"DUNLIN_BOARD_SERIAL=QX7K29"};  // the new name is no copy
  Member& before = fleet.add_agent("before", {.node_keys = kSouth, .environment = board});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(before.say(counted(1, 100)));
  ASSERT_TRUE(test::eventually([&] { return before.readings() == 100; }));
  ASSERT_EQ(fleet.converge(), "");
  EXPECT_EQ(before.stop(), 0);
  ASSERT_EQ(gateway.stop(), 0);

  Member& after = fleet.add_agent(
      "after", {.node_keys = kNorth, .data_dir = before.data_dir(), .environment = board});
  DUNLIN_ASSERT_OK(after.start());
  ASSERT_EQ(after.node(), before.node());
  // Spread the readings over several segments, so that the gateway has to request some of them.
  for (std::int64_t n = 101; n < 200; n += 10) {
    ASSERT_TRUE(after.say(counted(n, n + 9)));
    ASSERT_TRUE(test::eventually([&] { return after.readings() == n + 9; }));
  }
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(test::eventually([&] { return gateway.readings(after.node()) == 200; }))
      << gateway.readings(after.node()) << "\n"
      << gateway.get("/v1/nodes").body;
  EXPECT_EQ(Fleet::difference(after, gateway), "");
  EXPECT_TRUE(test::eventually([&] { return lag(gateway, "north") == "1/0"; }));
  EXPECT_EQ(lag(gateway, "south"), "unknown");
}

}  // namespace
}  // namespace dunlin
