#pragma once

#include <span>
#include <vector>

#include "common/core/replication/origin/reading_buffer.h"
#include "common/core/replication/origin/room.h"

namespace dunlin::replication {

struct MovePlan;

// Moves the entries of a diverged log into the current logs, for BranchRepair. The write that
// stores them also truncates the diverged log, so each entry is always in exactly one log.
class EntryMover {
 public:
  EntryMover(Context& context, OwnTracks& tracks, const StreamTable& streams, OwnWriter& writer,
             OwnLosses& losses, ReadingBuffer& buffer, Room& room)
      : c_(context),
        tracks_(tracks),
        streams_(streams),
        writer_(writer),
        losses_(losses),
        buffer_(buffer),
        room_(room) {}

  // Prepares to move entries out of a diverged log, and protects that log from deletions until
  // end(). Returns false while the log is current, or earlier changes are not yet durable.
  bool begin(const LogId& log);
  // Moves the entries of a diverged log's newest segment to a current log. An error changes
  // nothing. This and the next function may do nothing yet; begin() tells when to try again.
  // `segments` has that segment first. Older ones may follow, of which some then move with it.
  Result<void> move(const Moment& now, std::span<const StoredSegment> segments,
                    const MovePlan& plan);
  // Truncates a log whose entries after `last` are deleted, and moves their declared losses.
  void move_losses(const Moment& now, const LogId& log, Seq last, const Hash& hash,
                   const MovePlan& plan);
  bool moves(const LogId& log) const { return room_.protects(log); }
  void end() { room_.protect(std::nullopt); }

 private:
  void cut_moved(const Moment& now, const LogId& from, OwnTrack& track, std::vector<Entry> entries,
                 const MovePlan& plan);
  void mark_repeats(const Moment& now, const std::vector<Entry>& entries, const MovePlan& plan);
  void skip_lost(const Moment& now, OwnTrack& track, const LostRange& range, const MovePlan& plan);
  void end_losses(const Moment& now, OwnTrack& track);
  void roll_back(const Moment& now, const Rollback& rollback, std::vector<SegmentRecord> kept);

  Context& c_;
  OwnTracks& tracks_;
  const StreamTable& streams_;
  OwnWriter& writer_;
  OwnLosses& losses_;
  ReadingBuffer& buffer_;
  Room& room_;
};

}  // namespace dunlin::replication
