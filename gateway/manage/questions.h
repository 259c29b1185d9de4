#pragma once

#include <condition_variable>
#include <list>
#include <mutex>
#include <set>
#include <thread>

#include "common/fleet/plan.h"
#include "common/fleet/question.h"
#include "gateway/feature.h"

namespace dunlin::gateway {

// Returns a node's public key from the log's file. Errors: `not_found`, and those of SQLite.
Result<Bytes> public_key_of(const std::string& log_path, const NodeId& node);

// Asks connected devices, and waits for their answers. Thread-safe. Its thread starts with the
// first question.
class Questions {
 public:
  // Gets the answer's text, or `timeout`. Runs on the thread of this object.
  using OnAnswer = std::function<void(const Result<std::string>&)>;

  static Result<std::unique_ptr<Questions>> start(const Context& context);
  ~Questions();

  // Returns a sentence for people if the device cannot be asked: as `not_connected` if it is
  // away, else as `unsupported`.
  Result<void> check(const fleet::Device& device) const;
  // Sends a question. Without an error, `on_answer` runs at most once, unless it is empty.
  Result<void> ask(const fleet::Device& device, fleet::Question question, OnAnswer on_answer);

 private:
  struct Open {
    std::string topic;
    fleet::Question question;
    Instant deadline;
    OnAnswer on_answer;
    std::vector<Bytes> arrived = {};
  };
  explicit Questions(const Context& context) : context_(context) {}
  void subscribe(const std::string& filter);
  void run(const std::stop_token& stop);

  const Context& context_;
  std::unique_ptr<security::NodeKey> key_;
  Bytes certificate_;
  bool manages_ = true;

  std::mutex asking_;  // guards the next two members; never taken while `mutex_` is held
  std::unique_ptr<Signer> signer_;
  std::set<std::string> filters_;

  std::mutex mutex_;
  std::condition_variable_any changed_;
  bool woken_ = false;
  std::list<Open> open_;
  std::jthread thread_;
};

}  // namespace dunlin::gateway
