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
  bool mbr = false;                     // for boot ROMs that cannot read GPT
  std::vector<std::string> components;  // of Debian's archive
  std::vector<std::string> packages;
  std::vector<std::string> programs;       // their libraries are added automatically
  std::vector<std::string> files;          // files and folders; the last name may contain `*`
  std::vector<std::string> applets;        // of busybox
  std::vector<std::string> early_modules;  // kernel modules needed to find the disk
  std::vector<std::string> modules;        // kernel modules, loaded for present hardware
  std::vector<std::string> arguments;      // of the kernel
  // The settings below apply only when the image runs in QEMU.
  std::string firmware;                // a file on the host
  std::vector<std::string> variables;  // NAME=value, replaces its U-Boot's defaults
};

// Loads a recipe. Returns `config` with each mistake as `file:line: [section] key: problem`.
Result<Recipe> load_recipe(const std::string& profiles, const std::string& name);

}  // namespace dunlin::image
