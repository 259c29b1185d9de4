#include "common/storage/sandbox/heap_watch.h"

#include <sqlite3.h>

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <vector>

namespace dunlin::storage {

namespace {

constexpr std::int64_t kGrowthMax = 256 << 20, kUnresponsiveGrowthMax = kGrowthMax + (128 << 20);
constexpr std::chrono::milliseconds kLookEvery{10}, kWaitMax{10'000};

std::atomic<bool> watches_count = false;
// Is set while the heap has our limit, or has just had it.
std::atomic<bool> heap_is_limited = false;
thread_local HeapWatch* watch_of_thread = nullptr;

}  // namespace

class HeapWatch::Thread {
 public:
  // The object is never destroyed, because the host may end while its thread sleeps.
  static Thread& of_process() {
    static Thread* const thread = new Thread;
    return *thread;
  }
  void add(HeapWatch* watch) {
    const std::lock_guard lock(mutex_);
    watches_.push_back(watch);
    added_.notify_one();
  }
  void remove(HeapWatch* watch) {
    const std::lock_guard lock(mutex_);
    std::erase(watches_, watch);
    lift_limit();
    const auto has_exceeded = [](const HeapWatch* each) { return each->exceeded_.load(); };
    if (std::ranges::none_of(watches_, has_exceeded)) heap_is_limited = false;
  }

 private:
  Thread() { std::thread(&Thread::run, this).detach(); }

  // Sleeps before it looks, so that a run of short statements wakes it at most 100 times a second.
  void run() {
    for (std::int64_t limited_looks = 0;;) {
      std::this_thread::sleep_for(kLookEvery);
      std::unique_lock lock(mutex_);
      lift_limit();
      if (watches_.empty()) added_.wait(lock);
      for (HeapWatch* const watch : watches_) look_at(*watch);
      // The watched thread may itself be waiting for one that waits for room.
      limited_looks = hosts_limits_ ? limited_looks + 1 : 0;
      heap_is_limited = limited_looks > 0 && limited_looks * kLookEvery < kWaitMax;
    }
  }

  void look_at(HeapWatch& watch) {
    if (sqlite3_memory_used() - watch.began_with_ <= kGrowthMax) return;
    watch.exceeded_ = true;
    const bool unresponsive = watch.interrupting_.exchange(true);
    if (!unresponsive || hosts_limits_) return;
    hosts_limits_ = {sqlite3_hard_heap_limit64(-1), sqlite3_soft_heap_limit64(-1)};
    // The limit lies ahead, so that the calls which other threads have begun still find room.
    const std::int64_t limit = watch.began_with_ + kUnresponsiveGrowthMax;
    if (hosts_limits_->first == 0 || limit < hosts_limits_->first) sqlite3_hard_heap_limit64(limit);
  }

  void lift_limit() {
    if (!hosts_limits_) return;
    sqlite3_hard_heap_limit64(hosts_limits_->first);
    sqlite3_soft_heap_limit64(hosts_limits_->second);
    hosts_limits_.reset();
  }

  std::mutex mutex_;  // guards all below
  std::condition_variable added_;
  std::vector<HeapWatch*> watches_;
  std::optional<std::pair<std::int64_t, std::int64_t>> hosts_limits_;  // set while ours holds
};

void HeapWatch::enable() {
  Thread::of_process();
  watches_count = true;
}

HeapWatch::HeapWatch() {
  if (!watches_count || watch_of_thread != nullptr) return;
  began_with_ = sqlite3_memory_used();
  watch_of_thread = this;
  Thread::of_process().add(this);
}

HeapWatch::~HeapWatch() {
  if (watch_of_thread != this) return;
  watch_of_thread = nullptr;
  Thread::of_process().remove(this);
}

bool HeapWatch::interrupts() {
  HeapWatch* const watch = watch_of_thread;
  return watch != nullptr && watch->interrupting_ && watch->interrupting_.exchange(false);
}

void HeapWatch::await_heap() {
  while (heap_is_limited && (watch_of_thread == nullptr || !watch_of_thread->exceeded_))
    std::this_thread::sleep_for(kLookEvery);
}

Result<void> HeapWatch::outcome() {
  if (watch_of_thread == nullptr || !watch_of_thread->exceeded_) return {};
  return {Errc::too_large, "the statement needs more than 256 MiB of memory"};
}

}  // namespace dunlin::storage
