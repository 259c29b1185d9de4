#pragma once

#include <map>
#include <optional>
#include <set>
#include <span>

#include "common/core/codec/lineage.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/replication/context.h"
#include "common/core/replication/link/summary_table.h"
#include "common/core/replication/origin/origin_options.h"
#include "common/core/replication/origin/sparse_stream.h"
#include "common/core/replication/send/uplink.h"

namespace dunlin::replication {

struct MovePlan;

// Writes this node's own logs. Buffered readings are "cut" into an entry, which gets a sequence
// number and a hash. Entries become signed segments, and durable segments go to the Uplink. No peer
// sees an entry before it is durable, so the number of an entry lost in a crash can be reused.
class Origin {
 public:
  Origin(Context& context, Uplink& uplink, OriginOptions options);

  // Resumes this node's logs from their stored state. If no logs are stored, writes a first entry
  // with the node's key and name.
  Result<void> start(const Moment& now, const std::vector<Define>& streams,
                     const std::vector<Lost>& lost, std::vector<UnanchoredBoot> unanchored);

  // Buffers readings for the next entry. On error, none of them is stored:
  // - `backpressure`: the buffer is full or old readings are being deleted; retry later.
  // - `storage_full`: a disk limit is reached and the track can delete nothing, or the buffer is
  //   full after a failed write.
  // - `invalid_argument`, `too_large`: the schema or a row is invalid or exceeds a size limit.
  Result<void> append(const Moment& now, const Append& append);
  // Returns whether the log has this stream, or may get it within the inputs' share.
  bool admits(const std::string& stream, bool may_be_new) const;
  void flush(const Moment& now);
  // Appends a table change as an entry and starts writing it. The replica outputs Changed when the
  // entry is durable, or was dropped because the node switched to new logs. Until then, further
  // calls return `backpressure`. An error changes nothing.
  Result<void> change(const Moment& now, const Change& change);

  // Return how many entries this run has made, and how many of those are durable.
  std::uint64_t entries_cut() const { return entries_cut_; }
  std::uint64_t entries_stored() const { return entries_stored_; }

  // Returns the definition with this id, or null if it is unknown or can have no summaries.
  const Define* withheld_stream(std::uint64_t id);
  // Writes the summaries of withheld `entries` in one commit. If the log refuses some, it releases
  // the entries instead.
  void add_summaries(const Moment& now, const LogId& log, Interval entries,
                     std::vector<SummaryRows> summaries);
  // Returns whether the disk bound waits for summaries, so that it can delete withheld entries.
  bool take_need_for_summaries() { return std::exchange(needs_summaries_, false); }

  // Handles the result of a storage write. Returns false if this object did not request the write.
  bool on_write_finished(const Moment& now, const WriteFinished& finished);
  bool on_oldest_listed(const Moment& now, const OldestListed& listed);
  void on_storage_used(StorageUsed used);
  void on_retire(const Moment& now, const std::vector<OldSegment>& segments);

  // Call it when gateways have acknowledged other entries than before. Schedules storing that
  // state.
  void on_acks_changed(const Moment& now);
  // Stores the acknowledgements without the usual delay.
  void store_acks(const Moment& now) { acks_due_ = now.mono; }

  // Begins a new epoch if this database may be a restored copy, as each change does.
  void expect_change(const Moment& now);
  // Switches to a fresh set of logs (a new epoch) with the next write. Unwritten entries move into
  // the new logs.
  void begin_epoch(const Moment& now);
  // Returns whether the present epoch is durable, and no other database can have continued it.
  bool owns_epoch() const {
    return !perhaps_copied_ && !epoch_wanted_ && !fresh_epoch_ && !(write_ && write_->epoch);
  }
  // Returns the newest lineage that an own log has got since the start.
  std::optional<Lineage> run_in(const LogId& log) const;
  // Returns the last entry of a log from before the start; kSeqMax if none has followed.
  Seq inherited(const LogId& log) const;
  // Returns whether this entry was written since the start.
  bool wrote(const LogId& log, Seq seq) const { return seq > inherited(log); }
  // Returns whether the current logs have this schema under this id.
  bool defines(const Define& define) const;
  // Prepares to move entries out of a diverged log, and protects that log from deletions until
  // end_move(). Returns false while the log is current, or earlier changes are not yet durable.
  bool begin_move(const LogId& log);
  // Moves the entries of a diverged log's newest segment to a current log. An error changes
  // nothing. This and the next function may do nothing yet; begin_move() tells when to try again.
  // `segments` has that segment first. Older ones may follow, of which some then move with it.
  Result<void> move(const Moment& now, std::span<const StoredSegment> segments,
                    const MovePlan& plan);
  // Truncates a log whose entries after `last` are deleted, and moves their declared losses.
  void move_losses(const Moment& now, const LogId& log, Seq last, const Hash& hash,
                   const MovePlan& plan);
  bool moves(const LogId& log) const { return moving_log_ == log; }
  void end_move() { moving_log_.reset(); }
  // Closes old logs of this node by recording the last entry of each. Starts any pending write.
  void end_logs(const Moment& now, const std::vector<Vector::Item>& logs);

