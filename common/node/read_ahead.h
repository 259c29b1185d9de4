#pragma once

#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>

#include "common/core/replication/io.h"

namespace dunlin::node {

// A FIFO queue that decodes and verifies incoming messages in advance (replication/prepared.h). A
// worker thread starts at the back while the event loop consumes from the front, so two cores share
// the work.
class ReadAhead {
 public:
  // Only the worker uses `verifier`. If it is null, no worker starts and this is a plain queue.
  explicit ReadAhead(std::unique_ptr<Verifier> verifier);
  ~ReadAhead();

  bool has_thread() const { return verifier_ != nullptr; }
  // Call the functions below only from the event loop thread. `key` is the sender's public key. If
  // it is null, the worker skips this message.
  void add(replication::Lane lane, replication::Received message, const Bytes* key);
  std::size_t size(replication::Lane lane) const { return jobs_[index(lane)].size(); }
  // Pops the next message of `lane`, which must not be empty. Blocks while the worker decodes it.
  replication::Received take(replication::Lane lane);

 private:
  enum class State { waiting, at_work, done };
  struct Job {
    replication::Received message;
    Bytes key;
    State state = State::waiting;
  };
  static std::size_t index(replication::Lane lane) { return static_cast<std::size_t>(lane); }
  static constexpr std::size_t kReadyMax = 8 * 1024 * 1024;

  Job* next();
  void run();

  const std::unique_ptr<Verifier> verifier_;
  std::mutex mutex_;
  std::condition_variable work_;
  std::condition_variable done_;
  std::deque<Job> jobs_[2];  // live and backlog queues; only the event loop adds and removes jobs
  std::size_t ready_ = 0;    // uncompressed bytes of decoded messages still in the queue
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace dunlin::node
