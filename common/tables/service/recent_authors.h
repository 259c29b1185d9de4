#pragma once

#include <algorithm>
#include <deque>
#include <mutex>
#include <string>

#include "common/base/time/time.h"

namespace dunlin::tables {

// Remembers who has made the latest writes to the tables fleet_*, because a deleted row has no
// `requested_by`. Thread-safe.
class RecentAuthors {
 public:
  struct Write {
    UtcMicros time = 0;  // Change::time
    std::string user;
    std::string replaced = {};  // the changed keys of fleet_replacements
  };

  // This object outlasts a reload.
  static RecentAuthors& of_process() {
    static RecentAuthors authors;
    return authors;
  }

  void note(Write write) {
    const std::lock_guard lock(mutex_);
    if (writes_.size() == kWritesMax) writes_.pop_back();
    writes_.push_front(std::move(write));
  }

  // Returns the user of the newest write that matches, or "".
  std::string user_of(const auto& matches) {
    const std::lock_guard lock(mutex_);
    const auto found = std::find_if(writes_.begin(), writes_.end(), matches);
    return found == writes_.end() ? "" : found->user;
  }

 private:
  static constexpr std::size_t kWritesMax = 10'000;

  std::mutex mutex_;
  std::deque<Write> writes_;
};

}  // namespace dunlin::tables
