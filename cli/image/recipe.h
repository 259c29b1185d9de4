#pragma once

#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::image {

// The boot loader or firmware that starts an image's kernel.
enum class Boot { u_boot, uefi, raspberrypi };
std::string to_string(Boot boot);

// Lists what goes into the disk images of one device profile. Combines the shared base/image.toml
// with the profile's own image.toml. Paths refer to files inside the listed Debian packages.
struct Recipe {
  std::string kernel;  // the package that contains the kernel
  Boot boot = Boot::u_boot;
  bool mbr = false;                     // use an MBR, for boot ROMs that cannot read GPT
  std::vector<std::string> components;  // components of Debian's archive, such as "main"
  std::vector<std::string> packages;
  std::vector<std::string> programs;  // programs to install, along with their libraries
  std::vector<std::string> files;  // files and folders to copy; the last component may contain `*`
  std::vector<std::string> applets;        // busybox commands to install
  std::vector<std::string> early_modules;  // kernel modules needed to find the disk
  std::vector<std::string> modules;        // kernel modules that load if their hardware is present
  std::vector<std::string> arguments;      // the kernel's command line
  // The settings below apply only when the image runs in QEMU.
  std::string firmware;                // path of the firmware file on the host
  std::vector<std::string> variables;  // NAME=value; replaces U-Boot's default environment
};

// Loads a recipe. Returns `config` with each error as `file:line: [section] key: problem`.
Result<Recipe> load_recipe(const std::string& profiles, const std::string& name);

}  // namespace dunlin::image
