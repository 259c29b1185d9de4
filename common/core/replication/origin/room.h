#pragma once

#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/core/replication/origin/own_losses.h"
#include "common/core/replication/origin/own_writer.h"

namespace dunlin::replication {

// Keeps this node's logs within the disk limits ("Bounds and loss" in replication.md). It asks
// storage for the oldest segments, has the writer delete them, and declares the unacknowledged ones
// lost.
class Room {
 public:
  Room(Context& context, OwnTracks& tracks, OwnWriter& writer, OwnLosses& losses,
       const OriginOptions& options)
      : c_(context), tracks_(tracks), writer_(writer), losses_(losses), options_(options) {}

  // Call it once the tracks have started.
  void start() { states_.resize(tracks_.data().size()); }

  // Returns `storage_full` if a limit is reached and the track can delete nothing, and
  // `backpressure` while it is deleting.
  Result<void> check_readings(const OwnTrack& track) const;
  // Returns `storage_full` if the disk or the tables' quota has no room for the change.
  Result<void> check_change(const Change& change) const;

  void on_storage_used(StorageUsed used);
  // Handles a list of segments. Returns false if this object did not request it.
  bool on_oldest_listed(const Moment& now, const OldestListed& listed);
  void on_retire(const Moment& now, const std::vector<OldSegment>& segments);
  void on_acks_changed() { stuck_.clear(); }
  // Starts the deletions that the limits demand. Call it when a write has found the disk full.
  void enforce_bounds();

  // Protects one log from deletions while its entries move, or none.
  void protect(const std::optional<LogId>& log) { moving_log_ = log; }
  bool protects(const LogId& log) const { return moving_log_ == log; }
  // Returns whether the disk bound waits for summaries, so that it can delete withheld entries.
  bool take_need_for_summaries() { return std::exchange(needs_summaries_, false); }

 private:
  struct TrackState {
    bool trimming = false;  // waiting for storage to list entries to delete
    bool refusing = false;  // storage is full and no entry may be deleted
    // The overflow policy drop_alternate thins out a log by deleting every other range of entries.
    // This counts the ranges that the current pass over the log has kept.
    std::uint64_t thinned = 0;
  };
  // A pending request for storage to list segments that could be deleted.
  struct Listing {
    // Which entries may be deleted: only acknowledged ones (`acked`), all that the overflow policy
    // allows (`any`), or the next range when old data is being thinned out (`stretch`).
    enum class Kind : std::uint8_t { acked, any, stretch };
    LogId log;
    std::uint64_t bytes = 0;  // how many bytes to delete
    Kind kind = Kind::any;
  };

  // Returns whether the node keeps replaced changes of tables until a gateway acknowledges them.
  bool awaits_acks() const { return c_.role == Role::agent && options_.has_broker; }
  const OwnTrack& owner_of(const LogId& log) const { return tracks_.owner_of(log.track); }
  TrackState& state_of(const OwnTrack& track) { return states_[track.index()]; }
  bool refuses(const OwnTrack& track) const { return states_[track.index()].refusing; }
  std::uint64_t room_lacking(std::uint64_t left_free) const;
  std::uint64_t excess() const;
  std::uint64_t excess_of(const OwnTrack& track) const;
  std::uint64_t held_by(const OwnTrack& track) const;
  std::optional<Seq> first_acked(const LogId& log);
  bool has_withheld();
  void make_room(const OwnTrack& track, std::uint64_t bytes, Listing::Kind kind);
  void list(const OwnTrack& track, const Listing& listing, Seq from);
  void thin(const OwnTrack& track, const LogId& log, std::uint64_t bytes);
  bool let_go(const OldSegment& old);
  void declare_lost(const Moment& now, const LogId& log, const std::vector<OldSegment>& dropped);

  Context& c_;
  OwnTracks& tracks_;
  OwnWriter& writer_;
  OwnLosses& losses_;
  const OriginOptions& options_;
  StorageUsed used_;
  std::vector<TrackState> states_;  // by OwnTrack::index()
  std::map<Token, Listing> listings_;
  std::set<LogId> stuck_;  // logs at a size limit in which no entry may be deleted
  std::optional<LogId> moving_log_;
  bool needs_summaries_ = false;
};

}  // namespace dunlin::replication
