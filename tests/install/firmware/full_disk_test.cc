// Other files fill the data partition. The device continues with the remaining space.
#include <nlohmann/json.hpp>

#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

// The agent deletes unacknowledged readings when less than a quarter of min_free_bytes is free.
constexpr std::uint64_t kMinFree = (8 << 20) / 4;
constexpr std::uint64_t kWal = 256 << 10;  // the size to which the agent lets the WAL grow
constexpr std::int64_t kBurst = 400'000;

class FullDisk : public Firmware {
 protected:
  // Each boot begins with many readings, which take about 5 MB.
  void SetUp() override {
    begin("qemu-arm64");
    if (HasFatalFailure()) return;
    settings_ +=
        "[[input]]\ntype = \"model\"\nstream = \"burst\"\nseed = 2\nspeed = 0\nreadings = " +
        std::to_string(kBurst) + "\n";
    ASSERT_TRUE(build_image({"--bundle", bundle("device")}));
  }
  // Returns the gateway's status of the device's log of readings, or {} unless exactly one such log
  // exists.
  nlohmann::json log() const {
    auto all = logs();
    std::erase_if(all, [](const nlohmann::json& each) { return each["track"] != 1; });
    return all.size() == 1 ? all[0] : nlohmann::json::object();
  }
  std::int64_t live() const {
    return gateway_->sql_integer("SELECT count(*) FROM stream_greenhouse_model");
  }
  bool says(const std::string& what) const {
    return machine_->console().find(what) != std::string::npos;
  }
};

TEST_F(FullDisk, AgentDropsAndReportsTheOldestEntries) {
  broker_.kill(SIGKILL);
  ASSERT_TRUE(broker_.wait(std::chrono::seconds(5)));
  DUNLIN_ASSERT_OK(machine_->leave_free(folder_, kMinFree + kWal + (768 << 10)));
  DUNLIN_ASSERT_OK(machine_->start());
  ASSERT_TRUE(
      eventually([&] { return says("event=entries_lost") && says("event=input_ended"); }, kBoot))
      << explain();
  // The agent continues to sample, and has reported the dropped entries.
  DUNLIN_ASSERT_OK(start_broker());
  ASSERT_TRUE(eventually([&] { return live() > 100 && log()["missing_entries"] == 0; }, kBoot))
      << explain();
  const std::int64_t lost = log()["lost_readings"];
  EXPECT_GT(lost, 0);
  EXPECT_GE(lost + readings(), kBurst);
  EXPECT_LT(lost, kBurst);
  EXPECT_EQ(log()["forked"], false);
  EXPECT_FALSE(says("event=readings_refused")) << explain();

  machine_->cut_power();
  EXPECT_GE(machine_->free_data().value(), kMinFree);
  const std::int64_t before = live();
  DUNLIN_ASSERT_OK(machine_->start());
  EXPECT_TRUE(
      eventually([&] { return live() > before + 100 && log()["missing_entries"] == 0; }, kBoot))
      << explain();
  EXPECT_EQ(log()["forked"], false);
}

// Only other programs can fill the disk completely, because the agent leaves kMinFree bytes free.
TEST_F(FullDisk, AgentWaitsForSpaceOnACompletelyFullDisk) {
  DUNLIN_ASSERT_OK(machine_->start());
  ASSERT_TRUE(eventually([&] { return has_readings(kBurst + 100); }, kBoot)) << explain();
  machine_->cut_power();
  DUNLIN_ASSERT_OK(machine_->leave_free(folder_, 0));
  DUNLIN_ASSERT_OK(machine_->start());
  ASSERT_TRUE(eventually([&] { return says("ended with code 1; again in 4 s"); }, kBoot))
      << explain();
  machine_->cut_power();
  DUNLIN_ASSERT_OK(machine_->leave_free(folder_, 64 << 20));
  const std::int64_t before = live();
  DUNLIN_ASSERT_OK(machine_->start());
  EXPECT_TRUE(eventually([&] { return live() > before + 100; }, kBoot)) << explain();
  EXPECT_EQ(epochs(), 1);
}

}  // namespace
}  // namespace dunlin::test
