#pragma once

#include <condition_variable>
#include <functional>
#include <list>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "common/base/problems/problem.h"
#include "common/base/time/time.h"
#include "common/http/deferred.h"

namespace dunlin::gateway {

// Runs the requests that hash passwords or change accounts, one at a time, on its own thread.
//
// Failures slow a client down, but never lock it out: behind a proxy, a guesser and the owner may
// be the same client. Strangers also share one rate, because they may have many addresses.
// docs/reference/http.md, "Users", has the numbers. The destructor waits for the running request,
// and leaves the others unanswered. Thread-safe.
class PasswordQueue {
 public:
  static constexpr std::size_t kPerClientMax = 8, kStrangersMax = 24;  // waiting requests

  struct Client {
    std::string name;      // such as "the address 192.0.2.1"; appears in the status
    bool stranger = true;  // has no session and no device cookie
  };
  // Returns a deferred response with the result of `work`, or with 429 if too many requests wait.
  // The statuses 401 and 403 count as failures.
  http::Response submit(Client client, std::function<http::Response()> work);
  // Names a client that has been slowed down within the last ten minutes.
  std::vector<Problem> problems() const;

 private:
  struct Job {
    Client client;
    std::function<http::Response()> work;
    std::shared_ptr<http::Deferred> answer;
  };
  void make_room(const Client& client);
  bool must_wait(const Client& client, Instant now) const;
  void charge(const Client& client, Instant now);
  void run(const std::stop_token& stop);

  mutable std::mutex mutex_;
  std::condition_variable_any submitted_;
  std::list<Job> jobs_;
  // Leaky buckets of failures, each as the time at which it is empty.
  std::map<std::string, Instant> buckets_;
  Instant strangers_bucket_{};
  std::string guesser_;
  Instant guessed_{};
  std::jthread thread_;  // starts with the first request
};

}  // namespace dunlin::gateway
