#include "common/base/stop_event.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <cstdint>
#include <utility>

namespace dunlin {

StopEvent::StopEvent(const std::stop_token& stop)
    : fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)), callback_(stop, [fd = fd_.get()] {
        const std::uint64_t one = 1;
        // The write fails only if the eventfd could not be created. The waiting thread then notices
        // the stop request when its poll() times out.
        if (write(fd, &one, sizeof one) < 0) return;
      }) {}

}  // namespace dunlin
