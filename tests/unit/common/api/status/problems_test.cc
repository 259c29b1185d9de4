#include "common/api/status/problems.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace dunlin::api {
namespace {

using namespace std::chrono_literals;

TEST(OwnProblems, AnAgentWithABrokerMissesAGatewayAfterAMinute) {
  node::NodeReport report;
  const auto misses_gateway = [&] {
    return std::ranges::any_of(own_problems(report),
                               [](const Problem& each) { return each.code == "no_gateway"; });
  };
  report.broker.configured = report.broker.connected = true;
  report.nodes.resize(2);  // this agent and another one
  report.now.mono = report.broker.first_connected + 59s;
  EXPECT_FALSE(misses_gateway());
  report.now.mono = report.broker.first_connected + 61s;
  EXPECT_TRUE(misses_gateway());
  report.nodes.back().role = Role::gateway;
  EXPECT_FALSE(misses_gateway());
}

}  // namespace
}  // namespace dunlin::api
