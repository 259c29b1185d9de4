#include "common/base/os/stop_event.h"

#include <sys/eventfd.h>

namespace dunlin {

StopEvent::StopEvent(const std::stop_token& stop)
    : fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)), callback_(stop, [fd = fd_.get()] {
        // The write fails only if the eventfd could not be created. The waiting thread then notices
        // the stop request when its poll() times out.
        (void)eventfd_write(fd, 1);
      }) {}

}  // namespace dunlin
