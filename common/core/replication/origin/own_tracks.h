#pragma once

#include <map>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "common/core/codec/lineage.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/replication/context.h"
#include "common/core/replication/origin/origin_options.h"

namespace dunlin::replication {

// Says which appends the readings of some entries come from.
struct Appended {
  Ticket first_ticket = 0;          // of the oldest append; 0: none
  IntervalSet rows = {};            // by their numbers; see Append::first_row
  std::optional<Instant> due = {};  // the flush deadline of the oldest readings

  void add(const Appended& other);
};
// For each input source, such as a file, the read position after its last reading.
using SourcePositions = std::map<std::string, SourcePosition>;

// The end of one current log of this node. Only OwnTracks changes it.
class OwnTrack {
 public:
  const TrackPolicy& policy() const { return policy_; }
  const LogId& log() const { return log_; }
  // Returns the track's place in OwnTracks::data(). Other parts keep their state by this index.
  std::size_t index() const { return index_; }
  Seq next_seq() const { return next_seq_; }
  const Hash& hash() const { return hash_; }  // of the newest entry
  // Returns the entries that wait for a write.
  const Chain& cut() const { return cut_; }
  // Returns whether the log ends with a gap of OwnTracks::skip_lost().
  bool ends_with_gap() const { return after_loss_ && cut_.empty(); }

 private:
  friend class OwnTracks;

  TrackPolicy policy_;
  std::size_t index_ = 0;
  LogId log_;
  Seq next_seq_ = 1;
  Hash hash_{};
  Chain cut_;
  Appended appended_;                  // of `cut_`
  bool in_run_ = false;                // a new entry needs no lineage
  std::optional<EntryId> next_moved_;  // a moved entry with this id needs none
  Seq lineage_at_ = 1;                 // the entry of track 0 with the newest lineage
  std::optional<Hash> after_loss_;     // the hash before `cut_`, if moved losses precede it
};

// This node's current logs. Operations are "cut" into an entry, which gets a sequence number, a
// hash and a lineage. The entry then waits here until a write takes it.
class OwnTracks {
 public:
  explicit OwnTracks(Context& context) : c_(context) {}

  // Continues the stored logs. Adds the built-in tracks to the `configured` ones.
  void start(const std::vector<TrackPolicy>& configured);

  OwnTrack& control() { return control_; }
  // Returns all other tracks, the configured ones first. They keep their addresses.
  std::span<OwnTrack> data() { return data_; }
  std::span<const OwnTrack> data() const { return data_; }
  // Returns the data track with this number. Falls back to the first one, whose limits also apply
  // to a track that was removed from the configuration.
  OwnTrack& owner_of(Track track);

  // The operations of an entry must be within kEntryOpsBytesMax. An entry that moves out of a
  // diverged log keeps its id `moved`.
  void cut(const Moment& now, OwnTrack& track, std::vector<Op> ops,
           std::optional<EntryId> moved = {});
  void cut_control(const Moment& now, Op op);
  // Cuts readings. The write that takes them also stores the positions `reached`.
  void cut_readings(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                    const Appended& appended, const SourcePositions& reached);
  // Cuts the operations of an old entry. Omits the node's key and stream definitions, because the
  // current logs already begin with those, and the old lineage.
  void cut_again(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                 std::optional<EntryId> moved = {});
  // Cuts an anchor for each of these epochs that is a former one.
  void cut_former_anchors(const Moment& now, TimeAnchor anchor, const std::set<Epoch>& epochs);
  // Makes an append without readings wait for the unwritten entries of track 0.
  void await_control(Ticket ticket) { control_.appended_.add({ticket}); }

  // Cuts a change of the tables. Requires !has_change(). The replica outputs Changed after
  // on_stored() or start_over().
  void cut_change(const Moment& now, OwnTrack& track, const TableOp& op);
  bool has_change() const { return change_.has_value(); }
  bool change_awaits_write() { return change_ && !owner_of(change_->log.track).cut_.empty(); }
  void on_stored(const SegmentInfo& segment);

  // Declares that new entries need no lineage, because they are the first ones of their epoch.
  void begin_runs();
  // Points a track to its empty log of the present epoch, and returns its unwritten entries. A
  // change of the tables is dropped instead.
  std::vector<Entry> start_over(OwnTrack& track);

  // Returns an id that begins a new run at the track's next entry.
  EntryId fresh_id(const OwnTrack& track) const;
  // Writes the lineage of the next entries, which have moved and were first written at `clocks`.
  void describe_moved(const Moment& now, OwnTrack& track, EntryId id,
                      const std::vector<Hlc>& clocks);
  // Cuts the next of those entries, as cut_again() does.
  void cut_described(const Moment& now, OwnTrack& track, std::vector<Op> ops) {
    cut_again(now, track, std::move(ops), track.next_moved_);
  }
  // Begins a gap for lost entries that end with the hash `after`. No entry may wait for a write.
  static void skip_lost(OwnTrack& track, const Hash& after) {
    track.after_loss_ = track.hash_ = after;
  }
  // Uses up sequence numbers. Writes their lineage, unless their ids follow from the last one.
  void advance(const Moment& now, OwnTrack& track, Seq entries, std::optional<EntryId> moved);

  // Returns the newest lineage that an own log has got since the start.
  std::optional<Lineage> run_in(const LogId& log) const;
  // Returns the last entry of a log from before the start; kSeqMax if none has followed.
  Seq inherited(const LogId& log) const;
  // Returns whether this entry was written since the start.
  bool wrote(const LogId& log, Seq seq) const { return seq > inherited(log); }
  // Returns how many entries this run has made.
  std::uint64_t entries_cut() const { return entries_cut_; }

  // These describe the entries that wait for a write.
  bool has_cut() const { return cut_bytes_ > 0; }
  std::size_t cut_bytes() const { return cut_bytes_; }  // their encoded size
  Ticket first_ticket() const;                          // as in Appended

  // Adds a track's waiting entries to `out`, as signed segments. They follow the last segment of
  // the log in `out`, or else the stored log. An error changes nothing.
  Result<void> build(const OwnTrack& track, std::vector<SegmentRecord>& out);
  // Forgets the waiting entries after build(), and returns their encoded size.
  std::size_t take(OwnTrack& track, Appended& appended);
  std::vector<ReadSource> take_sources();

 private:
  void open(OwnTrack& track);
  Hash stored_hash(const LogId& log);
  void write_lineage(const Moment& now, OwnTrack& track, const Lineage& lineage, Op op);

  Context& c_;
  OwnTrack control_;
  std::vector<OwnTrack> data_;
  std::optional<Changed> change_;  // a table change whose entry is not durable yet
  SourcePositions reached_;
  std::uint64_t entries_cut_ = 0;
  std::size_t cut_bytes_ = 0;
  std::map<LogId, Seq> first_written_;  // by the present run
  std::map<LogId, Lineage> runs_;       // see run_in()
};

}  // namespace dunlin::replication
