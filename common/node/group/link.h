#pragma once

#include <deque>
#include <memory>

#include "common/base/time/time.h"
#include "common/node/group/secure_socket.h"

namespace dunlin::group {

// Carries frames to and from one peer, and notices when that peer falls silent. It never blocks.
// Not thread-safe.
class Link {
 public:
  using Encoded = std::shared_ptr<const Bytes>;  // a frame; all links share those of a broadcast
  // Live frames overtake the backlog.
  enum class Queue { live, bulk };

  // `key` must outlive the link.
  Link(FileDescriptor socket, SecureSocket::Side side, const Key& key, Instant now);

  // Queues a frame. Drops it if the queue holds 4 MiB, because replication repairs any loss.
  void send(Encoded frame, Queue queue = Queue::live);
  void send(const Frame& frame) { send(std::make_shared<const Bytes>(encode_frame(frame))); }

  // Returns the frames that have arrived. Call it when the socket is ready. The errors of this and
  // the next function end the link.
  Result<std::vector<Frame>> receive(Instant now);
  // Sends what the socket takes, and a ping if one is due. Returns `timeout` for a silent peer.
  Result<void> flush(Instant now);
  // Returns when flush() has something to do by itself.
  Instant next_deadline() const;

  const SecureSocket& socket() const { return socket_; }
  std::size_t queued_bytes(Queue queue) const { return queues_[static_cast<int>(queue)].bytes; }
  bool is_idle() const;  // whether the socket has taken all frames

 private:
  struct Frames {
    std::deque<Encoded> frames;
    std::size_t bytes = 0;
  };
  void fill_record();

  SecureSocket socket_;
  bool secure_ = false;
  std::optional<Error> failure_;  // follows the frames that receive() has returned
  Instant heard_at_, sent_at_;
  Frames queues_[2];
  Bytes incoming_, outgoing_;
};

}  // namespace dunlin::group
