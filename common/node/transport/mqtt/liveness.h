#pragma once

#include <algorithm>

#include "common/base/time/time.h"
#include "common/node/transport/mqtt/tcp_sockets.h"

namespace dunlin {

// Returns how long to wait for a peer: `base`, plus time for retransmissions on a slow link.
inline Duration patience(Duration base, Duration round_trip) {
  return base + std::min<Duration>(30 * round_trip, std::chrono::seconds(90));
}

// A step of connecting or closing fails after this long without progress; see patience().
inline constexpr Duration kSilentBrokerTime = std::chrono::seconds(12);
// A broker that has begun the TLS handshake gets longer. After its restart it works through the
// handshakes of the whole fleet, and a client that gives up makes it do the work again.
inline constexpr Duration kBusyBrokerTime = std::chrono::seconds(120);

// Decides from samples of a TCP connection when it is dead: we have sent something, and no packet
// has come back. Or we have something to send, and no byte has moved in either direction for
// minutes. TCP_USER_TIMEOUT would also end a connection whose peer only reads slowly.
class Liveness {
 public:
  explicit Liveness(Instant now) : heard_at_(now), fine_at_(now), moved_at_(now) {}

  // Takes a sample, and returns whether the connection is dead.
  bool is_dead(const TcpState& state, Instant now) {
    // A reset is a packet, too, but it is no sign of life. Paho should report it long before us.
    if (state.ended) return now - moved_at_ >= kBusyBrokerTime;
    const bool heard = state.packets_received != packets_received_;
    packets_received_ = state.packets_received;
    if (heard) heard_at_ = now;
    if (heard || !awaited_ || !state.awaits_ack) fine_at_ = now;
    awaited_ = state.awaits_ack;
    const std::uint64_t moved = state.bytes_acked + state.bytes_received;
    if (moved != moved_ || !state.has_unsent) moved_at_ = now;
    moved_ = moved;
    if (now - moved_at_ >= patience(kBusyBrokerTime, state.round_trip)) return true;
    return now - fine_at_ >= (may_be_forgotten() ? std::max(kNatAnswerTimeMin, 3 * state.round_trip)
                                                 : patience(kAnswerTime, state.round_trip));
  }

  // Returns whether the connection was idle for so long that a NAT may have forgotten it.
  bool may_be_forgotten() const { return fine_at_ - heard_at_ >= kNatTimeout; }

 private:
  // A little less than five minutes, but more than the time between two keep-alives.
  static constexpr Duration kNatTimeout = std::chrono::seconds(295);
  static constexpr Duration kNatAnswerTimeMin = std::chrono::milliseconds(1500);
  static constexpr Duration kAnswerTime = std::chrono::seconds(30);

  std::uint32_t packets_received_ = 0;
  bool awaited_ = false;
  Instant heard_at_;  // when the last packet arrived
  Instant fine_at_;   // when the present wait for an acknowledgement began, else the last sample
  Instant moved_at_;  // when a byte last moved, or nothing waited to be sent
  std::uint64_t moved_ = 0;
};

}  // namespace dunlin
