#pragma once

#include <gtest/gtest.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

namespace dunlin::test {

// A file system of a few megabytes in memory.
class SmallDisk {
 public:
  SmallDisk(const std::string& path, std::size_t bytes) : path_(path) {
    std::filesystem::create_directories(path);
    if (::mount("dunlin-test", path.c_str(), "tmpfs", 0,
                ("size=" + std::to_string(bytes)).c_str()) != 0) {
      refused = std::strerror(errno);
    }
  }
  ~SmallDisk() {
    if (refused.empty()) ::umount2(path_.c_str(), MNT_DETACH);
  }
  SmallDisk(const SmallDisk&) = delete;
  SmallDisk& operator=(const SmallDisk&) = delete;

  // Fills the file system with a file of zeros.
  void fill() const {
    std::ofstream file(path_ + "/ballast", std::ios::binary);
    const std::string zeros(4096, '\0');
    while (file.write(zeros.data(), static_cast<std::streamsize>(zeros.size())).flush()) {
    }
  }
  // Leaves this many bytes free.
  void fill_up_to(std::uintmax_t left) const {
    std::ofstream file(path_ + "/ballast", std::ios::binary);
    const std::string zeros(4096, '\0');
    while (std::filesystem::space(path_).available > left + zeros.size())
      file.write(zeros.data(), static_cast<std::streamsize>(zeros.size())).flush();
  }
  void empty() const { std::filesystem::remove(path_ + "/ballast"); }

  std::string refused;

 private:
  std::string path_;
};

}  // namespace dunlin::test

#define DUNLIN_SMALL_DISK(disk, path, bytes)                                \
  const ::dunlin::test::SmallDisk disk(path, bytes);                        \
  if (!disk.refused.empty() && !(std::getenv("CI") && ::geteuid() == 0)) {  \
    GTEST_SKIP() << "no file system can be mounted here: " << disk.refused; \
  }                                                                         \
  ASSERT_EQ(disk.refused, "")
