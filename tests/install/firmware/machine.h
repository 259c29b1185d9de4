#pragma once

#include <chrono>
#include <filesystem>
#include <string>
#include <vector>

#include "cli/image/disk.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin::test {

// Time limit for a boot. It takes seconds, and longer on a busy machine.
inline constexpr std::chrono::minutes kBoot{3};

// Returns the content of a file, or "" if it does not exist.
std::string text_of(const std::string& path);

// A device in QEMU whose disk persists across boots.
class Machine {
 public:
  Machine(const TempDir& folder, std::string image)
      : image_(std::move(image)),
        log_(folder.file("console.log")),
        disk_(folder.file("device.disk")) {}

  Result<void> start(std::vector<std::string> options = {});
  void cut_power();  // kills QEMU
  bool running() { return process_.running(); }
  std::string console() const;  // output of all boots so far
  // Runs a query that yields one integer on the agent's database as it is on the disk now. The
  // query sees the data that would survive a power failure.
  Result<std::int64_t> on_disk(const TempDir& folder, const std::string& query) const;
  // Counts the readings of the inputs, without the reports of the agent.
  Result<std::int64_t> readings_on_disk(const TempDir& folder) const;
  // Returns the bytes of the data partition that programs may still use. The machine must be off.
  Result<std::uint64_t> free_data() const;
  // Fills the data partition with a file until only `left` bytes are free. Replaces the file of an
  // earlier call. The machine must be off.
  Result<void> leave_free(const TempDir& folder, std::uint64_t left);
  // Overwrite the data partition: only its superblock (the first 4 KiB), or all of it.
  Result<void> spoil_superblock();
  Result<void> spoil_data();
  const std::string& disk() const { return disk_; }
  // Returns the boot partition's path in mtools syntax. The machine must be off.
  std::string boot_slot() const;
  // The next start makes a new disk from the image.
  void new_disk() { std::filesystem::remove(disk_); }

 private:
  Result<host::Extent> data_partition() const;
  // Repairs the data partition's file system and returns its path in the notation of e2fsprogs.
  Result<std::string> data_file_system() const;
  Result<void> overwrite_data(std::uint64_t size);

  std::string image_, log_, disk_;
  ChildProcess process_;
};

}  // namespace dunlin::test
