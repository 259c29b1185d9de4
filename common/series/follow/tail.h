#pragma once

#include <deque>
#include <set>
#include <utility>

#include "common/series/catalog.h"
#include "common/series/follow/follower.h"
#include "common/series/reading.h"

namespace dunlin::series {

// Follows a database like `tail -f`. It returns each reading that is stored after open() once,
// including old readings that arrive late. It follows the corrections that exist by then.
// Not thread-safe.
class Tail {
 public:
  // An empty `stream` selects all streams. Returns the errors of Reader::open().
  static Result<std::shared_ptr<Tail>> open(const std::string& path, std::string stream);
  // Like open() for all streams, but names the author of a reading even if it was replaced.
  // It also returns the summaries of withheld readings.
  static Result<std::shared_ptr<Tail>> open_by_author(const std::string& path);
  // Like open_by_author(), but reads one track of each node, and begins with the stored readings.
  static Result<std::shared_ptr<Tail>> open_track(const std::string& path, Track track);

  // Reads only the logs of these nodes from now on. The readings of any other node stay unread
  // until a later call names that node.
  void select(std::set<NodeId> nodes);
  // Skips the stored readings of each log that select() has kept waiting since before the previous
  // call. Call it at intervals, to limit how long readings wait.
  void skip_waiting();

  // Returns the new readings of at most one segment, and never waits.
  Result<std::vector<Reading>> next();
  // Returns whether stored segments may still be unread, so that the caller should call next()
  // again without waiting.
  bool has_more() const { return !changed_.empty(); }
  // Returns the streams of which readings were gone before next() got to them, since the previous
  // call. Each has the latest time that these readings may have had.
  std::map<std::string, UtcMicros> take_missed() { return std::exchange(missed_, {}); }
  // Returns the streams of which a gateway got summaries in place of readings, since the previous
  // call.
  std::set<std::string> take_withheld() { return std::exchange(withheld_, {}); }

 private:
  Tail(Follower follower, const std::string& path) : follower_(std::move(follower)), watch_(path) {}
  Result<void> find_changes();
  // Returns whether the definitions of the entries' streams have arrived.
  static bool is_defined(const Catalog::Log* log, const std::vector<Entry>& entries);
  bool wants(const Catalog::Shape& shape) const;
  void note_missed(const Catalog::Log& log, const FollowedSegment& segment);
  Result<std::vector<Reading>> readings_of(const Catalog& catalog, const Catalog::Log& log,
                                           const FollowedSegment& segment,
                                           const std::vector<Entry>& entries);

  Follower follower_;
  CorrectionWatch watch_;
  std::shared_ptr<const Corrections> corrections_;
  std::map<std::string, UtcMicros> missed_;
  std::set<std::string> withheld_;
  std::string stream_;
  std::optional<Track> track_;
  bool summaries_ = false;
  std::optional<std::set<NodeId>> selected_;  // nothing selects all nodes
  Replacements replaced_;                     // as they were at open()
  std::uint64_t catalog_version_ = 0;
  std::map<LogId, IntervalSet> taken_;
  std::deque<FollowedLog> changed_;
  std::map<LogId, FollowedLog> undefined_;   // logs that wait for a stream's definition
  std::map<LogId, FollowedLog> unselected_;  // changed logs of nodes that are not selected
  std::set<LogId> waited_;  // the logs of `unselected_` that skip_waiting() has seen before
};

}  // namespace dunlin::series
