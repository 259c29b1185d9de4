#include "cli/image/write.h"

#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>
#include <vector>

#include "cli/image/command.h"
#include "cli/image/disk.h"
#include "common/base/file_descriptor.h"
#include "common/base/files.h"

namespace dunlin::image {

namespace {

namespace fs = std::filesystem;

constexpr std::uint64_t kSysfsSector = 512;  // unit of sizes in sysfs, for every disk

// Returns the first line without surrounding spaces; "" if there is none.
std::string line_of(const fs::path& path) {
  std::ifstream file(path);
  std::string line;
  std::getline(file, line);
  const std::size_t first = line.find_first_not_of(' ');
  if (first == std::string::npos) return "";
  return line.substr(first, line.find_last_not_of(' ') - first + 1);
}

std::string text_of(DeviceNumber number) {
  return std::to_string(number.major) + ":" + std::to_string(number.minor);
}

// The disk and its partitions: device number -> name.
using Names = std::map<std::string, std::string>;
Names names_of(const fs::path& disk) {
  Names names{{line_of(disk / "dev"), disk.filename().string()}};
  std::error_code none;
  for (fs::directory_iterator entry(disk, none), end; entry != end; entry.increment(none)) {
    if (fs::exists(entry->path() / "partition", none))
      names[line_of(entry->path() / "dev")] = entry->path().filename().string();
  }
  return names;
}

// Returns the device number of a block device such as /dev/sda1, or "". For file systems that span
// several devices, the number in mountinfo is not that of a device.
std::string number_behind(const std::string& path) {
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0 || !S_ISBLK(status.st_mode)) return "";
  return text_of({major(status.st_rdev), minor(status.st_rdev)});
}

// Appends the disk's mount points to `uses`. Lines of proc_pid_mountinfo(5) are: ID, parent,
// major:minor, root, mount point, options, optional fields, "-", type, source, options.
void add_mounts(const std::string& proc, const Names& names, std::vector<std::string>& uses) {
  std::ifstream mounts(proc + "/self/mountinfo");
  for (std::string line; std::getline(mounts, line);) {
    std::istringstream fields(line);
    std::string id, parent, number, root, point, each, type, source;
    fields >> id >> parent >> number >> root >> point;
    while (fields >> each && each != "-") continue;
    fields >> type >> source;
    auto name = names.find(number);
    if (name == names.end()) name = names.find(number_behind(source));
    if (name != names.end()) uses.push_back(name->second + " is mounted on " + point);
  }
}

void add_swaps(const std::string& proc, const Names& names, std::vector<std::string>& uses) {
  std::ifstream swaps(proc + "/swaps");
  std::string line;
  std::getline(swaps, line);  // skip the header
  while (std::getline(swaps, line)) {
    const auto name = names.find(number_behind(line.substr(0, line.find_first_of(" \t"))));
    if (name != names.end()) uses.push_back(name->second + " is swap space");
  }
}

// Records whether RAID, encryption or logical volumes use the disk.
void add_holders(const fs::path& disk, const Names& names, std::vector<std::string>& uses) {
  for (const auto& [number, name] : names) {
    const fs::path of = name == disk.filename() ? disk : disk / name;
    std::error_code none;
    for (fs::directory_iterator entry(of / "holders", none), end; entry != end;
         entry.increment(none)) {
      uses.push_back(name + " is a part of " + entry->path().filename().string());
    }
  }
}

std::string model_of(const fs::path& disk) {
  // PCI devices give a numeric vendor id here.
  const std::string vendor = line_of(disk / "device/vendor");
  const std::string model = line_of(disk / "device/model");
  // Memory cards have a name instead of a model.
  if (model.empty()) return line_of(disk / "device/name");
  return vendor.empty() || vendor.starts_with("0x") ? model : vendor + " " + model;
}

constexpr std::uint64_t kChunk = 4 << 20;
// Flush after this many bytes, so that the progress bar shows data on the disk, not in the cache.
constexpr std::uint64_t kSyncEvery = 32 << 20;

}  // namespace

