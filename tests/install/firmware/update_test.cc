// Tests updates of images: good ones, broken ones, and power cuts.
#include <thread>

#include "common/base/random.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/install/firmware/firmware.h"

namespace dunlin::test {
namespace {

class Update : public Firmware, public ::testing::WithParamInterface<std::string> {
 protected:
  void SetUp() override {
    begin(GetParam());
    if (HasFatalFailure()) return;
    settings_ =
        "[[input]]\ntype = 'exec'\nid = 'probe'\ncommand = ['/usr/lib/dunlin/probe']\n"
        "interval = '1s'\nformat = 'number'\nstream = 'probe'\nfield = 'version'\n";
    ASSERT_TRUE(build_version(1, "true"));
    std::filesystem::rename(image(), version(1));
    machine_ = std::make_unique<Machine>(folder_, version(1));
    ASSERT_TRUE(boots(1));
  }

  // Switches the machine on, and measures how long it takes to sample.
  testing::AssertionResult boots(int number) {
    const auto began = std::chrono::steady_clock::now();
    if (const Result<void> started = machine_->start(); !started.ok())
      return testing::AssertionFailure() << started.error().message();
    const testing::AssertionResult sampled = samples(number);
    boot_ = std::chrono::ceil<std::chrono::seconds>(std::chrono::steady_clock::now() - began);
    return sampled;
  }

  std::string version(int number) const { return folder_.file(std::to_string(number) + ".img"); }
  // Builds an image whose input `probe` reads the version's number. The shell runs `change` in the
  // folder firmware-profiles/base first. The console shows each request to the updater.
  bool build_version(int number, const std::string& change) {
    profiles_ = folder_.file("profiles");
    const Result<std::string> changed =
        host::run({{"sh", "-ec",
                    R"(rm -rf "$0"; cp -r "$1" "$0"; cd "$0/base"; probe=root/usr/lib/dunlin/probe
printf '#!/bin/sh\necho %s\n' "$2" >$probe; chmod +x $probe
sed -i 's|^step() { |&cat /data/agent/update/request; |' root/usr/lib/dunlin/update
)" + change,
                    profiles_, std::string(DUNLIN_SOURCE_DIR) + "/firmware-profiles",
                    std::to_string(number)}});
    EXPECT_TRUE(changed.ok()) << changed.error().message();
    std::unique_ptr<Machine> running = std::move(machine_);
    const bool built = build_image({"--bundle", bundle("device")});
    machine_ = std::move(running);
    return built;
  }
  void add_version(int number, const std::string& change = "true") {
    ASSERT_TRUE(build_version(number, change));
    std::filesystem::rename(image(), version(number));
  }

