#include "common/node/loop/loop.h"

#include <algorithm>
#include <future>
#include <utility>

#include "common/base/time/wall_clock.h"
#include "common/node/process_clock.h"

namespace dunlin::node {

void Loop::start() {
  thread_ = std::thread([this] { run(); });
}

void Loop::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_one();
  thread_.join();
}

bool Loop::post(Task task) {
  {
    const std::lock_guard lock(mutex_);
    if (ended_) return false;
    tasks_.push_back(std::move(task));
  }
  wake_.notify_one();
  return true;
}

bool Loop::try_run(const Task& task) {
  std::unique_lock turn(turn_, std::try_to_lock);
  if (!turn.owns_lock()) return false;
  const Moment now = process_clock::now();
  {
    const std::lock_guard lock(mutex_);
    if (stopping_ || !tasks_.empty() || now.mono >= wakes_at_) return false;
  }
  task(now);
  const Instant next = work_.next_wake(now.mono);
  const auto actions = std::exchange(actions_, {});
  turn.unlock();
  wake_at(next);
  for (const auto& action : actions) action();
  return true;
}

bool Loop::run_and_wait(const Task& task) {
  const auto done = std::make_shared<std::promise<void>>();
  const std::future<void> finished = done->get_future();
  const bool posted = post([&task, done](const Moment& now) {
    task(now);
    done->set_value();
  });
  if (posted) finished.wait();
  return posted;
}

void Loop::wake_at(Instant time) {
  {
    const std::lock_guard lock(mutex_);
    if (time >= wakes_at_) return;
    wakes_at_ = time;
  }
  wake_.notify_one();
}

void Loop::run_tasks() {
  std::unique_lock lock(mutex_);
  if (tasks_.empty()) return;
  std::deque<Task> tasks = std::exchange(tasks_, {});
  lock.unlock();
  for (Task& task : tasks) {
    std::exchange(task, nullptr)(process_clock::now());
    run_actions();
  }
}

void Loop::run_actions() {
  for (const auto& action : std::exchange(actions_, {})) action();
}

void Loop::run() {
  std::unique_lock turn(turn_);
  while (true) {
    const Instant next = work_.next_wake(steady_now());
    std::unique_lock lock(mutex_);
    wakes_at_ = std::min(wakes_at_, next);
    turn.unlock();
    while (!stopping_ && tasks_.empty() && steady_now() < wakes_at_)
      wake_.wait_until(lock, std::chrono::steady_clock::time_point(wakes_at_.time_since_epoch()));
    lock.unlock();
    turn.lock();
    lock.lock();
    ended_ = stopping_ && tasks_.empty();
    if (ended_) return;
    wakes_at_ = Instant::max();  // the round sees all that has asked for it so far
    lock.unlock();
    work_.run_round();
    run_actions();
  }
}

}  // namespace dunlin::node
