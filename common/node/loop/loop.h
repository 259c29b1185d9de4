#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "common/base/time/time.h"

namespace dunlin::node {

// Lets one thread at a time run a node's replica. That thread "has the turn". Usually it is the
// loop's own thread. While that sleeps and no work waits, another thread may take the turn, which
// saves two thread switches. Thread-safe, unless a function needs the turn.
//
// The turn comes before all other locks of a node. No function here runs foreign code while it
// holds another lock.
class Loop {
 public:
  using Task = std::function<void(const Moment&)>;

  // The loop calls these functions with the turn.
  class Work {
   public:
    virtual ~Work() = default;
    virtual void run_round() = 0;  // does all that is due, and must call run_tasks()
    virtual Instant next_wake(Instant now) = 0;
  };

  explicit Loop(Work& work) : work_(work) {}
  void start();  // until then, tasks only queue up
  bool runs() const { return thread_.joinable(); }
  // Runs the queued tasks, and ends the thread. Nobody gets the turn afterwards.
  void stop();

  // Queues a task for the loop's thread. Returns false, and drops it, if the loop has ended.
  bool post(Task task);
  // Runs a task on the calling thread, or returns false if that would take a wait.
  bool try_run(const Task& task);
  void run_or_post(Task task) {
    if (!try_run(task)) post(std::move(task));
  }
  // Runs a task on the loop's thread and waits for it. Returns false if the loop has ended.
  bool run_and_wait(const Task& task);
  // Makes the next round begin no later than `time`.
  void wake_at(Instant time);

  // The remaining functions need the turn.

  void run_tasks();
  // Calls `action` after the running task. A thread that has borrowed the turn returns it first, so
  // that a thread which the action wakes finds it free.
  void after_task(std::function<void()> action) { actions_.push_back(std::move(action)); }

 private:
  void run();
  void run_actions();

  Work& work_;
  std::mutex turn_;
  std::vector<std::function<void()>> actions_;  // guarded by turn_

  std::mutex mutex_;
  std::condition_variable wake_;
  Instant wakes_at_{};
  std::deque<Task> tasks_;
  bool stopping_ = false;  // the thread ends once it has no tasks
  bool ended_ = false;
  std::thread thread_;
};

}  // namespace dunlin::node
