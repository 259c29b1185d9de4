// One gateway of a cell forwards the readings of each node to the other cells. When it fails under
// load, another one takes over, whether the broker reports the failure or the gateway only hangs.
//
// check: long
#include <signal.h>

#include <cstdio>

#include "tests/system/integration/three_gateways.h"

namespace dunlin {
namespace {

using test::Fleet;
using test::Member;
using test::ThreeGateways;

// Expects that new readings reach the gateways of other cells, and prints how long that takes.
void expect_live(const ThreeGateways& three, const std::string& when) {
  const auto begun = std::chrono::steady_clock::now();
  ASSERT_TRUE(three.mark("north_" + when, "north"));
  ASSERT_TRUE(three.mark("south_" + when, "south"));
  EXPECT_TRUE(ThreeGateways::sees(three.south, "north_" + when)) << three.south.log();
  EXPECT_TRUE(ThreeGateways::sees(three.north, "south_" + when)) << three.north.log();
  const std::chrono::duration<double> took = std::chrono::steady_clock::now() - begun;
  std::printf("%s: seen beyond the cell after %.3f s\n", when.c_str(), took.count());
}

TEST(Forwarder, AnotherGatewayReplacesAKilledForwarder) {
  DUNLIN_FLEET(fleet);
  ThreeGateways three(fleet);
  ASSERT_TRUE(three.begin(200));
  expect_live(three, "before");
  three.both.kill();
  expect_live(three, "after");
  DUNLIN_ASSERT_OK(three.both.start());
  expect_live(three, "again");
  three.hush();
  EXPECT_EQ(three.each_once(), "");
}

// The connection stays open, so the broker does not publish the gateway's MQTT last will.
TEST(Forwarder, AnotherGatewayReplacesAHangingForwarder) {
  DUNLIN_FLEET(fleet);
  ThreeGateways three(fleet);
  ASSERT_TRUE(three.begin(200));
  expect_live(three, "before");
  three.both.process().kill(SIGSTOP);
  expect_live(three, "after");
  expect_live(three, "soon");
  three.both.process().kill(SIGCONT);
  expect_live(three, "again");
  three.hush();
  EXPECT_EQ(three.each_once(), "");
}

}  // namespace
}  // namespace dunlin
