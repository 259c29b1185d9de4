#pragma once

#include <map>
#include <mutex>
#include <string>

#include "common/base/time.h"

namespace dunlin::api {

// Remembers who has sent the latest DELETE requests, because a deleted row has no `requested_by`.
// The HTTP API fills it if a feature keeps one in the context. Thread-safe.
class Deletions {
 public:
  void note(const std::string& path, const std::string& user, UtcMicros time) {
    const std::lock_guard lock(mutex_);
    if (requests_.size() >= kRequestsMax) requests_.clear();
    requests_[path] = {user, time};
  }

  // Returns who asked to delete `path` in the seconds before `time`, or "".
  std::string user_of(const std::string& path, UtcMicros time) {
    const std::lock_guard lock(mutex_);
    const auto found = requests_.find(path);
    if (found == requests_.end()) return "";
    const auto& [user, asked] = found->second;
    return asked <= time && time - asked < kWindow.count() ? user : "";
  }

 private:
  static constexpr std::size_t kRequestsMax = 1000;
  static constexpr Duration kWindow = std::chrono::seconds(10);

  std::mutex mutex_;
  std::map<std::string, std::pair<std::string, UtcMicros>> requests_;
};

}  // namespace dunlin::api
