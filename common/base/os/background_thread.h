#pragma once

#include <sys/types.h>

#include <functional>
#include <stop_token>
#include <thread>

namespace dunlin {

// Starts a thread of low priority, for work that must not delay replication. While other threads
// use all cores, this thread still gets about a tenth of a core.
std::jthread background_thread(std::function<void(const std::stop_token& stop)> work);

inline constexpr int kBackgroundNiceness = 10;
// Gives a thread of this process a nice value that is `niceness` above that of the main thread.
// Without privileges, a thread can never return to a higher priority.
void lower_priority(pid_t thread, int niceness);

}  // namespace dunlin
