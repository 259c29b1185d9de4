#pragma once

#include <map>
#include <optional>
#include <set>

#include "common/codec/segment_codec.h"
#include "common/replication/context.h"
#include "common/replication/origin_options.h"
#include "common/replication/stream_mapping.h"
#include "common/replication/uplink.h"

namespace dunlin::replication {

// Which kinds of entries this node has written during the present boot.
struct BootTime {
  bool timeless = false;  // readings without UTC
  bool anchored = false;  // a TimeAnchor
};

// Writes this node's own logs. Buffered readings are "cut" into an entry, which gets a sequence
// number and a hash. Entries become signed segments, and durable segments go to the Uplink. No peer
// sees an entry before it is durable, so the number of an entry lost in a crash can be reused.
class Origin {
 public:
  Origin(Context& context, Uplink& uplink, OriginOptions options);

  // Resumes this node's logs from their stored state. A new epoch starts with an Open entry, which
  // holds the node's key and name.
  Result<void> start(const Moment& now, const std::vector<Define>& streams,
                     const std::vector<Lost>& lost, BootTime boot);

  // Buffers readings for the next entry. On error, none of them is stored:
  // - `backpressure`: the buffer is full or old readings are being deleted; retry later.
  // - `storage_full`: a disk limit is reached and the track can delete nothing, or the buffer is
  //   full after a failed write.
  // - `invalid_argument`, `too_large`: the schema or a row is invalid or exceeds a size limit.
  Result<void> append(const Moment& now, const Append& append);
  void flush(const Moment& now);
  // Appends a table change as an entry and starts writing it. The replica outputs Changed when the
  // entry is durable, or was dropped because a new epoch began. Until then, further calls return
  // `backpressure`. An error changes nothing.
  Result<void> change(const Moment& now, const Change& change);

  // Handles the result of a storage write. Returns false if this object did not request the write.
  bool on_write_finished(const Moment& now, const WriteFinished& finished);
  bool on_oldest_listed(const Moment& now, const OldestListed& listed);
  void on_storage_used(StorageUsed used);
  void on_retire(const Moment& now, const std::vector<OldSegment>& segments);

  // Call it when the set of acked entries changes. Schedules writing that set to disk.
  void on_acks_changed(const Moment& now);

  // Starts a new epoch with the next write. Unwritten entries move into the new epoch's logs.
  void begin_epoch(const Moment& now);
  // Prepares to move entries from a diverged log into the present epoch. Returns false while
  // earlier changes are not yet durable. Until end_move(), no entries of `log` are deleted to make
  // room.
  bool begin_move(const LogId& log);
  // Appends the segment's entries beyond `last` to the present epoch and removes them from their
  // log. An error changes nothing.
  Result<void> move(const Moment& now, const StoredSegment& segment, Seq last);
  // Truncates a log after entry `last` without moving any entries to the current epoch.
  void roll_back(const Moment& now, const LogId& log, Seq last, const Hash& hash);
  void end_move() { moving_log_.reset(); }
  // Writes a Seal (an end marker) for each of these logs of earlier epochs, at the given head.
  void end_logs(const Moment& now, const std::vector<Vector::Item>& logs);

  // If readings of this boot lack UTC and UTC is now known, writes a TimeAnchor, which maps time
  // since boot to UTC. Call it after each step.
  void look_at_clock(const Moment& now);
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

