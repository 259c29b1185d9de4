#pragma once

#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>

namespace dunlin::http {

// A fair queue of requests waiting for a handler thread: the least-served client goes
// first. Thread-safe.
class Waiting {
 public:
  struct Job {
    std::string client;
    std::function<void()> run;
  };

  // At most `share` jobs of one client run at once.
  explicit Waiting(std::size_t share = SIZE_MAX) : share_(share) {}

  void push(Job job);
  // Blocks until a job is available; returns nothing after close(). Call done() after running the
  // job.
  std::optional<Job> pop();
  void done(const Job& job);
  // Drops all jobs and makes every pop() return.
  void close();

 private:
  const std::size_t share_;
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<Job> jobs_;
  std::map<std::string, std::size_t> served_;
  bool closed_ = false;
};

}  // namespace dunlin::http
