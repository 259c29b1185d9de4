#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/core/replication/origin/epochs.h"

namespace dunlin::replication {

// Commits the entries of the tracks as signed segments, together with deletions, truncations and
// acknowledgements. It passes durable segments to the Uplink. Only one write runs at a time, and a
// failed one is retried with the same bytes. So a failure cannot leave a gap in a log.
class OwnWriter {
 public:
  OwnWriter(Context& context, Uplink& uplink, OwnTracks& tracks, const StreamTable& streams,
            Epochs& epochs)
      : c_(context), uplink_(uplink), tracks_(tracks), streams_(streams), epochs_(epochs) {}

  // Starts a write if there is work, no write runs, and the last one began long enough ago. Call it
  // after cutting entries or queuing a deletion.
  void write_if_due(const Moment& now);
  // Does the same without the pause between writes, because a caller waits.
  void write_now(const Moment& now);
  // Switches to a new epoch with the next write.
  void begin_epoch(const Moment& now);
  // Truncates a log with the next write. `kept` stores the entries again that stay of a segment.
  void roll_back(const Moment& now, const Rollback& rollback, std::vector<SegmentRecord> kept);
  // Queues a deletion for the next write. Returns false if it is already queued or being written.
  bool release(const Release& release);

  // Call it when gateways have acknowledged other entries than before. Schedules storing that
  // state.
  void on_acks_changed(const Moment& now);
  // Stores the acknowledgements without the usual delay.
  void store_acks(const Moment& now) { acks_due_ = now.mono; }

  enum class Finished : std::uint8_t {
    foreign,  // this object did not request the write
    retrying,
    disk_full,  // it will retry, too
    stored      // the caller should start the next write
  };
  Finished on_write_finished(const Moment& now, const WriteFinished& finished);
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

  bool failed() const { return failed_; }        // a write waits for its retry
  bool disk_full() const { return disk_full_; }  // that was the reason of the last failure
  // Returns whether the disk is full, and no write is freeing space yet.
  bool needs_relief() const { return disk_full_ && !relief_; }
  bool stores_epoch() const { return write_ && write_->epoch; }
  // Returns whether begin_epoch() or roll_back() is not durable yet.
  bool rearranges() const { return rearranges_; }
  // Return whether a deletion is queued or being written, in any log or in this one.
  bool deletes() const;
  bool deletes(const LogId& log) const;
  // Returns the stored entries of a log that no such deletion takes.
  IntervalSet staying(const LogId& log) const;
  // These describe the entries that are being written.
  std::size_t bytes() const;  // their encoded size
  Ticket first_ticket() const { return write_ ? write_->appended.first_ticket : 0; }
  // Returns how many of OwnTracks::entries_cut() are durable.
  std::uint64_t entries_stored() const { return entries_stored_; }

 private:
  struct OwnWrite : Changes {
    Token token = 0;
    Appended appended;
    std::uint64_t entries_cut = 0;  // when the write began
    std::size_t canonical_bytes = 0;
    bool late = false;  // we have already logged that this write is late
  };
  bool has_work() const;
  bool has_bulk() const;
  Result<void> build(std::vector<SegmentRecord>& segments);
  void start_write(const Moment& now);
  void start_relief(OwnWrite& failed);
  void emit(const OwnWrite& write);
  void on_failed(const Moment& now, const Error& error);
  void became_durable(const OwnWrite& write, const std::vector<WriteOutcome>& outcomes);
  std::optional<Instant> late_at() const;

  Context& c_;
  Uplink& uplink_;
  OwnTracks& tracks_;
  const StreamTable& streams_;
  Epochs& epochs_;
  std::optional<OwnWrite> write_;
  // A separate write that only frees disk space, after the regular write failed on a full disk.
  std::optional<OwnWrite> relief_;
  Instant wrote_at_{};
  bool failed_ = false, disk_full_ = false, rearranges_ = false;
  Instant retry_at_{};
  Duration retry_after_{};
  std::uint64_t entries_stored_ = 0;
  // The next write takes these.
  std::vector<Rollback> rollbacks_;
  std::vector<SegmentRecord> kept_;
  std::vector<Release> releases_;
  std::optional<Instant> acks_due_;
  std::map<LogId, IntervalSet> leaving_;  // entries whose deletion is queued or being written
};

}  // namespace dunlin::replication
