#include "common/storage/repair/set_aside.h"

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <mutex>
#include <set>

#include "common/base/time/wall_clock.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

namespace {

// Returns the current UTC time in the form "20261122T093000Z".
std::string utc_stamp() {
  std::string text = utc_text(utc_now());
  text.erase(text.find('.'), 4);
  std::erase_if(text, [](char c) { return c == '-' || c == ':'; });
  return text;
}

// Deletes the damaged copies of a database, except the oldest.
void delete_later_copies(const std::filesystem::path& path) {
  const std::string prefix = path.filename().string() + ".damaged-";
  std::set<std::string> copies;
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(path.parent_path(), ignored)) {
    if (entry.path().filename().string().starts_with(prefix)) copies.insert(entry.path());
  }
  for (const std::string& copy : copies) {
    const std::string& first = *copies.begin();
    if (copy != first && copy != first + "-wal" && copy != first + "-shm")
      std::filesystem::remove(copy, ignored);
  }
}

}  // namespace

Result<std::string> set_aside(const std::string& path, Keep keep) {
  if (keep == Keep::first_and_last) delete_later_copies(path);
  const std::string stem = path + ".damaged-" + utc_stamp();
  std::string target = stem;
  for (int n = 2; std::filesystem::exists(target); ++n) target = stem + "-" + std::to_string(n);
  const std::lock_guard lock(file_names_mutex());
  for (const char* suffix : {"-wal", "-shm", ""}) {
    const std::string from = path + suffix;
    if (::rename(from.c_str(), (target + suffix).c_str()) != 0 && errno != ENOENT) {
      return {Errc::io, "cannot set aside " + from + ": " + std::strerror(errno)};
    }
  }
  return target;
}

}  // namespace dunlin::storage
