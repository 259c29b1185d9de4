#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::bench {

struct FirmwareOptions {
  std::string profile;  // a device class that QEMU can emulate
  std::vector<std::string> parts{"sizes", "boot", "live", "writes"};
  int boots = 3;                   // boots to measure for each kind of image
  std::chrono::seconds live{120};  // real time in which CPU time and wake-ups are counted
  // How long to count disk writes, on the emulated device's accelerated clock.
  std::chrono::seconds window{3600};
  std::uint64_t readings = 100'000;  // readings in the log while memory is measured
};

// Measures the images of a device class in QEMU, with a broker and a gateway on this machine.
// Prints each figure at once:
//
//   - sizes of the image and its parts
//   - time from power-on to the first reading at the gateway, and for comparison the time until a
//     minimal system sends a byte
//   - memory, wake-ups and CPU time
//   - bytes written to the disk at several flush intervals
//
// Run `./package image CLASS` first.
Result<void> run_firmware(const FirmwareOptions& options);

}  // namespace dunlin::bench
