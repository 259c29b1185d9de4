#pragma once

#include <algorithm>
#include <chrono>
#include <thread>

namespace dunlin::test {

// Calls `predicate` until it returns true or `deadline` has passed; returns its last result. Only a
// failing test waits for the whole deadline, so choose a generous one.
template <typename Predicate>
bool eventually(Predicate predicate,
                std::chrono::milliseconds deadline = std::chrono::seconds(60)) {
  using std::chrono::milliseconds;
  const auto begin = std::chrono::steady_clock::now();
  while (!predicate()) {
    const auto waited = std::chrono::ceil<milliseconds>(std::chrono::steady_clock::now() - begin);
    if (waited >= deadline) return false;
    // Back off, or the polling takes the processor from the programs under test.
    std::this_thread::sleep_for(std::clamp(waited / 4, milliseconds(5), milliseconds(100)));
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
