#pragma once

#include <map>
#include <optional>
#include <set>
#include <tuple>

#include "common/core/replication/context.h"
#include "common/core/replication/send/table_access.h"

namespace dunlin::replication {

// Republishes the segments that a gateway has stored, for other gateways and for subscribed agents.
//
// Several gateways may store the same segment, so they are ranked (Peers::rank). The first forwards
// at once. The others wait one second per rank, and forward only if no gateway has done so by then.
// If their queue overflows, the periodic comparison of logs (AntiEntropy) finds what was missed.
//
// After its process was suspended, a gateway receives old segments that others have probably
// forwarded. It therefore does not rank first again until as much time has passed as it slept.
class Forwarder {
 public:
  Forwarder(Context& context, const TableAccess& tables) : c_(context), tables_(tables) {}

  // Forwards newly committed segments that arrived in `cell`. If another gateway is responsible for
  // a segment, queues it in case that gateway fails.
  void stored(const Moment& now, const std::vector<SegmentRecord>& segments, CellIndex cell,
              Lane lane);
  // Sends this gateway's own table changes to the other gateways and to subscribed agents.
  void written(const std::vector<SegmentRecord>& segments);
  // Handles segments that another gateway has forwarded. If we had queued the same segment, we need
  // neither forward nor store it again. So this removes it from our queue and from `segments`.
  void heard(const NodeId& gateway, CellIndex cell, Segments& segments);
  void on_gateway_down(const Moment& now);
  void on_link_down();
  void on_deadline(const Moment& now);
  // Detects that this gateway was suspended. Call it at every deadline.
  void check_suspension(const Moment& now);

 private:
  static constexpr std::size_t kWaitingBytesMax = 4 * 1024 * 1024;
  static constexpr std::size_t kEarlyMax = 4096;
  static constexpr std::size_t kMessageBytes = 64 * 1024;
  // Gateways take turns to forward a segment. Each waits this much longer than the one before it.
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
    // True if the segment holds its author's key. We then attach the author's certificate.
    bool begins = false;
    std::shared_ptr<const Bytes> bytes;
    CellIndex to = 0;
    // The group of nodes whose gateways decide among themselves which one forwards this segment.
    CellIndex served = 0;
    Lane lane = Lane::live;
  };

  // Returns the destinations for segments of `log` that arrived in `cell` (a group of nodes). Each
  // pair holds the group to publish in, and the group whose gateways are responsible for doing so.
  std::vector<std::pair<CellIndex, CellIndex>> goals(const LogId& log, CellIndex cell) const;
  void forward(const std::vector<Waiting>& segments);
  void send_to_table_agents(const std::vector<SegmentRecord>& segments, Lane lane);

  Context& c_;
  const TableAccess& tables_;
  std::map<Key, Waiting> waiting_;
  std::size_t waiting_bytes_ = 0;
  std::set<Key> early_;  // segments that another gateway forwarded while we were storing them
  Instant forwarded_{};
  Instant late_until_{};
};

}  // namespace dunlin::replication