Result<BlockDevice> inspect_device(DeviceNumber number, const std::string& sys,
                                   const std::string& proc) {
  std::error_code failed;
  const fs::path disk = fs::canonical(sys + "/dev/block/" + text_of(number), failed);
  if (failed) return {Errc::not_found, "no block device " + text_of(number)};
  BlockDevice device;
  device.path = "/dev/" + disk.filename().string();
  if (fs::exists(disk / "partition"))
    return {Errc::invalid_argument, device.path + " is a partition of the disk /dev/" +
                                        disk.parent_path().filename().string()};
  device.size = std::strtoull(line_of(disk / "size").c_str(), nullptr, 10) * kSysfsSector;
  device.model = model_of(disk);
  device.read_only = line_of(disk / "ro") == "1";
  const Names names = names_of(disk);
  add_mounts(proc, names, device.uses);
  add_swaps(proc, names, device.uses);
  add_holders(disk, names, device.uses);
  return device;
}

Result<BlockDevice> inspect_device(const std::string& path) {
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0)
    return {Errc::not_found, path + ": " + std::strerror(errno)};
  if (!S_ISBLK(status.st_mode)) return {Errc::invalid_argument, path + " is not a disk"};
  return inspect_device({major(status.st_rdev), minor(status.st_rdev)}, "/sys", "/proc");
}

Result<Writing> Writing::prepare(const std::string& image, const std::string& path) {
  DUNLIN_ASSIGN(BlockDevice device, inspect_device(path));
  if (!device.uses.empty())
    return {Errc::invalid_argument, device.path + " is in use: " + device.uses.front()};
  if (device.read_only) return {Errc::invalid_argument, device.path + " is read-only"};
  DUNLIN_ASSIGN(WorkFolder work, WorkFolder::make());
  const std::string disk = work.file("disk");
  DUNLIN_TRY(decompress(image, disk));
  DUNLIN_TRY(read_layout(disk));
  DUNLIN_ASSIGN(const std::uint64_t size, size_of(disk));
  if (size > device.size)
    return {Errc::too_large, image + " needs " + std::to_string(size) + " bytes, " + device.path +
                                 " has " + std::to_string(device.size)};
  return Writing(std::move(device), std::move(work), size);
}

Result<void> Writing::write(const Progress& progress) const {
  const std::string& path = device_.path;
  const auto failure = [&] { return Error{Errc::io, path + ": " + last_os_error()}; };
  const auto chunk_at = [&](std::uint64_t at) {
    return read_file(disk(), {at, std::min(kChunk, size_ - at)});
  };
  // With O_EXCL, opening a disk fails if it is in use. While the disk is open, nobody can mount it.
  const FileDescriptor device(::open(path.c_str(), O_RDWR | O_EXCL | O_CLOEXEC));
  const int fd = device.get();
  if (fd < 0)
    return errno == EBUSY ? Error{Errc::invalid_argument, path + " is in use"} : failure();
  for (std::uint64_t done = 0; done < size_;) {
    DUNLIN_ASSIGN(const std::string chunk, chunk_at(done));
    const ssize_t put = ::write(fd, chunk.data(), chunk.size());
    if (put <= 0) return failure();
    done += static_cast<std::uint64_t>(put);
    if ((done % kSyncEvery == 0 || done == size_) && ::fsync(fd) != 0) return failure();
    progress("writing", done);
  }
  // Drop the kernel's cache, so that the bytes come from the disk.
  if (::ioctl(fd, BLKFLSBUF, 0) != 0 || ::lseek(fd, 0, SEEK_SET) != 0) return failure();
  for (std::uint64_t done = 0; done < size_;) {
    DUNLIN_ASSIGN(const std::string chunk, chunk_at(done));
    std::string found(chunk.size(), '\0');
    const ssize_t got = ::read(fd, found.data(), found.size());
    if (got < 0) return failure();
    if (got == 0) return {Errc::truncated, path + " ends early"};
    found.resize(static_cast<std::size_t>(got));
    const auto differs = std::ranges::mismatch(found, chunk).in1;
    done += static_cast<std::uint64_t>(differs - found.begin());
    if (differs != found.end())
      return {Errc::corrupt,
              "byte " + std::to_string(done) + " of " + path + " differs from the image"};
    progress("verifying", done);
  }
  return {};
}

Result<void> Writing::expand() const {
  // Only GPT has a backup table, which must move to the end of the disk.
  DUNLIN_ASSIGN(const std::string table, run({{"sfdisk", "--dump", device_.path}}));
  if (table.find("label: gpt") != std::string::npos)
    DUNLIN_TRY(run({{"sfdisk", "--quiet", "--relocate", "gpt-bak-std", device_.path}}));
  const std::string last = std::to_string(Layout::kCount);
  DUNLIN_TRY(run({.argv = {"sfdisk", "--quiet", "-N", last, device_.path}, .stdin_text = ", +\n"}));
  return {};
}

}  // namespace dunlin::image
