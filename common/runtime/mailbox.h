#pragma once

#include <deque>
#include <functional>
#include <map>

#include "common/base/ids.h"
#include "common/base/token_bucket.h"

namespace dunlin::runtime {

// Messages that wait for the loop, bounded by bytes and fair among senders. The topic of a message
// names its sender; a broker with access rights enforces that. Senders take turns. One sender may
// fill a quarter of the mailbox and bring 16 MiB a second; each message counts 1 KiB more than its
// size. Beyond 1024 senders, the remaining ones share one turn and may fill the whole mailbox. Not
// thread-safe.
class Mailbox {
 public:
  using Task = std::function<void(const Moment&)>;

  explicit Mailbox(std::size_t bytes_max);

  using Make = std::function<Task()>;

  // Adds the task that `task` makes. Returns false, without calling `task`, when the mailbox is
  // full or the sender exceeds its share.
  bool push(const NodeId& sender, std::size_t bytes, Instant now, const Make& task);
  // Charges `bytes` more to the sender's rate, for a message that was expensive to handle.
  void charge(const NodeId& sender, std::size_t bytes);
  // Returns the oldest message of the sender whose turn it is. Requires a non-empty mailbox.
  Task take();
  // Moves one message of each waiting sender to `out`, in turn.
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
  Sender others_;
  std::deque<Sender*> turns_;  // senders with waiting messages
};

// Returns the extra bytes to charge a sender for a message of size `bytes`. Refused parts cost
// extra, and so does content whose canonical size, `decoded`, exceeds `bytes`. The charge limits
// one sender to half of the loop's time.
std::size_t cost_besides(std::size_t bytes, std::uint64_t decoded, bool refused);

}  // namespace dunlin::runtime
