#pragma once

#include <limits>

#include "common/series/corrections/rewrite.h"
#include "common/series/follow/follower.h"
#include "gateway/sinks/sink_config.h"

namespace dunlin::gateway {

// What the gateway stores of one log of readings.
struct StoredLog : series::FollowedLog {
  bool excluded = false;  // the sink's filter leaves the device out
};

// Reads the gateway's logs of readings for a sink, with a read-only connection of its own. Not
// thread-safe. Errors are those of storage::open_log_file() and of SQLite.
class StoredLogs {
 public:
  static Result<std::unique_ptr<StoredLogs>> open(const std::string& path, SinkFilter filter);

  // Returns the logs that have new segments since the last call. With `all`, and at the first call,
  // it returns every log. Only such a call shows which entries retention and rollbacks have
  // removed.
  Result<std::vector<StoredLog>> changed(bool all);
  // Makes collect() apply these corrections, from the next changed() on.
  void follow(std::shared_ptr<const series::Corrections> corrections);
  const series::Catalog& catalog() const { return *catalog_; }  // as of the last changed()
  // Returns whether a correction selects a log, be it under the id of a later board.
  bool selects(const series::Correction& correction, const LogId& log) const;
  // Returns whether a stored entry was written before a correction; nothing if it is not stored.
  Result<std::optional<bool>> is_before(const series::FollowedLog& log, Seq seq,
                                        const series::Correction& correction);
  // Returns those of some entries that may lack readings which pass the filter. Only the output
  // has these readings, if anybody. `streams`, if given, narrows the filter.
  Result<IntervalSet> incomplete(const series::FollowedLog& log, const IntervalSet& entries,
                                 const std::set<std::string>* streams = nullptr);
  // Counts how often streams, clocks or names of devices have changed.
  std::uint64_t catalog_version() const { return catalog_version_; }
  std::string name_of(const NodeId& node) const;
  std::span<const series::DeviceName> names_of(const NodeId& node) const;  // see Catalog::Log

  // Returns whether a time anchor of a log may still arrive, because it has provisional times, or
  // its control log has a gap or dates only earlier boots. That may stay so, and counts for a day
  // from the first such call.
  Result<bool> awaits_anchors(const LogId& log, Instant now);

  struct Request {
    series::FollowedLog log;
    IntervalSet wanted;
    // collect() adds these entries even if their readings have no time.
    IntervalSet overdue = {};
    std::size_t weight_max = std::numeric_limits<std::size_t>::max();
    bool values = true;         // false decodes only enough to count readings
    bool with_deleted = false;  // fills Batch::with_deleted
    // Entries that may lack readings of these streams count as unready.
    const std::set<std::string>* whole = nullptr;
    bool shared = false;          // another gateway may deliver the entries whole
    bool awaits_anchors = false;  // readings without a time wait, even if they are overdue
    bool provisional = false;     // readings with provisional times do not wait
    std::size_t segments_max = std::numeric_limits<std::size_t>::max();  // of the whole batch
  };
  struct Collected {
    // The work for an output, in readings. A wide reading or a small segment counts as several.
    // collect() raises it to Request::weight_max when the batch reaches its limit of segments.
    std::size_t weight = 0;
    bool more = false;       // the call stopped at weight_max
    IntervalSet unready;     // entries with readings whose time or stream is still unknown
    IntervalSet gone;        // entries of which history has lost all readings
    bool continues = false;  // as in series::FollowedSegment
    std::string damage;      // why a segment cannot be decoded; its entries are in `unready`
  };
  // Adds the wanted entries of one log to a batch, lowest first. Do not call changed() between two
  // calls for one batch.
  Result<Collected> collect(const Request& request, Batch& batch);

  // Returns the entries of all segments and ranges that may have readings from `time` to `until`.
  Result<Entries> entries_since(UtcMicros time, UtcMicros until = TimeSpan().last);
  // Reports the newest hidden points of each series from `time` on. History does not record why it
  // hides them, so they may also be deleted, or merged without a change. Call changed() first.
  Result<void> find_rewrites(UtcMicros time, const series::OnRewrite& tell);

 private:
  StoredLogs(std::string path, series::Follower follower, SinkFilter filter)
      : path_(std::move(path)), follower_(std::move(follower)), filter_(std::move(filter)) {}
  // Adds a segment's readings to the batch, and returns their weight. Returns nothing if the
  // segment is damaged, or if a time or a stream definition is still unknown.
  std::optional<std::size_t> add(const series::FollowedSegment& segment, const Request& request,
                                 Batch& batch, Collected& out);

  // Returns the present names of those streams of a Lack that pass the filter; "" stands for any.
  std::set<std::string> lacking(const LogId& log, const series::Lack& lack) const;
  // Decodes and corrects a segment. Returns the parts as they were before any was deleted.
  Result<std::vector<series::SegmentRows::Part>> decode(const series::FollowedSegment& segment,
                                                        const series::Catalog::Log& log,
                                                        bool values, series::SegmentRows& rows);

  const std::string path_;
  series::Follower follower_;
  const SinkFilter filter_;
  std::shared_ptr<const series::Catalog> catalog_;
  std::shared_ptr<const series::Corrections> corrections_;
  bool corrections_changed_ = false;
  series::Replacements replaced_;
  Instant next_names_{};  // when to read `replaced_` again
  std::uint64_t catalog_version_ = 0;
  Instant next_load_{};
  struct ControlGap {
    Seq last = 0;
    Instant since{};
  };
  std::map<LogId, ControlGap> control_gaps_;
};

}  // namespace dunlin::gateway
