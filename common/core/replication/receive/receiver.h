#pragma once

#include <map>
#include <optional>
#include <set>

#include "common/base/time/token_bucket.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/replication/receive/ack_schedule.h"
#include "common/core/replication/receive/fetcher.h"
#include "common/core/replication/receive/prepared.h"
#include "common/core/replication/send/forwarder.h"

namespace dunlin::replication {

// Verifies and stores segments of other nodes' logs. After the commit, it notifies the node that
// wrote them (their origin) and the Forwarder. Refused segments are quarantined for inspection.
class Receiver {
 public:
  Receiver(Context& context, Fetcher& fetcher, Forwarder& forwarder, ReceiverOptions options)
      : c_(context),
        options_(options),
        fetcher_(fetcher),
        forwarder_(forwarder),
        ack_schedule_(context.timers) {}

  // Verifies and stores the segments that `peer` sent in `cell`. If `quiet`, it does not answer.
  void on_segments(const Moment& now, const NodeId& peer, CellIndex cell, const Segments& segments,
                   const Prepared& prepared = {}, bool quiet = false);
  // Rebuilds the segment of a Continuation. Returns null if the entry before it is not here.
  std::shared_ptr<const Bytes> complete(const NodeId& origin, const Continuation& continuation);
  // Handles a node's claim that its log extends to `head`, and fetches any missing entries. Returns
  // `too_large` if the LogTable has no room for the log.
  Result<void> on_claim(const Moment& now, const LogId& log, Seq head);
  // Stores the certificate of a node.
  void keep(KnownNode member);
  void on_retire(Retire retire);
  // Retries segments that an operator has released from quarantine.
  void reconsider(const Moment& now, const std::vector<Quarantined>& refused);
  // Verifies and stores a segment from a file, like one from a peer.
  void on_import(const Moment& now, const Import& brought);
  // Handles the result of a storage write. Returns false if this object did not request the write.
  bool on_write_finished(const Moment& now, const WriteFinished& finished);

  // Tells the node `origin` which of its entries we store. If `changed` is given, the report covers
  // only those logs.
  void send_vector(const NodeId& origin, const std::set<LogId>* changed = nullptr);
  // Schedules a signed acknowledgement to the node `origin`. `more_bytes` is the size of its newly
  // stored segments; many bytes bring the acknowledgement forward.
  void sign_soon(const Moment& now, const NodeId& origin, std::size_t more_bytes = 0);
  // Schedules an Ack for logs of other nodes that `agent` has offered.
  void acknowledge_offer(const Moment& now, const NodeId& agent, std::set<LogId> logs);
  // Signs and sends the acknowledgements that are due.
  void sign_acks(Instant due_by);
  // In a group: acknowledges soon all logs that we have of this epoch of a neighbour.
  void acknowledge_epoch(const Moment& now, const NodeId& origin, Epoch epoch);
  // In a group: returns the logs that have got entries since the last call, each with their sender.
  std::map<LogId, NodeId> take_news() { return std::exchange(news_, {}); }

 private:
  // Received segments and related records that go to storage in one Write.
  struct Batch {
    Lane lane = Lane::live;
    CellIndex cell = 0;         // the group of nodes in which the segments arrived
    NodeId from;                // the peer that sent the segments
    std::uint64_t request = 0;  // id of our request that the segments answer; 0: none
    std::vector<SegmentRecord> segments;
    bool imported = false;  // an operator imports the segments from a file and awaits the result
    bool quiet = false;     // the origin wants no answer
    Retire retire;
    std::vector<KnownNode> members;
    std::vector<Quarantined> refused;
    std::vector<std::int64_t> settled;  // ids of the segments to remove from quarantine
    std::size_t bytes = 0;              // total size of the segments
    std::size_t memory = 0;             // bytes in memory until the segments are durable
    std::size_t decoded = 0;            // uncompressed size of all segments that were decoded
  };
  // Segments of one author that have become durable.
  struct Committed {
    std::size_t bytes = 0;
    std::set<LogId> logs;
  };

  Result<void> take(const Moment& now, const std::shared_ptr<const Bytes>& bytes,
                    std::uint64_t request, const Prepared& prepared, Batch& batch);
  Result<bool> verify(const Moment& now, const SegmentHeader& header, const DecodedSegment& decoded,
                      const std::set<LogId>& named, const std::shared_ptr<const Bytes>& bytes,
                      const Prepared& prepared);
  void accept(const Moment& now, DecodedSegment decoded, const std::set<LogId>& named,
              const std::shared_ptr<const Bytes>& bytes, std::uint64_t request, Batch& batch);
  bool lacks_control(const SegmentHeader& header) const;
  IntervalSet valid_news(const SegmentHeader& header, const Revoke::End& end) const;
  bool proven_within(const SegmentHeader& header) const;
  bool has_key(const NodeId& node) const;
  Result<const Bytes*> key_of(const SegmentHeader& header, const DecodedSegment& decoded) const;
  bool vouched_for(const LogId& log, Seq last, const Hash& hash) const;
  Result<void> check_pieces(const LogRecord& log, const SegmentInfo& info) const;
  Result<void> check_lost(const LogId& log, const std::vector<Entry>& entries) const;
  void introduce(const Moment& now, const NodeId& peer, const Segments& segments);
  void retry_waiting(const Moment& now, const NodeId& origin);

  void write(Batch batch);
  std::vector<SegmentRecord> on_stored(const Moment& now, const Batch& batch,
                                       const std::vector<WriteOutcome>& outcomes);
  void on_failed(const Moment& now, const Batch& batch, const Error& error);
  void on_branch(const SegmentInfo& info, const WriteOutcome& outcome);
  void note_push(const Moment& now, const SegmentInfo& info, bool quiet);
  void admit(const Moment& now, const SegmentRecord& segment);
  void acknowledge(const Moment& now, const NodeId& from, const NodeId& origin,
                   const Committed& durable);
  void retired(const Retire& retire);

  void refuse(const Moment& now, const NodeId& peer, const std::shared_ptr<const Bytes>& bytes,
              const Error& error);
  void quarantine(const Moment& now, const NodeId& peer, const std::shared_ptr<const Bytes>& bytes,
                  const Error& error);
  TokenBucket& quarantine_limit(const NodeId& peer);
  bool is_stored(const Bytes& segment) const;

  Context& c_;
  const ReceiverOptions options_;
  Fetcher& fetcher_;
  Forwarder& forwarder_;
  std::map<NodeId, std::set<LogId>> offered_;  // by agent, until its next Ack
  std::map<NodeId, std::set<LogId>> unacked_;  // in a group: the logs of each peer's next Ack
  std::map<LogId, NodeId> news_;
  AckSchedule ack_schedule_;
  std::map<Token, Batch> writes_;  // pending storage writes
  std::size_t writing_bytes_ = 0;  // memory that the pending writes take
  // For each segment that is being written, holds the hash of the entry just before that segment.
  std::map<std::pair<LogId, Seq>, Hash> arriving_;
  std::vector<KnownNode> unkept_;  // certificates whose write failed; the next write retries them
  // Limits the bytes quarantined for each peer. If there are too many peers, the rest share a
  // limit.
  std::map<NodeId, TokenBucket> quarantine_limits_;
};

}  // namespace dunlin::replication
