#pragma once

#include <map>
#include <optional>
#include <set>

#include "common/base/ids.h"
#include "common/base/time/time.h"
#include "common/core/replication/io.h"

namespace dunlin::node {

// Tracks senders that are temporarily muted for flooding. The node unsubscribes from them, because
// even discarded messages would congest the broker connection. Well-behaved nodes use flow control
// and are rarely muted. Not thread-safe.
class Muted {
 public:
  explicit Muted(Duration time) : time_(time) {}

  struct Writer {
    replication::CellIndex cell = 0;  // the group of nodes (cell) that the sender publishes in
    NodeId node;
    auto operator<=>(const Writer&) const = default;
  };

  // Records a message that the mailbox dropped. Returns true if its sender is muted as a result.
  bool refused(const Writer& writer, std::size_t bytes, Instant now);
  // Unmutes all senders and returns true once the mute has expired. All mutes end together, because
  // the node has no wildcard subscriptions, and so finds no new peers, while any sender is muted.
  bool lift(Instant now);
  std::optional<Instant> deadline() const;
  const std::set<Writer>& writers() const { return writers_; }

 private:
  const Duration time_;
  std::set<Writer> writers_;
  Instant until_{};  // when all senders are unmuted
  // Dropped bytes per sender in the current 125 ms window.
  std::map<Writer, std::size_t> refused_;
  Instant counted_since_{};
};

}  // namespace dunlin::node
