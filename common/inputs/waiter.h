#pragma once

#include <chrono>
#include <stop_token>

#include "common/base/net/host_port.h"
#include "common/base/os/stop_event.h"
#include "dunlin/result.h"

namespace dunlin::inputs {

// Lets a driver wait for a device until a deadline. A stop request ends each wait. For one thread.
class Waiter {
 public:
  using Deadline = std::chrono::steady_clock::time_point;

  explicit Waiter(const std::stop_token& stop) : stop_(stop), event_(stop) {}

  bool stopped() const { return stop_.stop_requested(); }

  // Returns whether `fd` has one of the `events` of poll(2), or an error. After the deadline it
  // still looks once, so a loop must check the deadline itself.
  bool ready(int fd, short events, Deadline deadline) const;

  // Returns a non-blocking TCP connection, without any proxy. `server` must have a port. Only the
  // look-up of its name ignores the deadline. Errors: `not_connected`, without the server's name.
  Result<FileDescriptor> connect(const HostPort& server, Deadline deadline) const;

 private:
  const std::stop_token stop_;
  const StopEvent event_;
};

}  // namespace dunlin::inputs
