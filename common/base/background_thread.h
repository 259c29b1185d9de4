#pragma once

#include <functional>
#include <stop_token>
#include <thread>

namespace dunlin {

// Starts a thread of low priority, for work that must not delay replication. While other threads
// use all cores, this thread still gets about a tenth of a core.
std::jthread background_thread(std::function<void(const std::stop_token& stop)> work);

}  // namespace dunlin
