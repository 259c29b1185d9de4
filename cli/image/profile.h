#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

// A class of devices, read from profile.toml in its folder: the hardware, and the limits of the
// agent. Sizes are in bytes.
struct Profile {
  std::string name;  // name of the profile's folder, such as "qemu-arm64"
  std::string description;
  std::string architecture;  // Debian's name of the architecture: "amd64", "arm64" or "armhf"
  std::uint64_t ram = 0;
  std::uint64_t flash = 0;
  // The maximum number of bytes to write a day without wearing out the flash.
  std::uint64_t wear_per_day = 0;
  std::string console;               // the kernel's console device: "ttyAMA0"
  std::vector<std::string> sensors;  // the types of [[input]] that suit this hardware

  struct Partitions {
    std::uint64_t boot = 0;
    std::uint64_t root = 0;  // size of each of the two root partitions
    std::uint64_t data = 0;  // minimum size of the data partition
  } partitions;

  struct Limits {
    std::uint64_t max_bytes = 0;
    std::uint64_t min_free_bytes = 0;
    std::chrono::microseconds flush_interval{};
  } agent;

  // Present if QEMU can emulate the machine.
  struct Qemu {
    std::string machine;
    std::string cpu;
  };
  std::optional<Qemu> qemu;
};

// Returns the names of all profiles: the subfolders with a profile.toml, in name order.
std::vector<std::string> profile_names(const std::string& profiles);

// Loads a profile. Returns `not_found` with the names of existing profiles, or `config` with every
// error as `file:line: [section] key: what`. Errors are unknown, missing and invalid values,
// and contradictions: partitions that exceed the flash, a log that exceeds the data partition, a
// flush interval that wears out the flash.
Result<Profile> load_profile(const std::string& profiles, const std::string& name);

// Lists what goes into the disk images of one device profile. Combines the shared base/image.toml
// with the profile's own image.toml. Paths refer to files inside the listed Debian packages.
struct Recipe {
  std::string kernel;                   // the package that contains the kernel
  std::string boot;                     // what starts the kernel: "u-boot", "uefi" or "raspberrypi"
  std::vector<std::string> components;  // components of Debian's archive, such as "main"
  std::vector<std::string> packages;
  std::vector<std::string> programs;  // programs to install, along with their libraries
  std::vector<std::string> files;  // files and folders to copy; the last component may contain `*`
  std::vector<std::string> applets;        // busybox commands to install
  std::vector<std::string> early_modules;  // kernel modules needed to find the disk
  std::vector<std::string> modules;        // kernel modules that load if their hardware is present
  std::vector<std::string> arguments;      // the kernel's command line
  std::vector<std::string> device_trees;   // of a Raspberry Pi: how their file names begin
  // The settings below apply only when the image runs in QEMU.
  std::string firmware;                // path of the firmware file on the host
  std::vector<std::string> variables;  // NAME=value; replaces U-Boot's default environment
};

// Loads a recipe. Returns `config` with each error as `file:line: [section] key: problem`.
Result<Recipe> load_recipe(const std::string& profiles, const std::string& name);

}  // namespace dunlin::image
