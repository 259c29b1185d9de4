#pragma once

#include <functional>
#include <stop_token>

#include "common/base/os/file_descriptor.h"

namespace dunlin {

// Exposes a std::stop_token as a file descriptor, so that a stop request can interrupt poll(2).
class StopEvent {
 public:
  explicit StopEvent(const std::stop_token& stop);

  // Returns a descriptor that becomes readable after a stop request, or -1 if none could be
  // created. In both cases, pass it to poll(2) with timeout_ms().
  int fd() const { return fd_.get(); }
  int timeout_ms() const { return fd_.get() < 0 ? 100 : -1; }

 private:
  FileDescriptor fd_;  // declared first, so that it outlives the callback that writes to it
  std::stop_callback<std::function<void()>> callback_;
};

}  // namespace dunlin
