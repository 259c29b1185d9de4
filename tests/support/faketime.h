#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace dunlin::test {

// Returns the path of libfaketime for LD_PRELOAD; "" if it is not installed. Do not use the program
// faketime: it fails if a killed process with the same id has left its semaphore behind.
inline std::string faketime_library() {
  for (const auto& folder : std::filesystem::directory_iterator("/usr/lib")) {
    const std::filesystem::path library = folder.path() / "faketime/libfaketimeMT.so.1";
    if (std::error_code unreadable; std::filesystem::exists(library, unreadable)) return library;
  }
  return "";
}

// Returns the environment of a process on a device without a clock battery. Fakes only the time of
// day.
inline std::vector<std::string> clock_of_1970(const std::string& library) {
  return {"LD_PRELOAD=" + library, "TZ=UTC", "FAKETIME=@1970-01-02 00:00:00",
          "FAKETIME_DONT_FAKE_MONOTONIC=1"};
}

}  // namespace dunlin::test
