#include "common/storage/set_aside.h"

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "common/base/wall_clock.h"

namespace dunlin::storage {

namespace {

// Returns the current UTC time in the form "20261122T093000Z".
std::string utc_stamp() {
  std::string text = utc_text(utc_now());
  text.erase(text.find('.'), 4);
  std::erase_if(text, [](char c) { return c == '-' || c == ':'; });
  return text;
}

}  // namespace

Result<std::string> set_aside(const std::string& path) {
  const std::string stem = path + ".damaged-" + utc_stamp();
  std::string target = stem;
  for (int n = 2; std::filesystem::exists(target); ++n) target = stem + "-" + std::to_string(n);
  for (const char* suffix : {"-wal", "-shm", ""}) {
    const std::string from = path + suffix;
    if (::rename(from.c_str(), (target + suffix).c_str()) != 0 && errno != ENOENT) {
      return {Errc::io, "cannot set aside " + from + ": " + std::strerror(errno)};
    }
  }
  return target;
}

}  // namespace dunlin::storage