 private:
  struct OwnTrack {
    TrackPolicy policy;
    LogId log;
    Seq next_seq = 1;
    Hash hash{};                   // of the last cut entry
    std::vector<Samples> pending;  // readings that are not cut yet
    std::size_t pending_readings = 0;
    std::size_t pending_bytes = 0;                  // upper bound of their canonical size
    std::map<std::string, SourcePosition> reached;  // positions of the sources, as of `pending`
    std::optional<Instant> flush_at;
    Chain cut;                       // entries that storage does not have yet
    Ticket pending_ticket = 0;       // first append in `pending`; 0: none
    Ticket cut_ticket = 0;           // first append in `cut`; 0: none
    std::optional<Instant> cut_due;  // when the first entry in `cut` should be written
    bool trimming = false;           // storage was asked which entries could go
    bool refusing = false;           // at a bound, and no entry may go
    std::uint64_t thinned = 0;       // stretches that drop_alternate has kept in this round
  };
  // A storage write in progress. Only one runs at a time, so a failure cannot leave a gap in a log.
  // Entries created meanwhile go into the next write.
  struct OwnWrite {
    Token token = 0;
    std::vector<SegmentRecord> segments;
    std::vector<Release> releases;
    std::vector<Rollback> rollbacks;
    std::vector<ReadSource> sources;
    std::optional<Epoch> epoch;
    std::size_t canonical_bytes = 0;
    Ticket first_ticket = 0;     // 0: it has no appends
    std::optional<Instant> due;  // when its first readings should have been written
    bool late = false;           // a notice has reported the delay
  };
  Result<void> take(const Moment& now, const Append& append);
  OwnTrack& track_for(const std::string& stream);
  Samples& pending_samples(OwnTrack& track, std::uint64_t stream, std::size_t fields,
                           std::optional<std::uint64_t> boot);
  void cut_pending(const Moment& now, OwnTrack& track);
  void cut_entry(const Moment& now, OwnTrack& track, std::vector<Op> ops);
  bool has_work() const;
  void switch_epoch(const Moment& now);
  void cut_again(const Moment& now, OwnTrack& track, std::vector<Op> ops);
  void start_write(const Moment& now);
  Result<OwnWrite> build_write();
  void take_cut(OwnTrack& track, OwnWrite& write);
  void start_relief();
  void emit(const OwnWrite& write);
  void on_write_failed(const Moment& now, const Error& error);
  void became_durable(const OwnWrite& write, const std::vector<WriteOutcome>& outcomes);
  void report_durable();
  // A pending request for storage to list segments that could be deleted.
  struct Listing {
    // Selects the entries to delete. `acked`: only entries that enough gateways store. `any`: all
    // that the track's overflow policy allows. `stretch`: the range that thin() has chosen.
    enum class Kind { acked, any, stretch };
    LogId log;
    std::uint64_t bytes = 0;  // to delete
    Kind kind = Kind::any;
  };
  std::uint64_t room_lacking(std::uint64_t left_free) const;
  std::uint64_t excess() const;
  std::uint64_t excess_of(const OwnTrack& track) const;
  std::uint64_t held_by(const OwnTrack& track) const;
  std::optional<Seq> first_acked(const LogId& log);
  void look_after_room();
  void make_room(OwnTrack& track, std::uint64_t bytes, Listing::Kind kind);
  void list(OwnTrack& track, const Listing& listing, Seq from);
  void thin(OwnTrack& track, const LogId& log, std::uint64_t bytes);
  const OwnTrack& owner_of(const LogId& log) const;
  OwnTrack& owner_of(const LogId& log);
  bool let_go(const OldSegment& old);
  void declare_lost(const Moment& now, const LogId& log, const std::vector<OldSegment>& dropped);

  Context& c_;
  Uplink& uplink_;
  OriginOptions options_;
  OwnTrack control_;
  std::vector<OwnTrack> tracks_;   // the configured ones, and that of the tables
  std::optional<Changed> change_;  // cut and not durable yet
  std::map<std::string, StreamMapping> streams_;
  std::vector<Define> defines_;  // of this epoch
  std::uint64_t last_stream_id_ = 0;
  BootTime boot_;
  std::size_t unwritten_bytes_ = 0;  // canonical size of all pending, cut and written entries
  std::optional<OwnWrite> write_;
  // A write of deletions that makes room after `write_` found the disk full.
  std::optional<OwnWrite> relief_;
  Instant wrote_at_{};  // time of the last write
  std::map<std::string, SourcePosition>
      reached_;                // positions of the sources, as of the cut entries
  std::size_t cut_bytes_ = 0;  // canonical size of the cut entries
  bool write_failed_ = false;  // `write_` or `relief_` waits for retry_at_
  bool disk_full_ = false;     // the reason of the failure
  Instant retry_at_{};
  Duration retry_after_{};
  bool epoch_wanted_ = false;
  // True on a gateway that started with an existing database, which might be a restored backup.
  // Appending to the old logs could fork them, so the first table change begins a new epoch.
  bool perhaps_copied_ = false;
  std::optional<Epoch> fresh_epoch_;  // for the next write
  std::vector<Rollback> rollbacks_;
  std::vector<SegmentRecord> kept_;  // entries before the end of a rollback, in a new segment
  bool move_pending_ = false;        // an epoch or a rollback is not durable yet
  std::optional<LogId> moving_log_;  // a log whose segments move, one after the other
  std::vector<Release> releases_;
  std::map<LogId, IntervalSet> leaving_;  // in releases_ or in a write under way
  std::optional<Instant> acks_due_;       // deadline for writing the acked entries to disk
  Ticket last_ticket_ = 0;
  Ticket durable_ticket_ = 0;
  StorageUsed used_;
  std::map<Token, Listing> listings_;
  std::map<LogId, std::vector<LostRange>> lost_;  // declared for each own log
  std::set<LogId> stuck_;                         // logs at a bound that may not delete any entry
};

}  // namespace dunlin::replication
