#pragma once

#include <limits>

#include "common/storage/feed.h"
#include "gateway/sinks/sink_config.h"

namespace dunlin::gateway {

// What the gateway stores of one log of readings.
struct StoredLog {
  storage::FeedLog feed;
  IntervalSet held;
  IntervalSet released;   // retention has deleted these entries
  Seq last = kSeqMax;     // later entries are invalid, because the fleet has revoked the device
  bool excluded = false;  // the sink's filter leaves the device out
};

// Reads the gateway's logs of readings for a sink, with a read-only connection of its own. Not
// thread-safe. Errors are those of storage::open_log_files() and of SQLite.
class StoredLogs {
 public:
  static Result<std::unique_ptr<StoredLogs>> open(const std::string& path, SinkFilter filter);

  // Returns the logs that have new segments since the last call. With `all`, and at the first call,
  // it returns every log. Only such a call shows which entries retention and rollbacks have
  // removed.
  Result<std::vector<StoredLog>> changed(bool all);
  // Counts how often streams, clocks or names of devices have changed.
  std::uint64_t catalog_version() const { return catalog_version_; }
  std::string name_of(const NodeId& node) const;

  struct Request {
    storage::FeedLog log;
    IntervalSet wanted;
    // collect() adds these entries even if their readings have no time.
    IntervalSet overdue = {};
    std::size_t weight_max = std::numeric_limits<std::size_t>::max();
    bool values = true;  // false decodes only enough to count readings
  };
  struct Collected {
    // The work for an output, in readings. A wide reading or a small segment counts as several.
    std::size_t weight = 0;
    bool more = false;    // the call stopped at weight_max
    IntervalSet unready;  // entries with readings whose time or stream is still unknown
    std::string damage;   // why a segment cannot be decoded; its entries are in `unready`
  };
  // Adds the wanted entries of one log to a batch, lowest first. Do not call changed() between two
  // calls for one batch.
  Result<Collected> collect(const Request& request, Batch& batch);

  // Returns the entries of all segments that may have readings from this time on.
  Result<Entries> entries_since(UtcMicros time);

 private:
  StoredLogs(storage::LogFiles files, SinkFilter filter)
      : files_(std::move(files)), filter_(std::move(filter)) {}
  const query::Catalog::Log* find(const LogId& log) const;
  Result<StoredLog> read(const storage::FeedLog& log);
  // Adds a segment's readings to the batch, and returns their weight. Returns nothing if the
  // segment is damaged, or if a time or a stream definition is still unknown.
  std::optional<std::size_t> add(const storage::FeedSegment& segment, const Request& request,
                                 Batch& batch, Collected& out);

  storage::LogFiles files_;
  const SinkFilter filter_;
  storage::Feed feed_{files_};
  storage::Statement select_state_;
  std::string branches_;
  std::map<LogId, Seq> control_entries_;  // how many entries of each control log the catalog has
  std::shared_ptr<const query::Catalog> catalog_;
  std::uint64_t catalog_version_ = 0;
  bool stale_ = true;  // the catalog must be loaded again
  Instant next_load_{};
};

}  // namespace dunlin::gateway
