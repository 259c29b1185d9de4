#pragma once

#include <algorithm>
#include <cstdint>
#include <mutex>

#include "common/node/transport/mqtt/tcp_sockets.h"

namespace dunlin {

// Counts the bytes of one TCP connection after the other, as an operator bills them. Thread-safe.
class LinkMeter {
 public:
  // Adds an estimate for bytes that no watched socket counts.
  void add(std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    earlier_ += bytes;
  }

  // Counts all bytes of `socket`, which must stay open until release().
  void watch(int socket) {
    const std::lock_guard lock(mutex_);
    socket_ = socket;
  }

  // Ends the count of the watched socket, and allows for the packets that will still close it.
  void release() {
    const std::lock_guard lock(mutex_);
    const std::optional<TcpState> state = sample();
    earlier_ += current_ + (state && !state->ended ? kClosingBytes : 0);
    current_ = 0;
    socket_ = -1;
  }

  // Returns the count, which never decreases.
  std::uint64_t total() {
    const std::lock_guard lock(mutex_);
    sample();
    return earlier_ + current_;
  }

 private:
  static constexpr std::uint64_t kClosingBytes = 200;

  // The kernel clears its counters when a connect is given up, so keep the maximum.
  std::optional<TcpState> sample() {
    const std::optional<TcpState> state = socket_ < 0 ? std::nullopt : tcp_state(socket_);
    if (state) current_ = std::max(current_, state->link_bytes);
    return state;
  }

  std::mutex mutex_;
  int socket_ = -1;
  std::uint64_t earlier_ = 0, current_ = 0;
};

}  // namespace dunlin
