#pragma once

#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "common/replication/context.h"

namespace dunlin::replication {

// Forwards a gateway's stored segments unchanged: to other gateways through the backbone, and into
// cells where an agent follows the segments' origin.
//
// The gateways of a cell are ranked for each origin (Peers::rank), and the first one forwards at
// once. The others wait one second per rank, and forward the segment only if no gateway has done so
// by then. Their queue is bounded; AntiEntropy finds segments that no gateway forwarded.
//
// After its process was suspended, a gateway receives old segments that others have probably
// forwarded. It therefore ranks itself second at best, for as long as the suspension lasted.
class Forwarder {
 public:
  explicit Forwarder(Context& context) : c_(context) {}

  // Forwards newly committed segments that arrived in `cell`. Queues those for which another
  // gateway ranks first.
  void stored(const Moment& now, const std::vector<SegmentRecord>& segments, CellIndex cell,
              Lane lane);
  // Sends this gateway's own table changes to the other gateways and to subscribed agents.
  void written(const std::vector<SegmentRecord>& segments);
  // Cancels our queued forwarding of segments that another gateway has forwarded in `cell`. Also
  // removes the cancelled ones from `segments`, because we have already stored them.
  void heard(const NodeId& gateway, CellIndex cell, Segments& segments);
  void on_gateway_down(const Moment& now);
  void on_link_down();
  void on_deadline(const Moment& now);
  // Detects that this gateway was suspended. Call it at every deadline.
  void look_at_time(const Moment& now);

 private:
  static constexpr std::size_t kWaitingBytesMax = 4 * 1024 * 1024;
  static constexpr std::size_t kEarlyMax = 4096;
  static constexpr std::size_t kMessageBytes = 64 * 1024;
  static constexpr Duration kTakeOver = std::chrono::seconds(1);    // per rank
  static constexpr Duration kLook = std::chrono::seconds(1);        // period of look_at_time()
  static constexpr Duration kLookWhile = std::chrono::seconds(30);  // after a segment

  // Identifies a queued segment: target cell, log, first and last sequence number.
  using Key = std::tuple<CellIndex, LogId, Seq, Seq>;
  struct Waiting {
    Instant until;  // then this gateway forwards it
    NodeId origin;
    bool begins = false;  // it is the first segment of a track 0
    std::shared_ptr<const Bytes> bytes;
    CellIndex to = 0;
    CellIndex served = 0;  // the cell whose gateways take turns
    Lane lane = Lane::live;
  };

  // Returns where to forward segments that arrived in `cell`. Each pair holds the target cell, and
  // the cell whose gateways are ranked to decide which of them forwards.
  std::vector<std::pair<CellIndex, CellIndex>> goals(const LogId& log, CellIndex cell) const;
  void forward(const std::vector<Waiting>& segments);
  void send_to_table_keepers(const std::vector<SegmentRecord>& segments, Lane lane);

  Context& c_;
  std::map<Key, Waiting> waiting_;
  std::size_t waiting_bytes_ = 0;
  std::set<Key> early_;  // segments that another gateway forwarded while we were storing them
  std::optional<Instant>
      looked_;  // the last look_at_time(); nothing while this gateway forwards nothing
  Instant forwarded_{};
  Instant late_until_{};
};

}  // namespace dunlin::replication
