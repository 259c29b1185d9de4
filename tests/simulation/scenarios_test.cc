// Runs every written scenario and a fixed set of random ones, like dunlin-sim.
//
// check: medium -- */tables_revoked */tables_migrated */interests */lag_and_peers
// check: long -- */gone_for_good */hostile_gateway */large_fleet */gateway_gone */gateways_in_turn
// check:   */tables_after_a_year */tables_bounded */tables_cloned */tables_in_chaos Clones.*
// check:   */tables_restored */group_restored */group_with_an_absent_peer
// check:   */group_in_chaos */tables_like_sqlite
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/simulation/run.h"
#include "tests/simulation/seeds.h"

namespace dunlin::simulation {

void PrintTo(const Scenario& scenario, std::ostream* out) {
  *out << scenario.name;
}

namespace {

class Scenarios : public testing::TestWithParam<Scenario> {};

TEST_P(Scenarios, PassAllChecks) {
  for_seeds(1, [](std::uint64_t seed) {
    EXPECT_THAT(GetParam().run({.seed = seed}).problems, testing::IsEmpty())
        << "dunlin-sim scenario " << GetParam().name << " --seed " << seed;
  });
}
INSTANTIATE_TEST_SUITE_P(Of, Scenarios, testing::ValuesIn(scenarios().begin(), scenarios().end()),
                         [](const auto& of) { return std::string(of.param.name); });

// Two clones of an agent write conflicting versions of two logs: stream definitions and readings.
// The same clone must win in both logs. With these seeds, the usual rule (the smaller hash wins)
// would pick a different clone in each.
TEST(Clones, KeepReadingsTogetherWithTheirDefinitions) {
  const auto copied = std::ranges::find(scenarios(), "copied_database", &Scenario::name);
  for (const std::uint64_t seed : {5U, 12U, 87U})
    EXPECT_THAT(copied->run({.seed = seed}).problems, testing::IsEmpty()) << seed;
}

// A copy returns to the original's board (47), or is made of a restored card before its repair.
// A snapshot is due during a repair (8), or has replaced only changes that the gateway has (14).
TEST(CopiedCards, CountEachAdditionOnce) {
  const auto cards = std::ranges::find(scenarios(), "cards", &Scenario::name);
  for (const std::uint64_t seed : {8U, 14U, 47U, 111U, 175U}) {
    const RunResult result = cards->run({.seed = seed});
    EXPECT_THAT(result.problems, testing::IsEmpty()) << seed;
    EXPECT_EQ(result.about.ends_with("warned"), seed == 47) << seed;  // that copy drops changes
  }
}

TEST(RandomScenarios, PassAllChecks) {
  for_seeds(10, [](std::uint64_t seed) {
    EXPECT_THAT(run_random({.seed = seed}).problems, testing::IsEmpty())
        << "dunlin-sim run --seed " << seed;
  });
}

}  // namespace
}  // namespace dunlin::simulation
