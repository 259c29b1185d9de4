#include "agent/manage/commands.h"

#include "tests/unit/agent/manage/managed_device.h"

namespace dunlin::agent {
namespace {

class CommandList : public ManagedDevice {
 protected:
  CommandList() { open(); }
  // Starts the handler as a new process does, and gives it the command `restart`.
  void request_restart() {
    Commands commands(*device_);
    commands.desire({.time = 1, .state = {.commands = {{"c1", "restart", "", "ada", kLatestUtc}}}});
    commands.work();
  }
};

TEST_F(CommandList, NothingRunsBeforeAGatewayHasAnswered) {
  device_->report({"received", "", "ok"});
  request_restart();
  EXPECT_FALSE(device_->restarts());
  EXPECT_EQ(reported("command"), "");
}

TEST_F(CommandList, ADamagedListRunsNothingAndTheResultOutlivesARestart) {
  folder_.write("data/commands", "damaged");
  request_restart();
  EXPECT_EQ(reported("command"), "interrupted");
  request_restart();
  EXPECT_EQ(reported("command"), "interrupted interrupted");
  EXPECT_FALSE(device_->restarts());
}

}  // namespace
}  // namespace dunlin::agent
