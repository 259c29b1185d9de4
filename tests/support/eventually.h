#pragma once

#include <chrono>
#include <thread>

namespace dunlin::test {

// Calls `predicate` until it returns true or `deadline` has passed; returns its last result. Only a
// failing test waits for the whole deadline, so choose a generous one.
template <typename Predicate>
bool eventually(Predicate predicate,
                std::chrono::milliseconds deadline = std::chrono::seconds(20)) {
  const auto end = std::chrono::steady_clock::now() + deadline;
  while (!predicate()) {
    if (std::chrono::steady_clock::now() >= end) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return true;
}

// Waits for a change of the tables. A change that was sent while its receiver was connecting comes
// only after the next Digest or Follow, which may take 45 s.
template <typename Condition>
bool after_replication(Condition condition) {
  return eventually(condition, std::chrono::seconds(100));
}

}  // namespace dunlin::test
