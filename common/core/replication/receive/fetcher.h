#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "common/core/replication/context.h"

namespace dunlin::replication {

// Options and resource limits that the Receiver and the Fetcher share.
struct ReceiverOptions {
  bool archives = true;  // true on gateways, which acknowledge entries to their authors
  std::size_t writing_bytes_max = 8 * 1024 * 1024;  // memory for segments not yet on disk
  // Memory for segments that arrived before their author's key or stream definitions.
  std::size_t waiting_bytes_max = 1024 * 1024;
  // Flow control: whenever we have stored this many fetched bytes, the peer may send as many again.
  // At most twice this amount is in flight.
  std::uint64_t chunk_bytes = 128 * 1024;
  std::size_t sessions_max = 16;  // peers to fetch from at the same time
  std::size_t logs_max = 100'000;
  // The maximum number of separate ranges of stored or lost entries in a log.
  std::size_t pieces_max = 4096;
  // Limits how many bytes of refused segments this node quarantines for each peer. Otherwise one
  // peer could wear out the flash and push other peers' segments out of the quarantine.
  std::int64_t quarantine_per_second = 16 * 1024;
  std::int64_t quarantine_burst = 1024 * 1024;
  TableLogLimits tables = {};
  DeviceQuota quota = {};
};

// Fetches missing entries of other nodes' logs, from their author or from a peer that offers them.
// At most one request (a session) runs per peer. For flow control, the peer is granted more bytes
// as its segments are committed. Sessions that yield nothing cause exponential back-off.
class Fetcher {
 public:
  // Delay before fetching a gap, in case the missing messages were only reordered.
  static constexpr Duration kGapGrace = std::chrono::milliseconds(50);
  static constexpr Duration kBackoffFirst = std::chrono::seconds(1);

  // `wants` returns whether this node replicates a given log.
  Fetcher(Context& context, const ReceiverOptions& options, std::function<bool(const LogId&)> wants)
      : c_(context), options_(options), wants_(std::move(wants)) {}

  void on_peer_up(const Moment& now, const NodeId& peer);
  void on_peer_down(const NodeId& peer);
  // Schedules a request for missing entries to `peer` after `delay`, or after the back-off if that
  // is longer. Set `news` if the peer has new entries, which resets the back-off. Does nothing
  // while the peer is offline or a request to it runs. Agents add a random delay.
  void schedule(const Moment& now, const NodeId& peer, Duration delay, bool news);
  // Records which entries of a log the peer offers, and schedules a Fetch for those that we lack.
  void on_offer(const Moment& now, const NodeId& peer, const Digest::Log& offered);
  // Called when a gateway has relayed entry `last` of a log. Requests from that gateway any earlier
  // entries that we lack.
  void on_relayed(const Moment& now, const NodeId& gateway, const LogId& log, Seq last);
  // Returns whether the peer has offered changes of tables that are not stored here yet, or entries
  // that this node has written before a restore.
  bool awaits_tables_from(const NodeId& peer);
  // Returns the peers that have completed a Fetch with new entries since the last call.
  std::set<NodeId> take_fetched() { return std::exchange(fetched_, {}); }

  // ---- readings that are lost for good (replication.md, "After a gateway's restore") ----

  // Records the entries that the author of a log says it has deleted.
  void on_deleted(const Moment& now, const Digest::Log& log);
  // Records which entries of a log another gateway lacks.
  void on_compared(const Moment& now, const NodeId& gateway, const Vector::Item& theirs);
  // Returns the logs of which we lack entries that their author has deleted.
  std::vector<LogId> logs_with_deleted() const;

  // ---- answers to our requests ----

  // Returns whether `answer` belongs to our running request to `peer`, and if so resets its
  // timeout.
  bool on_answer(const Moment& now, const NodeId& peer, const Segments& answer);
  // Call it after processing a peer's answer to our request. `useless` counts the received bytes
  // that we discard, such as duplicates. Flow control lets the peer send that many bytes again.
  void on_taken(const Moment& now, const NodeId& peer, std::uint64_t useless, bool writes);
  // Call it when storage has finished writing fetched segments. `bytes` is 0 if the write failed.
  void on_written(const Moment& now, const NodeId& peer, std::uint64_t request, std::uint64_t bytes,
                  bool progressed);

  // ---- segments that wait for their author's key or stream definitions ----

  struct Waiting {
    NodeId origin;
    NodeId from;  // the sender, which may also have the entries that the segment waits for
    CellIndex cell = 0;
    std::uint64_t request = 0;
    std::shared_ptr<const Bytes> bytes;
  };
  // Buffers a segment that arrived before its author's key or stream definitions, and requests
  // those. If the buffer is full, drops the oldest buffered segment.
  void wait_for_control(const Moment& now, Waiting segment);
  // Removes the segments of `origin` from the buffer, and returns them.
  std::deque<Waiting> take_waiting(const NodeId& origin);
  void put_back(Waiting segment);

  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

 private:
  // For each peer, we remember for at most this many logs which entries the peer can send us.
  static constexpr std::size_t kOffersMax = 4096;
  static constexpr std::size_t kOfferIntervalsMax = 64;

  struct Session {
    std::uint64_t request = 0;
    std::uint64_t durable_bytes = 0;  // bytes committed since we last let the peer send more
    std::size_t unwritten = 0;        // number of pending storage writes
    bool done = false;                // the peer has nothing more to send
    bool progressed = false;
    Instant heard_at;
    Instant news_at;  // when the request began or last brought new entries
    std::map<LogId, IntervalSet> asked = {};
    // After so long without a message, we ask whether the request is still running.
    Duration patience{};
    std::optional<Instant> reminded_at = {};  // set from that question until the next message

    Instant deadline() const { return reminded_at.value_or(heard_at) + patience; }
  };
  using Offer = FetchState::Offer;
  struct Deleted {
    IntervalSet entries;                    // the author has deleted them
    std::map<NodeId, IntervalSet> lacking;  // the entries that each other gateway lacks
  };

  void review_deleted(const Moment& now, const LogId& log);
  // Returns the state of fetching from a peer, or null if the peer is offline.
  FetchState* state_of(const NodeId& peer);
  IntervalSet wanted_of_offer(const LogId& log, const Offer& offer) const;
  IntervalSet not_asked_of_others(const Moment& now, const LogId& log, IntervalSet wanted) const;
  bool add_wants(const Moment& now, const NodeId& peer, FetchState& source, Fetch& fetch);
  void add_offers(const Moment& now, FetchState& source, Fetch& fetch);
  void add_controls(const Moment& now, const NodeId& peer, Fetch& fetch) const;
  void fetch_at(const NodeId& peer, FetchState& source, std::optional<Instant> at);
  bool leaves_to_other(const Moment& now, const NodeId& peer, FetchState& source);
  std::size_t busy_sessions() const;
  void open_session(const Moment& now, const NodeId& peer, FetchState& source);
  void advance_session(const Moment& now, const NodeId& peer, Session& session);
  void close_session(const Moment& now, const NodeId& peer, bool failed);

  Context& c_;
  const ReceiverOptions options_;
  const std::function<bool(const LogId&)> wants_;
  // When to send the next request to each peer, earliest first.
  std::set<std::pair<Instant, NodeId>> fetches_;
  std::map<NodeId, Session> sessions_;  // the running request to each peer
  std::set<NodeId> fetched_;
  std::map<LogId, Deleted> deleted_;
  std::deque<Waiting> waiting_;
  std::size_t waiting_bytes_ = 0;  // total size of the buffered segments
};

}  // namespace dunlin::replication
