#pragma once

#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

// Creates a virtual machine's disk from an image unless the disk exists. Never leaves a partial
// disk. Returns true when an existing disk is older than the image and therefore may differ.
Result<bool> provide_disk(const std::string& image, const std::string& disk);

struct RunOptions {
  std::string disk;               // the virtual machine's disk file
  std::string profiles;           // the folder of all profiles
  bool clock = true;              // whether the VM has a real-time clock; else it starts in 1970
  std::vector<std::string> qemu;  // extra options for QEMU
};

// Replaces this process by QEMU with the machine of the disk's profile. Its console uses our
// standard input and output, and it reaches the host as 10.0.2.2. Returns only on an error;
// `unsupported` when QEMU has no such machine.
Error become_machine(const RunOptions& options);

}  // namespace dunlin::image
