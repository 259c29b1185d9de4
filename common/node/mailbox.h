#pragma once

#include <deque>
#include <functional>
#include <map>

#include "common/base/ids.h"
#include "common/base/time/token_bucket.h"

namespace dunlin::node {

// A bounded queue of incoming messages for the node's event loop. Serves senders, identified by
// MQTT topic, round-robin. Not thread-safe.
//
// Each sender is limited to a quarter of the capacity and to 16 MiB/s, counting 1 KiB of overhead
// per message. Senders beyond the first 1024 share one queue, which may use the whole capacity.
class Mailbox {
 public:
  using Task = std::function<void(const Moment&)>;

  explicit Mailbox(std::size_t bytes_max);

  using Make = std::function<Task()>;

  // Calls the factory `task` and queues its result. Returns false without calling it if the mailbox
  // is full or the sender exceeds its quota.
  bool push(const NodeId& sender, std::size_t bytes, Instant now, const Make& task);
  // Charges extra bytes against the sender's rate limit, for a message that was costly to process.
  void charge(const NodeId& sender, std::size_t bytes);
  // Returns the oldest message of the sender whose turn it is. Requires a non-empty mailbox.
  Task take();
  // Moves the oldest queued message of each sender to `out`.
  void take_round(std::deque<Task>& out);
  bool empty() const { return turns_.empty(); }
  std::size_t bytes() const { return bytes_; }
  std::size_t messages() const { return messages_; }

 private:
  struct Message {
    std::size_t bytes = 0;
    Task task;
  };
  struct Sender {
    Sender();
    std::deque<Message> messages;
    std::size_t bytes = 0;
    TokenBucket rate;
    Instant heard_at{};
  };
  Sender& sender_of(const NodeId& node, Instant now);

  const std::size_t bytes_max_;
  std::size_t bytes_ = 0;
  std::size_t messages_ = 0;
  std::map<NodeId, Sender> senders_;
  Instant sweep_at_{};  // when to look for idle senders again
  Sender others_;
  std::deque<Sender*> turns_;  // senders with waiting messages
};

// Returns the rate-limit penalty, in bytes, for a message that was rejected or that expanded from
// `bytes` to `decoded` when decoded. The penalty prevents one sender from consuming more than half
// of the event loop's time.
std::size_t cost_besides(std::size_t bytes, std::uint64_t decoded, bool refused);

}  // namespace dunlin::node
