#pragma once

#include <sys/types.h>

#include <cstdint>
#include <fstream>
#include <string>

namespace dunlin::test {

// Returns the bytes of a line of /proc/PID/status, such as "RssAnon", or 0 without that line.
inline std::uint64_t memory_of(pid_t pid, const std::string& name) {
  std::ifstream file("/proc/" + std::to_string(pid) + "/status");
  for (std::string word; file >> word;) {
    std::uint64_t kilobytes = 0;
    if (word == name + ":" && file >> kilobytes) return kilobytes * 1024;
  }
  return 0;
}

// Estimates the highest anonymous memory so far. The kernel records only the peak of all pages.
inline std::uint64_t peak_anonymous_of(pid_t pid) {
  const std::uint64_t files = memory_of(pid, "RssFile");
  return memory_of(pid, "VmHWM") - files;
}

}  // namespace dunlin::test
