#pragma once

#include <deque>
#include <limits>
#include <map>
#include <memory>
#include <mutex>

#include "common/base/time/wall_clock.h"
#include "common/core/log/entry.h"
#include "common/node/node_view.h"
#include "common/storage/sqlite.h"

namespace dunlin::node {

// The readings of other nodes that this node lacks, or may lack, at one moment.
struct MissingReadings {
  static constexpr UtcMicros kEver = std::numeric_limits<UtcMicros>::min();
  static constexpr UtcMicros kOpen = std::numeric_limits<UtcMicros>::max();

  struct Gap {
    enum class Kind {
      behind,     // entries are known to exist, and have not arrived
      silent,     // we do not hear the device, so it may have entries that we do not know of
      lost,       // the device has dropped entries, which will never arrive
      scheduled,  // the device sends on a schedule, and its next send is not overdue
      cut,        // in a group: a size limit has dropped the entries, here or at our neighbours
    };
    Kind kind = Kind::behind;
    std::string node, name;  // as queries show them, so those of the successor of a replaced board
    // The times of the stored readings on both sides of the gap, which are not part of it.
    UtcMicros after = kEver, before = kOpen;
    std::uint64_t readings = 0;  // only if they are `lost`; 0 if nobody knows their number
    bool any_stream = false;     // we do not know all the streams of the device yet
    bool operator==(const Gap&) const = default;
  };
  std::vector<Gap> gaps;  // sorted by kind, and then by `after`
  std::string doubt;      // a sentence on why there may be further gaps; "" if there is no reason
  bool stopped = false;   // the node has stopped, so it reports no gaps
  bool operator==(const MissingReadings&) const = default;
};

// Finds the missing readings from the version vectors, the presence of peers, and the Lost records.
// Thread-safe.
class MissingReadingsWatch {
 public:
  // `node` must outlive the watch. `path` is that of log.db.
  MissingReadingsWatch(NodeView& node, std::string path, Role role)
      : node_(node), path_(std::move(path)), role_(role) {}

  // Returns a recent state, which is never null. A query that begins afterwards sees all readings
  // that the state does not list. This may wait for the node's loop. It reuses a state for twenty
  // times as long as it took to compute, so that a large fleet does not slow each query down.
  std::shared_ptr<const MissingReadings> get();
  // Saves the result of get() as a snapshot, and returns its id. Keeps eight distinct snapshots.
  std::string take_snapshot();
  // Returns a snapshot. For an unknown id, returns the current state with `doubt` set.
  std::shared_ptr<const MissingReadings> snapshot(const std::string& id);

 private:
  using Gap = MissingReadings::Gap;
  struct Losses {
    std::uint64_t entries = 0, readings = 0;  // as in the LogStatus for which we read `ranges`
    std::vector<LostRange> ranges;
    UtcMicros declared = 0;  // when the author last declared a loss, by its logical clock
  };

  Result<void> add_gaps(const NodeReport& report, std::vector<Gap>& gaps);
  Result<void> add_awaited(const replication::NodeStatus& node, UtcMicros now,
                           std::vector<Gap>& gaps);
  Result<void> add_lost(const replication::NodeStatus& node, UtcMicros now, std::vector<Gap>& gaps);
  Result<void> add_cut(const replication::NodeStatus& node, UtcMicros now, std::vector<Gap>& gaps);
  Result<std::vector<LostRange>> read_lost(const LogId& log, UtcMicros& declared);
  // Returns the times around some entries of a log in a gap of the kind `behind`.
  // The entry before them was written by the time `written`.
  Result<Gap> gap_of(const LogId& log, Interval entries, UtcMicros written);
  Result<storage::Statement> select(std::string_view sql);

  NodeView& node_;
  const std::string path_;
  const Role role_;
  std::mutex mutex_;
  std::shared_ptr<const MissingReadings> state_;
  std::deque<std::pair<std::string, std::shared_ptr<const MissingReadings>>> snapshots_;
  Instant expires_{};
  const Instant started_ = steady_now();
  std::optional<storage::Connection> db_;  // open only while get() runs
  std::map<LogId, Losses> losses_;
};

}  // namespace dunlin::node
