// Tests changing a running agent's interest, the set of logs that it replicates: those of selected
// nodes, or of the whole fleet. Uses real programs and a mosquitto with ACLs.
//
// check: medium
#include <gtest/gtest.h>
#include <signal.h>

#include <fstream>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

using test::eventually;
using test::Member;

std::string follow(const std::string& node) {
  return "[[follow]]\nnode = \"" + node + "\"\n";
}

// A fleet with one gateway per cell. The agents "pump" and "pond" are in the cell "south". The
// agent "display" is in "north" and has the right to replicate all logs.
class TwoCells {
 public:
  explicit TwoCells(test::Fleet& fleet, const std::string& interest, const std::string& follows)
      : north(fleet.add_gateway({.name = "gate-north", .cells = {"north"}})),
        south(fleet.add_gateway({.name = "gate-south", .cells = {"south"}})),
        pump(fleet.add_agent("pump", {.cells = {"south"}})),
        pond(fleet.add_agent("pond", {.cells = {"south"}})),
        display(fleet.add_agent("display", {.mirror = true,
                                            .cells = {"north", "_backbone"},
                                            .node_keys = "interest = \"" + interest + "\"\n",
                                            .more = follows})) {}

  // Sets which logs the agent "display" replicates, and reloads its configuration.
  Result<void> change(const std::string& interest, const std::string& follows) {
    configure(interest, follows);
    return display.reload();
  }
  void configure(const std::string& interest, const std::string& follows) {
    display.configure([&](Member::Options& options) {
      const std::size_t at = options.node_keys.find("interest");
      options.node_keys.replace(at, options.node_keys.find('\n', at) - at,
                                "interest = \"" + interest + "\"");
      options.more = follows;
    });
  }
  static bool say(Member& agent, int readings) {
    std::string lines;
    for (int n = 1; n <= readings; ++n) lines += "numbers n=" + std::to_string(n) + "i\n";
    return agent.say(lines);
  }
  // Waits until the agent "display" has this many readings from each node.
  testing::AssertionResult displays(std::int64_t of_pump, std::int64_t of_pond) {
    const auto has = [&] {
      return display.readings(pump.node()) == of_pump && display.readings(pond.node()) == of_pond;
    };
    if (eventually(has)) return testing::AssertionSuccess();
    return testing::AssertionFailure()
           << "it has " << display.readings(pump.node()) << " of pump and "
           << display.readings(pond.node()) << " of pond\n"
           << display.log();
  }

  Member &north, &south, &pump, &pond, &display;
};

TEST(Interests, FollowNodesOfOtherCells) {
  DUNLIN_FLEET(fleet);
  TwoCells cells(fleet, "own", follow("pump"));
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(cells.say(cells.pump, 50) && cells.say(cells.pond, 50));
  EXPECT_TRUE(cells.displays(50, 0));
  ASSERT_TRUE(cells.say(cells.pump, 50));
  EXPECT_TRUE(cells.displays(100, 0));
  EXPECT_EQ(test::Fleet::difference(cells.pump, cells.display), "");
  // Changes which logs the running agent "display" replicates. It deletes the logs it no longer
  // wants and backfills the newly selected ones.
  DUNLIN_ASSERT_OK(cells.change("own", follow("pond")));
  EXPECT_TRUE(cells.displays(0, 50));
  // The agent "display" now replicates both nodes, and must get the readings of both.
  DUNLIN_ASSERT_OK(cells.change("own", follow("pump") + follow("pond")));
  EXPECT_TRUE(cells.displays(100, 50));
  EXPECT_EQ(test::Fleet::difference(cells.pump, cells.display), "");
}

TEST(Interests, KeepTheWholeFleet) {
  DUNLIN_FLEET(fleet);
  TwoCells cells(fleet, "own", "");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(cells.say(cells.pump, 50) && cells.say(cells.display, 5));
  EXPECT_EQ(fleet.converge(), "");
  EXPECT_TRUE(cells.displays(0, 0));
  DUNLIN_ASSERT_OK(cells.change("fleet", ""));
  EXPECT_TRUE(cells.displays(50, 0));
  ASSERT_TRUE(cells.say(cells.pond, 50));
  EXPECT_TRUE(cells.displays(50, 50));
  // Restrict "display" to its own cell. It determines each node's cell from the node's certificate.
  DUNLIN_ASSERT_OK(cells.change("cell", ""));
  EXPECT_TRUE(cells.displays(0, 0));
  EXPECT_EQ(cells.display.readings(), 5) << "its own stay";
  // The pump's new readings still reach the gateways, but no longer the agent "display".
  ASSERT_TRUE(cells.say(cells.pump, 50) && cells.say(cells.display, 5));
  EXPECT_EQ(fleet.converge(), "");
  EXPECT_TRUE(cells.displays(0, 0));
}

// When the agent "display" stops replicating other groups of nodes (cells), it must clear its
// retained announcement from the topics that connect the gateways.
TEST(Interests, LeaveNothingInTheBackbone) {
  DUNLIN_FLEET(fleet);
  TwoCells cells(fleet, "fleet", "");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(cells.say(cells.pump, 50));
  EXPECT_TRUE(cells.displays(50, 0));
  // Stop a gateway, so that the test can use its certificate to check for retained messages.
  EXPECT_EQ(cells.south.stop(), 0);
  const auto stands = [&] {
    const std::string files = cells.south.data_dir() + "/";
    return test::run_program(
               {.program = "mosquitto_sub",
                .args = {"-h", "127.0.0.1", "-p", std::to_string(fleet.broker().port()), "-V", "5",
                         "--cafile", files + "fleet.crt", "--cert", files + "node.crt", "--key",
                         files + "node.key", "-C", "1", "-W", "1", "-t",
                         "dunlin/v1/+/_backbone/gate/" + cells.display.node()}}) == 0;
  };
  EXPECT_TRUE(eventually(stands));
  DUNLIN_ASSERT_OK(cells.change("cell", ""));
  EXPECT_TRUE(eventually([&] { return !stands(); }));
  DUNLIN_ASSERT_OK(cells.change("fleet", ""));
  EXPECT_TRUE(eventually(stands));
  EXPECT_EQ(cells.display.stop(), 0);
  cells.configure("own", "");
  EXPECT_TRUE(stands());
  DUNLIN_ASSERT_OK(cells.display.start());
  EXPECT_TRUE(eventually([&] { return !stands(); }));
}

// An invalid configuration changes nothing.
TEST(Interests, InvalidConfigurationIsReportedAndChangesNothing) {
  DUNLIN_FLEET(fleet);
  TwoCells cells(fleet, "own", follow("pump"));
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(cells.say(cells.pump, 50));
  EXPECT_TRUE(cells.displays(50, 0));
  const std::string config = cells.display.config();
  {
    std::ofstream(config, std::ios::app) << "[node]\n";
  }
  cells.display.process().kill(SIGHUP);
  EXPECT_TRUE(eventually([&] { return !cells.display.events("not_reloaded").empty(); }));
  ASSERT_TRUE(cells.say(cells.pump, 50));
  EXPECT_TRUE(cells.displays(100, 0));
  EXPECT_EQ(cells.display.events("started").size(), 1u);
}

}  // namespace
}  // namespace dunlin
