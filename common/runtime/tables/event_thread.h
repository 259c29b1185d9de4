#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>

#include "dunlin/event.h"

namespace dunlin::runtime {

// Returns the `error` event that tells a slow receiver that events were dropped.
Event events_dropped();

// Calls a user's function for events, on a thread that does nothing else. Thread-safe.
class EventThread {
 public:
  // Replaces the function, and waits until the former one has returned. Without a function, no
  // thread runs.
  void set(OnEvent callback);
  // Queues an event for the function. Never blocks.
  void push(const Event& event);

 private:
  void run(const OnEvent& callback, const std::stop_token& stop);

  std::mutex setting_, mutex_;
  std::condition_variable_any wake_;
  bool wanted_ = false;      // guarded by mutex_
  std::deque<Event> queue_;  // guarded by mutex_
  std::jthread thread_;      // guarded by setting_
};

}  // namespace dunlin::runtime
