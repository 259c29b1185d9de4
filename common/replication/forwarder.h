#pragma once

#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "common/replication/context.h"

namespace dunlin::replication {

// Forwards a gateway's stored segments unchanged: to other gateways, and into each cell (group of
// nodes) in which an agent subscribes to the segments' author.
//
// The gateways of a cell are ranked for each author (Peers::rank), and the first one forwards at
// once. The others wait one second per rank, and forward the segment only if no gateway has done so
// by then. Their queue is bounded; AntiEntropy finds segments that no gateway forwarded.
//
// After its process was suspended, a gateway receives old segments that others have probably
// forwarded. It therefore ranks itself second at best, for as long as the suspension lasted.
class Forwarder {
 public:
  explicit Forwarder(Context& context) : c_(context) {}

  // Forwards newly committed segments that arrived in `cell`. If another gateway is responsible for
  // a segment, queues it in case that gateway fails.
  void stored(const Moment& now, const std::vector<SegmentRecord>& segments, CellIndex cell,
              Lane lane);
  // Sends this gateway's own table changes to the other gateways and to subscribed agents.
  void written(const std::vector<SegmentRecord>& segments);
  // Handles segments that another gateway has forwarded in `cell`. If we had queued one of them for
  // forwarding, drops it from our queue. Also removes it from `segments`, because we already store
  // it.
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
  // How long to wait for each gateway that ranks before this one to forward a segment.
  static constexpr Duration kTakeOver = std::chrono::seconds(1);
  // How often the gateway checks whether its process was suspended.
  static constexpr Duration kLook = std::chrono::seconds(1);
  // The gateway stops checking whether its process was suspended when it has had no segment to
  // forward for this long.
  static constexpr Duration kLookWhile = std::chrono::seconds(30);

  // Identifies a queued segment: target cell, log, first and last sequence number.
  using Key = std::tuple<CellIndex, LogId, Seq, Seq>;
  struct Waiting {
    Instant until;  // this gateway forwards the segment if no other has by this time
    NodeId origin;
    // True for the segment with the author's key, which is forwarded with the author's certificate.
    bool begins = false;
    std::shared_ptr<const Bytes> bytes;
    CellIndex to = 0;
    CellIndex served = 0;  // the cell whose gateways share the job of forwarding this segment
    Lane lane = Lane::live;
  };

  // Returns where to forward segments that arrived in `cell` (a group of nodes), as pairs of cells.
  // The segments go to the first cell of a pair, and one of the second cell's gateways must send
  // them.
  std::vector<std::pair<CellIndex, CellIndex>> goals(const LogId& log, CellIndex cell) const;
  void forward(const std::vector<Waiting>& segments);
  void send_to_table_keepers(const std::vector<SegmentRecord>& segments, Lane lane);

  Context& c_;
  std::map<Key, Waiting> waiting_;
  std::size_t waiting_bytes_ = 0;
  std::set<Key> early_;  // segments that another gateway forwarded while we were storing them
  // When the gateway last checked whether its process was suspended. Empty while it forwards
  // nothing.
  std::optional<Instant> looked_;
  Instant forwarded_{};
  Instant late_until_{};
};

}  // namespace dunlin::replication
