#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>

#include "dunlin/event.h"

namespace dunlin::tables {

// Returns the `error` event that tells a slow receiver that events were dropped.
inline Event events_dropped() {
  return {Event::Kind::error, "", "events were dropped, because their receiver is too slow"};
}

// Delivers events to a user callback on a dedicated thread. Thread-safe.
class EventThread {
 public:
  // Replaces the callback, waiting for any call in progress. An empty callback stops the thread.
  void set(OnEvent callback);
  // Queues an event for delivery. Never blocks.
  void push(const Event& event);

 private:
  void run(const OnEvent& callback, const std::stop_token& stop);

  std::mutex setting_, mutex_;
  std::condition_variable_any wake_;
  bool wanted_ = false;      // guarded by mutex_
  std::deque<Event> queue_;  // guarded by mutex_
  std::jthread thread_;      // guarded by setting_
};

}  // namespace dunlin::tables
