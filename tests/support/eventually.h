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

// Like eventually(), with time for a table change to replicate. A node that misses a change while
// connecting gets it only at the next periodic log comparison, which may take 45 s.
template <typename Condition>
bool after_replication(Condition condition) {
  return eventually(condition, std::chrono::seconds(100));
}

}  // namespace dunlin::test
