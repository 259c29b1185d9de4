#pragma once

#include <optional>
#include <utility>

#include "common/core/replication/origin/stream_table.h"
#include "common/core/replication/send/uplink.h"

namespace dunlin::replication {

// Decides when this node needs a fresh set of logs (an epoch), and switches the tracks to it. The
// switch waits until no write runs.
class Epochs {
 public:
  Epochs(Context& context, Uplink& uplink, OwnTracks& tracks, const StreamTable& streams,
         const OriginOptions& options)
      : c_(context), uplink_(uplink), tracks_(tracks), streams_(streams), options_(options) {}

  // Judges whether the stored logs may be a restored copy. Returns whether a new epoch is due.
  bool start();
  // Writes the node's key and name if the logs are new or the name has changed. Call it once the
  // streams have started.
  void introduce(const Moment& now);

  // Asks for a new epoch, because another database has continued this one.
  void begin();
  // These ask for one if this database may be a restored copy. Only a gateway does so for readings.
  void expect_change() { wanted_ = std::exchange(perhaps_copied_, false) || wanted_; }
  void expect_readings() {
    if (c_.role == Role::gateway) expect_change();
  }

  // Switches to a new epoch if one is due. No write may be running.
  void switch_if_due(const Moment& now);
  // Returns how often this run has switched.
  std::uint64_t switches() const { return switches_; }
  // Returns the id of a new epoch once, for the write that must store it.
  std::optional<Epoch> take_fresh() { return std::exchange(fresh_, {}); }
  // Returns whether no other database can have continued the epoch, and no write has yet to take
  // it.
  bool settled() const { return !perhaps_copied_ && !wanted_ && !fresh_; }

 private:
  void cut_opening(const Moment& now, bool with_streams);

  Context& c_;
  Uplink& uplink_;
  OwnTracks& tracks_;
  const StreamTable& streams_;
  const OriginOptions& options_;
  bool wanted_ = false;
  // True on a gateway that started with an existing database, which might be a restored backup.
  // Appending to the old logs could fork them, so its first change or reading starts new logs.
  bool perhaps_copied_ = false;
  std::optional<Epoch> fresh_;
  std::uint64_t switches_ = 0;
};

}  // namespace dunlin::replication
