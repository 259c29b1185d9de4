#pragma once

#include <map>
#include <vector>

#include "common/core/replication/origin/lost_ranges.h"
#include "common/core/replication/origin/own_tracks.h"

namespace dunlin::replication {

// The entries that this node has lost before gateways had them. Each declaration in track 0 lists
// all ranges of one log.
class OwnLosses {
 public:
  OwnLosses(Context& context, OwnTracks& tracks) : c_(context), tracks_(tracks) {}

  void start(const std::vector<Lost>& declared);

  const std::vector<LostRange>& of(const LogId& log) { return lost_[log]; }
  // Adds a range as add_lost() does. Call bound() before the next declaration.
  void add(const LogId& log, const LostRange& range) { add_lost(lost_[log], range); }
  // Merges ranges until one declaration holds them. `held` are the entries that are still stored.
  void bound(const LogId& log, const IntervalSet& held) {
    bound_lost(lost_[log], held, kLostRangesMax);
  }
  // Forgets the ranges that end after `last`, because the log is truncated there.
  void truncate(const LogId& log, Seq last);

  void declare(const Moment& now, const LogId& log);
  // Declares the losses of a former log again, except those that have moved.
  void repeat(const Moment& now, const LogId& log);

 private:
  Context& c_;
  OwnTracks& tracks_;
  std::map<LogId, std::vector<LostRange>> lost_;
};

}  // namespace dunlin::replication
