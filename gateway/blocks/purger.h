#pragma once

#include <stop_token>

#include "common/base/problem.h"
#include "common/series/correction.h"
#include "gateway/blocks/job.h"

namespace dunlin::gateway::blocks {

// Releases the segments all of whose readings purged deletions remove
// (docs/internals/replication.md, "Purges"). A signature covers a whole segment, so a segment with
// any other reading stays. Use it on the packer's thread, between the packer's jobs.
class Purger {
 public:
  // The most holes that purges make in one log. A Digest names no more (anti_entropy.cc).
  static constexpr std::size_t kHolesMax = 64;

  // Runs a job on a log, as the packer does.
  using WithJob =
      std::function<Result<void>(const LogId&, const std::function<Result<void>(Job&)>&)>;
  // Releases the head segments and blocks that lie within some entries, and waits for that.
  // Returns the bytes of the released blocks and head segments.
  using Release = std::function<Result<std::uint64_t>(const LogId&, const IntervalSet&)>;

  Purger(const std::string& path, Release release)
      : path_(path), release_(std::move(release)), watch_(path) {}

  // Examines the entries that are new since the last call, for at most about a second. Errors are
  // those of the jobs and of query::Corrector.
  Result<void> tick(const WithJob& with_job, const std::stop_token& stop);
  bool is_busy() const { return !waiting_.empty(); }

  // What has happened since the latest purge was requested.
  struct Totals {
    std::uint64_t readings = 0, bytes = 0;  // freed
    std::uint64_t staying = 0;              // deleted readings that are still on the disk
    UtcMicros time = 0;                     // of the last change
  };
  Totals totals() const;
  std::optional<Problem> notice() const;

 private:
  // The table `meta` keeps this for each log.
  struct Progress {
    std::string purges;  // a hash of the corrections that `examined` refers to
    std::uint64_t rollbacks = 0;
    Totals totals;
    IntervalSet examined;
  };
  // A log that is being examined.
  struct Work {
    query::FollowedLog log;
    IntervalSet examined = {}, dead = {};
    std::uint64_t deleted = 0;  // readings in the examined entries
  };
  // An entry is dead if each of these lists of corrections deletes all its readings.
  enum List : std::size_t { shown, without_updates, of_points, kLists };

  Result<void> start(const query::Corrections& all);
  Result<void> load_progress();
  Result<void> examine_next(Work& work);
  Result<void> examine(const query::FollowedSegment& segment, Work& work);
  Result<void> finish(Job& job, const Work& work);

  std::string path_;
  Release release_;
  query::CorrectionWatch watch_;
  std::shared_ptr<const query::Corrections> corrections_;
  std::array<std::shared_ptr<const query::Corrections>, kLists> lists_;
  std::array<std::shared_ptr<const query::Catalog>, kLists> catalogs_;
  std::uint64_t catalog_version_ = 0;
  std::optional<query::Follower> follower_;  // only while there are purges
  std::string purges_;
  std::map<LogId, Progress> progress_;
  std::map<LogId, Work> waiting_;
  bool unreported_ = false;
};

}  // namespace dunlin::gateway::blocks
