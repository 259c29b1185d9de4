// Rolls an update out to 10,000 modelled devices in virtual time. The gateway's decisions and its
// report are the real code. The network loses 5 % of all messages, and senders repeat them.
//
// check: long
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/base/random.h"
#include "gateway/manage/device_endpoints.h"

namespace dunlin::test {
namespace {

using namespace std::chrono_literals;
using fleet::Phase;

class SimulatedRollout {
 public:
  static constexpr std::size_t kDevices = 10'000;

  // Half of the failing devices return to the old version. The others never speak again.
  SimulatedRollout(std::uint64_t failing_percent, double limit_percent) {
    view_.manages = true;
    view_.plan.rollouts.push_back(
        {{"r1", "ab", 5min, 15min}, "fleet", "pi", "0.3.0", 5, limit_percent});
    for (std::size_t i = 0; i < kDevices; ++i) {
      NodeId node;
      for (std::uint8_t& byte : node.bytes) byte = static_cast<std::uint8_t>(random_.next());
      view_.devices[node] = {node, "d" + std::to_string(i), "north", "pi", "0.2.0", true, true};
      view_.devices[node].target = "image/pi/u-boot";
      boards_[node] = {.fails = i % 100 < failing_percent,
                       .dies = i / 100 % 2 == 0,
                       .off_until = Instant(random_.below(10) == 0 ? 2h : 0h)};
    }
  }

  // Simulates the rollout until every device has kept the update or failed, for at most 24 hours.
  // If the rollout is stopped, the simulation ends an hour later.
  void run() {
    for (Instant end(24h); now_ < end; now_ += 1min) {
      view_.plan_rollouts(moment());
      fleet::RolloutStep step = view_.rollouts.at("r1");
      if (!step.stop.empty()) {
        rollout().state = fleet::RolloutState::decode(step.stop);
        end = now_ + 1h;
      }
      if (step.counts[Phase::kept] + step.counts[Phase::failed] == kDevices) return;
      for (auto& [node, board] : boards_)
        live(board, view_.devices.at(node), step.offered.contains(node));
      if (step.counts[Phase::kept] == 0) first_group = touched();
    }
  }

  fleet::Plan::Rollout& rollout() { return view_.plan.rollouts[0]; }
  std::size_t touched() const {
    return static_cast<std::size_t>(std::ranges::count_if(
        boards_, [](const auto& each) { return each.second.phase > Phase::downloading; }));
  }
  // Checks that the report names exactly the failed boards, each with a reason and a duration.
  // Returns how many devices it lists in each state.
  std::map<std::string, std::size_t> checked_report() {
    std::map<std::string, std::size_t> states;
    for (const SqlValues& row : gateway::rollout_report(view_, rollout(), moment()).rows) {
      const auto text = [&](std::size_t column) { return std::get<std::string>(row[column]); };
      const Board& board = boards_.at(NodeId::from_string(text(4)).value());
      states[text(1)] += 1;
      EXPECT_EQ(text(1) == "failed", board.fails && board.phase > Phase::downloading) << text(0);
      if (text(1) != "failed" && text(1) != "kept") continue;
      EXPECT_GE(std::get<std::int64_t>(row[2]), 300) << text(0);
      EXPECT_THAT(text(3), testing::HasSubstr(!board.fails ? ""
                                              : board.dies ? "has not reported"
                                                           : "crashed"));
    }
    std::printf("after %d minutes: %zu kept, %zu failed, %zu waiting; %s\n",
                static_cast<int>(now_.time_since_epoch() / 1min), states["kept"], states["failed"],
                states["waiting"], rollout().state.text().c_str());
    return states;
  }

  std::size_t first_group = 0;  // devices that tried the update before any had kept it

 private:
  struct Board {
    bool fails = false, dies = false;
    Instant off_until{};
    Phase phase = Phase::waiting;
    bool wanted = false;  // the latest desired state that the board received has the update
    Instant began{}, next{};
    std::optional<fleet::Report> unsent = {};
  };

  Moment moment() const { return {now_, now_.time_since_epoch().count()}; }
  bool arrives() { return random_.below(100) >= 5; }

  void live(Board& board, fleet::Device& device, bool offered) {
    const bool dead = board.fails && board.dies && board.phase == Phase::trying && !board.unsent;
    device.up = now_ >= board.off_until && !dead;
    if (!device.up) return;
    if (arrives()) board.wanted = offered;
    const auto enter = [&](Phase phase, Duration lasts, const char* why = "") {
      board.phase = phase;
      board.next = now_ + lasts;
      board.unsent = {"update", "r1", std::string(to_string(phase)), why,
                      (now_ - board.began).count()};
    };
    if (board.phase == Phase::waiting && board.wanted) {
      board.began = now_;
      enter(Phase::downloading, 1min + Duration(random_.below(180'000'000)));
    } else if (board.phase == Phase::downloading && !board.wanted) {
      enter(Phase::waiting, {});
    } else if (board.phase == Phase::downloading && now_ >= board.next) {
      enter(Phase::trying, board.fails ? 15min : 6min);
    } else if (board.phase == Phase::trying && now_ >= board.next) {
      board.fails ? enter(Phase::failed, {}, "the agent crashed") : enter(Phase::kept, {});
    }
    if (board.unsent && arrives())
      device.hear(*std::exchange(board.unsent, {}), ++order_, moment());
  }

  Random random_{23};
  gateway::FleetView view_;
  std::map<NodeId, Board> boards_;
  Instant now_{};
  std::uint64_t order_ = 0;
};

TEST(LargeRollout, FinishesWhenFewerDevicesFailThanItsLimit) {
  SimulatedRollout fleet(2, 5);
  fleet.run();
  EXPECT_EQ(fleet.rollout().state.text(), "");
  EXPECT_THAT(fleet.first_group, testing::AllOf(testing::Ge(450U), testing::Le(500U)));
  std::map<std::string, std::size_t> states = fleet.checked_report();
  EXPECT_EQ(states["kept"], 9'800U);
  EXPECT_EQ(states["failed"], 200U);
}

TEST(LargeRollout, StopsInTheFirstGroupWhenMoreFail) {
  SimulatedRollout fleet(2, 1);
  fleet.run();
  EXPECT_THAT(fleet.rollout().state.text(), testing::StartsWith("the update failed on "));
  EXPECT_LE(fleet.touched(), 500U);
  EXPECT_GE(fleet.checked_report()["waiting"], 9'500U);
}

}  // namespace
}  // namespace dunlin::test
