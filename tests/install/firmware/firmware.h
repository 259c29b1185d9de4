#pragma once

#include <gtest/gtest.h>

#include "tests/install/firmware/machine.h"

namespace dunlin::test {

// A fixture that runs a broker and a gateway on the host for emulated devices.
class Firmware : public ::testing::Test {
 protected:
  void begin(const std::string& profile);
  // Sets up a test without a broker or gateway. Fails if the programs are not built.
  void begin_alone(const std::string& profile);
  void TearDown() override { stop_server(); }
  // Starts `dunlin server` for a new fleet, in place of the former one. Devices join it by token.
  void start_server(const std::string& name);
  void stop_server();
  // Runs `dunlin` on that server's authority, and returns its output.
  std::string at_authority(std::vector<std::string> words) const;
  // Runs `dunlin`. Returns whether it succeeded.
  bool dunlin(std::vector<std::string> args);
  bool fleet(std::vector<std::string> args);
  std::string bundle(const std::string& name) const { return folder_.file(name + ".bundle"); }
  // Builds an image with the inputs in `settings_`. `options` are more arguments of `image build`.
  bool build_image(const std::vector<std::string>& options);
  std::string image() const { return folder_.file("device.img"); }
  Result<void> start_broker();

  // Returns the device's record from the gateway's /v1/nodes, or null if it is not listed yet.
  nlohmann::json device() const;
  std::int64_t readings() const { return gateway_->readings(device().value("node", "none")); }
  bool has_readings(std::int64_t count) const { return !device().is_null() && readings() >= count; }
  // The device's logs of readings and of reports, as /v1/nodes lists them.
  std::vector<nlohmann::json> logs() const;
  // Waits until the gateway has all entries of the device, and returns the number of its epochs
  // (generations of logs). Fails the test if entries are missing or lost, or if a log has forked.
  std::int64_t epochs() const;
  std::string explain() const;

  TempDir folder_;
  std::string profile_, tree_, server_dir_;
  std::string profiles_ = std::string(DUNLIN_SOURCE_DIR) + "/firmware-profiles";
  std::string settings_ = "[[input]]\ntype = \"model\"\nseed = 1\nperiod = \"100ms\"\n";
  std::uint16_t port_ = free_port();
  ChildProcess broker_, server_;
  std::unique_ptr<Member> gateway_;
  std::unique_ptr<Machine> machine_;
};

}  // namespace dunlin::test
