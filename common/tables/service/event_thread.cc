#include "common/tables/service/event_thread.h"

#include <utility>

namespace dunlin::tables {

void EventThread::set(OnEvent callback) {
  const std::lock_guard one_at_a_time(setting_);
  thread_ = {};
  const std::lock_guard lock(mutex_);
  queue_.clear();
  wanted_ = callback != nullptr;
  if (wanted_)
    thread_ = std::jthread([this, callback](const std::stop_token& stop) { run(callback, stop); });
}

void EventThread::push(const Event& event) {
  constexpr std::size_t kEventsMax = 4096;
  const std::lock_guard lock(mutex_);
  if (!wanted_) return;
  if (queue_.size() < kEventsMax) {
    queue_.push_back(event);
  } else {
    queue_.back() = events_dropped();
  }
  wake_.notify_all();
}

void EventThread::run(const OnEvent& callback, const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  while (wake_.wait(lock, stop, [this] { return !queue_.empty(); }) && !stop.stop_requested()) {
    const Event event = std::move(queue_.front());
    queue_.pop_front();
    lock.unlock();
    callback(event);
    lock.lock();
  }
}

}  // namespace dunlin::tables