  // Starts a rollout, and returns its id.
  std::string roll_out(int number, const std::string& rollback_after = "10m") {
    const std::string output = folder_.file("dunlin.log");
    std::filesystem::remove(output);
    EXPECT_TRUE(fleet({"rollout", "start", version(number), "--cell", "default", "--from",
                       version(1), "--healthy-for", "2s", "--rollback-after", rollback_after,
                       "--data-dir", gateway_->data_dir()}));
    return text_of(output).substr(8, 14);
  }
  // Returns the state and the detail of the device's latest report about a rollout.
  std::string report(const std::string& rollout) const {
    const query::Table table =
        gateway_->sql("SELECT state || ': ' || detail FROM \"stream_@reports\" WHERE subject = '" +
                      rollout + "' ORDER BY seq DESC, row DESC LIMIT 1");
    return table.rows.empty() ? "" : std::get<std::string>(table.rows[0][0]);
  }
  bool has_ended(const std::string& rollout) const {
    const std::string text = report(rollout);
    return text.starts_with("kept") || text.starts_with("failed");
  }
  // Waits like eventually(), but leaves the processor to the emulator.
  template <typename Condition>
  static bool in_time(Condition condition) {
    const auto slowly = [&] {
      if (condition()) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(250));
      return false;
    };
    return eventually(slowly, 2 * kBoot);
  }
  testing::AssertionResult ends(const std::string& rollout, const std::string& part) const {
    if (in_time([&] { return has_ended(rollout); }) && report(rollout).find(part) != part.npos)
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << report(rollout) << "\n" << explain();
  }
  // Waits for a reading of a version, or of any with 0, that is taken after this call.
  testing::AssertionResult samples(int number) const {
    const auto now = std::chrono::system_clock::now().time_since_epoch();
    const std::string query = "SELECT count(*) FROM stream_probe WHERE " + std::to_string(number) +
                              " IN (version, 0) AND time > " +
                              std::to_string(now / std::chrono::microseconds(1));
    if (in_time([&] { return gateway_->sql_integer(query) > 0; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << explain();
  }
  std::size_t on_console(const std::string& mark) const {
    const std::string text = machine_->console();
    std::size_t count = 0;
    for (std::size_t at = 0; (at = text.find(mark, at)) != std::string::npos; ++at) ++count;
    return count;
  }
  // Prints the longest time without a reading since a moment, and returns the present moment.
  std::int64_t print_gap(const char* what, std::int64_t since) const {
    const std::int64_t gap = gateway_->sql_integer(
        "SELECT max(gap) FROM (SELECT time - lag(time) OVER (ORDER BY time) AS gap"
        " FROM stream_probe WHERE time >= " +
        std::to_string(since) + ")");
    std::printf("%s: %.1f s without readings for %s\n", GetParam().c_str(),
                static_cast<double>(gap) / 1e6, what);
    return gateway_->sql_integer("SELECT max(time) FROM stream_probe");
  }
  void returns_from(int number, const std::string& fault, const std::string& reason,
                    std::chrono::seconds rollback_after) {
    SCOPED_TRACE(fault);
    add_version(number, fault);
    ASSERT_TRUE(ends(roll_out(number, std::to_string(rollback_after.count()) + "s"), reason));
    ASSERT_TRUE(samples(1));
  }

  std::chrono::seconds boot_{};
};

TEST_P(Update, GoodVersionsAreKeptAfterOneBootEach) {
  add_version(2);
  ASSERT_TRUE(ends(roll_out(2), "kept"));
  ASSERT_TRUE(samples(2));
  EXPECT_EQ(on_console("event=started"), 2U) << explain();
  const std::int64_t updated = print_gap("an update", 0);

  EXPECT_TRUE(dunlin({"command", "run", "device", "reboot", "--timeout", "4m", "--data-dir",
                      gateway_->data_dir()}))
      << explain();
  ASSERT_TRUE(samples(2));
  EXPECT_EQ(on_console("asks for a reboot"), 2U);
  print_gap("a reboot", updated);

  ASSERT_TRUE(ends(roll_out(1), "kept"));
  machine_->cut_power();
  ASSERT_TRUE(boots(1));
  EXPECT_EQ(epochs(), 1);
}

TEST_P(Update, BrokenAgentsReturnToTheOldVersion) {
  if (GetParam() != "qemu-arm64") GTEST_SKIP() << "all classes share this code; arm64 tests it";
  // This agent works at first, and then a signal hits it before it has been healthy for 2 s.
  const auto hit_by = [](const std::string& signal) {
    return "echo 'killall -" + signal + " dunlin-agent' >>$probe";
  };
  const std::pair<std::string, const char*> faults[] = {
      {hit_by("SEGV"), "not healthy within"},
      {hit_by("STOP"), "not healthy within"},
      {"rm $probe", "the input probe delivers no readings"},
      {"sed -i /network/d root/etc/inittab", "cannot reach the broker"}};
  int number = 1;
  for (const auto& [fault, reason] : faults)
    ASSERT_NO_FATAL_FAILURE(
        returns_from(++number, fault, reason, boot_ + std::chrono::seconds(20)));
  EXPECT_EQ(epochs(), 1);
}

// Both faults come before the timer of the trial starts, so only the watchdog can end them.
TEST_P(Update, TheWatchdogEndsABootThatHangs) {
  const auto in_initrd = [](const std::string& commands) {
    return "sed -i '/^exec switch_root/i " + commands + "' initrd/init";
  };
  ASSERT_NO_FATAL_FAILURE(
      returns_from(2, in_initrd("sleep 9999"), "did not start", std::chrono::hours(1)));
  EXPECT_EQ(on_console("the boot hangs"), 1U);
  if (GetParam() == "qemu-armhf") return;  // a kernel panic also stops this board's watchdog
  const std::string stop_kernel =
      "echo 0 >/root/proc/sys/kernel/panic; echo c >/root/proc/sysrq-trigger";
  ASSERT_NO_FATAL_FAILURE(
      returns_from(3, in_initrd(stop_kernel), "did not start", std::chrono::hours(1)));
  EXPECT_EQ(on_console("end Kernel panic"), 1U);
}

TEST_P(Update, PowerCutsLoseNeitherTheDeviceNorAReading) {
  if (GetParam() == "qemu-armhf") GTEST_SKIP() << "arm64 tests the same boot loader";
  const char* chosen = std::getenv("DUNLIN_SEED");
  const std::uint64_t seed = chosen == nullptr ? 20261225 : std::strtoull(chosen, nullptr, 10);
  std::printf("DUNLIN_SEED=%llu\n", (unsigned long long)seed);
  Random random(seed + static_cast<std::uint8_t>(GetParam().back()));
  // A file of noise makes the download and the writing of the slot take a while.
  add_version(2, "head -c 200000 /dev/urandom >root/etc/noise");
  std::string rollout;
  // Each cut comes a random time after a text on the console that begins a phase. The time of a
  // boot is the measure, because phases take longer on a busy machine.
  struct Phase {
    std::string text;
    double boots;
  };
  const Phase set{"kind=settings", 0.03}, plan{"step=plan", 0.4}, write{"step=install", 1},
      reboot{"asks for a reboot", 1}, keep{"the new version is healthy", 0.1};
  std::size_t boot_began = 0;
  int cut = 0;
  for (const Phase& phase : {set, plan, set, write, plan, set, write, reboot, set, plan, write, set,
                             plan, set, write, keep, set}) {
    if (rollout.empty() || has_ended(rollout)) {
      const char* const latest = "SELECT version + 0 = 2 FROM stream_probe ORDER BY time DESC";
      rollout = roll_out(gateway_->sql_integer(latest) == 1 ? 1 : 2);
    }
    const std::size_t from = phase.text == set.text ? machine_->console().size() : boot_began;
    if (phase.text == set.text) {
      ASSERT_TRUE(dunlin({"setting", "set", "device",
                          "input.host.interval=" + std::to_string(cut + 2) + "s", "--data-dir",
                          gateway_->data_dir()}));
    }
    ASSERT_TRUE(in_time([&] {
      return machine_->console().find(phase.text, from) != std::string::npos || has_ended(rollout);
    })) << explain();
    // Do not wait for a condition, because the power should fail at a random moment.
    std::this_thread::sleep_for(boot_ * phase.boots * static_cast<double>(random.below(100)) / 100);
    machine_->cut_power();
    std::printf("cut %d after %s; %s\n", ++cut, phase.text.c_str(), report(rollout).c_str());
    std::fflush(stdout);
    // The gateway acknowledges only readings that it has, and they must be on the device's disk.
    const std::int64_t acknowledged = readings();
    EXPECT_GE(machine_->readings_on_disk(folder_).value(), acknowledged) << "cut " << cut;
    boot_began = machine_->console().size();
    ASSERT_TRUE(boots(0)) << "cut " << cut;
  }
  ASSERT_TRUE(in_time([&] { return has_ended(rollout); })) << explain();
  ASSERT_TRUE(ends(roll_out(2), "kept"));
  ASSERT_TRUE(samples(2));
  EXPECT_EQ(gateway_->dunlin({"setting", "diff"}).code, 0)
      << gateway_->dunlin({"setting", "diff"}).text;
  EXPECT_EQ(epochs(), 1);
}

INSTANTIATE_TEST_SUITE_P(Profiles, Update,
                         ::testing::Values("qemu-arm64", "qemu-armhf", "x86_64-pc"),
                         [](const auto& each) {
                           return each.param.substr(each.param.find_last_of('-') + 1);
                         });

}  // namespace
}  // namespace dunlin::test
