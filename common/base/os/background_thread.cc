#include "common/base/os/background_thread.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>

namespace dunlin {

namespace {

// The first version of Linux's sched_attr. Its header cannot be included together with <sched.h>.
struct Attributes {
  std::uint32_t size = sizeof(Attributes);
  std::uint32_t policy = 0;  // SCHED_OTHER, the default
  std::uint64_t flags = 0;
  std::int32_t nice = 0;
  std::uint32_t priority = 0;
  // The thread's time slice in nanoseconds, supported since Linux 6.12. The default of 3 ms would
  // delay each replication message.
  std::uint64_t runtime = 100'000;
  std::uint64_t deadline = 0, period = 0;
};

}  // namespace

// We avoid SCHED_IDLE: on a busy machine the thread would starve while holding an SQLite lock that
// the disk thread needs.
void lower_priority(pid_t thread, int niceness) {
  Attributes attributes;
  const int of_main = ::getpriority(PRIO_PROCESS, static_cast<id_t>(::getpid()));
  attributes.nice = std::min(of_main + niceness, 19);
  (void)::syscall(SYS_sched_setattr, thread, &attributes, 0);
}

std::jthread background_thread(std::function<void(const std::stop_token&)> work) {
  return std::jthread([work = std::move(work)](const std::stop_token& stop) {
    lower_priority(::gettid(), kBackgroundNiceness);
    work(stop);
  });
}

}  // namespace dunlin
