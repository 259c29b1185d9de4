#include "common/api/status/problem_metrics.h"

#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "common/base/problems/problem_table.h"

namespace dunlin::api {
namespace {

using testing::ElementsAre;

class ProblemMetricsTest : public testing::Test {
 protected:
  ProblemMetricsTest() {
    report_.broker.configured = report_.broker.connected = true;
    report_.self = add().node;
  }
  replication::NodeStatus& add(replication::PeerState state = replication::PeerState::up) {
    NodeId id;
    id.bytes[0] = static_cast<std::uint8_t>(report_.nodes.size());
    return report_.nodes.emplace_back(replication::NodeStatus{.node = id, .state = state});
  }
  // Returns the labels and the value of each sample, with two digits for a node.
  std::vector<std::string> samples(std::size_t series_max = 100) {
    telemetry::MetricsPage page;
    troubled_ = add_problem_metrics(page, report_, {}, series_max);
    std::vector<std::string> lines;
    for (const auto& family : page.families) {
      for (const auto& [value, labels] : family.samples) {
        std::string& line = lines.emplace_back();
        for (const auto& [name, text] : labels)
          line += (name == "node" ? text.substr(0, 2) : text) + "|";
        line += std::to_string(static_cast<int>(value));
      }
    }
    return lines;
  }

  node::NodeReport report_;
  std::set<NodeId> troubled_;
};

TEST_F(ProblemMetricsTest, HasTheProblemsOfDevicesAndItsOwn) {
  add().inputs.problems = {{"input_failing", "One.", true},
                           {"input_failing", "Two.", true},
                           {"store_not_writable", "Full.", true},
                           {"anything \xff", "Else.", true}};
  report_.problems = {make_problem("sink_down", "Down.", {.subject = "sink \xff"})};
  EXPECT_THAT(samples(),
              ElementsAre("01|input_failing|warning||2", "00|sink_down|warning|sink ?|1",
                          "01|reported|warning||1", "01|reported|warning|store_not_writable|1"));
}

TEST_F(ProblemMetricsTest, CutsTheCommonAndTheLesserProblemsFirstAndCountsThem) {
  for (int i = 0; i < 5; ++i) add(replication::PeerState::down);
  add().inputs.problems = {{"input_failing", "One.", true}, {"no_effect", "None.", false}};
  add().cloned = true;
  EXPECT_THAT(samples(4), ElementsAre("07|cloned|critical||1", "06|input_failing|warning||1",
                                      "01|offline|warning||1", "02|offline|warning||1",
                                      "offline|warning|3", "no_effect|notice|1"));
  EXPECT_THAT(troubled_, ElementsAre(report_.nodes[6].node, report_.nodes[7].node));
}

}  // namespace
}  // namespace dunlin::api