  // Once the clock is synchronised, writes the anchors that readings with provisional times need.
  // Call it after each step.
  void check_clock(const Moment& now);
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

 private:
  // Returns whether the node keeps replaced changes of tables until a gateway acknowledges them.
  bool awaits_acks() const { return c_.role == Role::agent && options_.has_broker; }

  struct OwnTrack {
    TrackPolicy policy;
    LogId log;
    Seq next_seq = 1;
    Hash hash{};                                       // chain hash of the newest entry
    std::vector<Samples> pending;                      // buffered readings that are in no entry yet
    std::int64_t import = 0;                           // as in the Append of the buffered readings
    std::string imported_stream;                       // their stream, if `import` is not 0
    std::map<std::string, std::uint64_t> pending_ids;  // the last definition of each stream
    std::size_t pending_readings = 0;
    std::size_t pending_bytes = 0;  // upper bound of the buffered readings' encoded size
    // For each input source, such as a file, the read position after the last buffered reading.
    std::map<std::string, SourcePosition> reached;
    std::optional<Instant> flush_at;
    Chain cut;                  // entries that storage does not have yet
    Ticket pending_ticket = 0;  // id of the oldest append that is still buffered; 0: none
    Ticket cut_ticket = 0;      // id of the oldest append whose entry waits for a write; 0: none
    IntervalSet pending_rows, cut_rows;  // by their numbers; see Append::first_row
    std::optional<Instant> cut_due;      // when the oldest unwritten entry should be written
    bool trimming = false;               // waiting for storage to list entries to delete
    bool refusing = false;               // storage is full and no entry may be deleted
    // The overflow policy drop_alternate thins out a log by deleting every other range of entries.
    // This counts the ranges that the current pass over the log has kept.
    std::uint64_t thinned = 0;
    bool in_run = false;                // a new entry needs no lineage
    std::optional<EntryId> next_moved;  // a moved entry with this id needs none
    Seq lineage_at = 1;                 // the entry of track 0 with the newest lineage
    std::optional<Hash> after_loss;     // the hash before `cut`, if moved losses precede it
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
    std::optional<Bytes> link;
    IntervalSet rows;               // as in Write
    std::uint64_t entries_cut = 0;  // when the write began
    std::size_t canonical_bytes = 0;
    Ticket first_ticket = 0;     // id of the oldest append that this write stores; 0: none
    std::optional<Instant> due;  // the flush deadline of the write's oldest readings
    bool late = false;           // we have already logged that this write is late
  };
  Result<void> take(const Moment& now, const Append& append);
  Result<void> buffer(const Moment& now, const Append& append, OwnTrack& home,
                      std::optional<std::uint64_t> boot);
  Result<void> buffer_sparse(const Moment& now, const Append& append, SparseStream& stream,
                             OwnTrack& home, std::optional<std::uint64_t> boot);
  // The rows [begin, end) of `rows`, which are those of an Append from `origin` on.
  struct RowRun {
    const StreamMapping& mapping;
    const Rows& rows;
    const std::vector<std::size_t>& sizes;
    std::size_t begin, end, origin;
  };
  void add_rows(const Moment& now, const Append& append, const RowRun& run, OwnTrack& home,
                std::optional<std::uint64_t> boot);
  void add_definition(const Moment& now, const StreamMapping& mapping);
  void resume_sparse(const std::vector<Define>& streams);
  Result<void> check_quota(const Append& append, std::size_t cost, bool sparse);
  void charge(const Define& define);
  OwnTrack& track_for(const std::string& stream);
  bool withholds(const Append& append, const OwnTrack& home, const Define& define);
  Samples& pending_samples(OwnTrack& track, const Define& define,
                           std::optional<std::uint64_t> boot);
  void write_anchors(const Moment& now);
  void mark_unconfirmed(const Moment& now);
  void mark_misdated(const Moment& now);
  void mark_approximate(const Moment& now, TimeSpan times, Duration anchor_offset);
  void cut_former_anchors(const Moment& now, TimeAnchor anchor, const std::set<Epoch>& epochs);
  void cut_pending(const Moment& now, OwnTrack& track);
  Samples import_mark(const OwnTrack& track) const;
  void cut_entry(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                 std::optional<EntryId> moved = {});
  bool has_work() const;
  void switch_epoch(const Moment& now);
  void cut_again(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                 std::optional<EntryId> moved = {});
  void advance(const Moment& now, OwnTrack& track, Seq entries, std::optional<EntryId> moved);
  void skip_lost(const Moment& now, OwnTrack& track, const LostRange& range, const MovePlan& plan);
  void end_losses(const Moment& now, OwnTrack& track);
  void mark_repeats(const Moment& now, const std::vector<Entry>& entries, const MovePlan& plan);
  void repeat_losses(const Moment& now, const LogId& log);
  void roll_back(const Moment& now, const LogId& log, Seq last, const Hash& hash);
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
    // Which entries may be deleted: only acknowledged ones (`acked`), all that the overflow policy
    // allows (`any`), or the next range when old data is being thinned out (`stretch`).
    enum class Kind { acked, any, stretch };
    LogId log;
    std::uint64_t bytes = 0;  // how many bytes to delete
    Kind kind = Kind::any;
  };
  std::uint64_t room_lacking(std::uint64_t left_free) const;
  std::uint64_t excess() const;
  std::uint64_t excess_of(const OwnTrack& track) const;
  std::uint64_t held_by(const OwnTrack& track) const;
  std::optional<Seq> first_acked(const LogId& log);
  void enforce_bounds();
  bool has_withheld();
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
  std::vector<OwnTrack> tracks_;   // one log per configured track, then the logs of table changes
  std::optional<Changed> change_;  // a table change whose entry is not durable yet
  // A stream of a former epoch has the id 0 until the current logs define it.
  std::map<std::pair<std::string, std::string>, StreamMapping> streams_;  // by name and token
  // These streams no longer use their mapping in `streams_`.
  std::map<std::pair<std::string, std::string>, SparseStream> sparse_;
  std::vector<Define> defines_;   // the stream definitions in the current logs
  std::size_t defines_cost_ = 0;  // their definition_cost(), and that of the streams with the id 0
  // The same by token. Tokens and points also pay for former epochs, so that a restart gives no
  // new share.
  std::map<std::string, std::size_t> token_costs_;
  std::set<Hash> token_schemas_;  // a schema of several tokens counts once in `defines_cost_`
  std::uint64_t last_stream_id_ = 0;
  std::map<std::uint64_t, bool> has_summaries_;  // caches summary_schema(), by the stream's id
  bool needs_summaries_ = false;
  std::uint64_t entries_cut_ = 0, entries_stored_ = 0;
  Instant started_{};
  // The boots of earlier runs whose readings wait for an anchor, oldest first.
  std::vector<UnanchoredBoot> unanchored_;
  std::optional<Duration> unconfirmed_offset_;  // the last Moment's, if its clock was unchecked
  std::optional<Instant> marked_until_;         // mark_unconfirmed() has covered this run that far
  bool has_provisional_ = false;      // this run has taken readings with provisional times
  std::optional<TimeAnchor> anchor_;  // of this boot
  bool anchored_ = false;             // this run has written `anchor_` into the current logs
  std::size_t unwritten_bytes_ = 0;   // encoded size of all readings that are not durable yet
  std::optional<OwnWrite> write_;
  // A separate write that only frees disk space, after the regular write failed on a full disk.
  std::optional<OwnWrite> relief_;
  Instant wrote_at_{};
  // For each input source, such as a file, the read position that the next write must store.
  std::map<std::string, SourcePosition> reached_;
  std::size_t cut_bytes_ = 0;  // encoded size of the entries that wait for a write
  bool write_failed_ = false;  // a write has failed and waits for its retry
  bool disk_full_ = false;     // the write failed because the disk was full
  Instant retry_at_{};
  Duration retry_after_{};
  bool epoch_wanted_ = false;
  // True on a gateway that started with an existing database, which might be a restored backup.
  // Appending to the old logs could fork them, so its first change or reading starts new logs.
  bool perhaps_copied_ = false;
  std::optional<Epoch> fresh_epoch_;    // id of a new set of logs, which the next write must store
  std::map<LogId, Seq> first_written_;  // by the present run
  std::map<LogId, Lineage> runs_;       // see run_in()
  std::vector<Rollback> rollbacks_;
  // When a log is truncated within a segment, the entries that stay wait here to be stored again.
  std::vector<SegmentRecord> kept_;
  bool move_pending_ = false;  // a switch to new logs, or a log's truncation, is not durable yet
  std::optional<LogId> moving_log_;  // the diverged log whose entries are being moved
  std::vector<Release> releases_;
  std::map<LogId, IntervalSet> leaving_;  // entries whose deletion is queued or being written
  std::optional<Instant> acks_due_;       // when we next save the acknowledgements to disk
  Ticket last_ticket_ = 0;
  Ticket durable_ticket_ = 0;
  StorageUsed used_;
  std::map<Token, Listing> listings_;
  std::map<LogId, std::vector<LostRange>> lost_;  // the entries that this node has declared lost
  std::set<LogId> stuck_;  // logs at a size limit in which no entry may be deleted
};

}  // namespace dunlin::replication
