#pragma once

#include <map>
#include <optional>
#include <set>

#include "common/base/ids.h"
#include "common/base/time.h"
#include "common/replication/io.h"

namespace dunlin::runtime {

// Senders that flood and are ignored for a while. The node unsubscribes from them, because their
// messages would delay all others on the shared connection even if we dropped them on arrival.
// Honest nodes are rarely muted, because they limit their unconfirmed data. Not thread-safe.
class Muted {
 public:
  explicit Muted(Duration time) : time_(time) {}

  struct Writer {
    replication::CellIndex cell = 0;  // the cell in which the node writes
    NodeId node;
    auto operator<=>(const Writer&) const = default;
  };

  // Counts a message that found no room in the mailbox. Returns true when the writer exceeded the
  // limit and is muted now.
  bool refused(const Writer& writer, std::size_t bytes, Instant now);
  // Unmutes all senders and returns true once the mute has expired. All mutes end together so that
  // the wildcard subscriptions return; without them the node cannot discover new peers.
  bool lift(Instant now);
  std::optional<Instant> deadline() const;
  const std::set<Writer>& writers() const { return writers_; }

 private:
  const Duration time_;
  std::set<Writer> writers_;
  Instant until_{};  // end of the mute, for all writers
  // Refused bytes of each writer in the current eighth of a second.
  std::map<Writer, std::size_t> refused_;
  Instant counted_since_{};
};

}  // namespace dunlin::runtime
