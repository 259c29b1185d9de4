#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "cli/image/build.h"
#include "dunlin/result.h"
#include "tests/install/firmware/machine.h"

namespace dunlin::bench {

// The resources that the agent in an image has used so far. Sizes are in bytes.
struct Usage {
  double uptime = 0;  // the device's uptime, in seconds
  double pid = 0;
  double resident = 0;
  double private_clean = 0, private_dirty = 0;
  // The private, unmodified memory of each mapped file that has at least 100 KiB of it.
  std::map<std::string, double> clean_of;
  double cpu = 0;      // seconds of CPU time
  double wakeups = 0;  // voluntary context switches of all threads
  double written = 0;  // bytes that the whole device has written to its disk
};
// Parses the usage reports that tests/bench/image/measure prints on the device's console. Skips
// incomplete reports.
std::vector<Usage> read_usages(const std::string& console);

// A device in QEMU that boots a firmware image instrumented for benchmarking.
class Device {
 public:
  struct Options {
    std::string profile;
    std::string bundle;
    std::string flush_interval = {};  // overrides the profile's flush interval
    std::string settings = {};        // appended to the agent's configuration
    bool inputs = true;               // keep the inputs of the image
    // Reports the agent's usage after `warm_up`, and again after another `window`.
    std::chrono::seconds warm_up{0}, window{0};
    // If set, the device runs no agent. It only obtains an IP address and sends one byte to this
    // host port, as a baseline for boot time.
    std::uint16_t bare_port = 0;
  };
  static Result<std::unique_ptr<Device>> make(const Options& options);

  // Builds the stock firmware image of a device class into the file `out`.
  static Result<image::BuiltImage> image_of(const std::string& profile, const std::string& out);

  // Returns the directory of the binaries built for a device class.
  static std::string programs_of(const std::string& profile);

  // Fills the data partition with the files of a folder. Call this before the first start.
  Result<void> put_data(const std::string& folder);
  test::Machine& machine() { return machine_; }

 private:
  Device() = default;
  Result<void> change_profiles(const Options& options);

  test::TempDir folder_;
  test::Machine machine_{folder_, folder_.file("device.img")};
};

}  // namespace dunlin::bench
