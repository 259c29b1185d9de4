#pragma once

#include <sys/stat.h>

#include <map>
#include <memory>
#include <mutex>
#include <string>

namespace dunlin::series {

// Returns the one T that all present users of a file share. Keep the file open while you hold it.
// Thread-safe.
template <typename T>
std::shared_ptr<T> shared_for_file(const std::string& path) {
  static std::mutex mutex;
  static std::map<std::pair<dev_t, ino_t>, std::weak_ptr<T>> all;
  auto fresh = std::make_shared<T>();
  struct stat file{};
  if (::stat(path.c_str(), &file) != 0) return fresh;
  const std::lock_guard lock(mutex);
  std::erase_if(all, [](const auto& each) { return each.second.expired(); });
  auto known = all.try_emplace({file.st_dev, file.st_ino}, fresh).first->second.lock();
  return known != nullptr ? known : fresh;
}

}  // namespace dunlin::series
