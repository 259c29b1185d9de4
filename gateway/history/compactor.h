#pragma once

#include "common/base/problems/problem.h"
#include "common/series/follow/follower.h"
#include "gateway/history/job.h"

namespace dunlin::gateway::history {

// Decides when a gateway compacts its logs into history, and when readings expire
// (docs/internals/history.md). It keeps nothing that a restart would miss. Not thread-safe; there
// is one for each database, and nothing else writes its history.
class Compactor {
 public:
  // Returns the errors of series::Follower::open().
  static Result<Compactor> open(const std::string& path, Options options);
  void set_retention(Retention retention);
  const Retention& retention() const { return retention_; }

  // Does the work that is due. Call it about once a second, and at once while is_behind(). After
  // `backpressure`, which also means that the corrections are not known yet, simply call it again.
  Result<void> tick(Instant now, UtcMicros utc, const std::stop_token& stop = {});
  // Does all work that can be done, without waiting for more readings.
  Result<void> compact_all(UtcMicros utc);
  // Runs and commits further work on the history, with the same errors.
  Result<void> with_job(UtcMicros utc, const std::function<Result<void>(Job&)>& run);

  bool is_behind() const { return behind_; }
  // Returns the number of logs that tick() will work on, even if they get no more readings.
  std::size_t pending() const;
  std::size_t logs() const { return logs_.size(); }  // each tick() visits that many logs
  std::vector<Problem> problems() const;

 private:
  struct Log {
    std::uint64_t head_readings = 0;  // readings that wait
    std::uint64_t since_tidied = 0;   // readings that have come since it was last quiet
    std::uint64_t series = 0;         // of its node, at the last count
    std::int64_t oldest = 0;          // the id of the earliest segment that waits
    Seq resume = 1;                   // where an unfinished pass over the head goes on
    Instant arrived{}, not_before{};  // when the last segment was seen, and the earliest next pass
    std::optional<Instant> tidied = {};
    std::optional<Instant> held = {};  // since when a pass has waited for the rest of a backlog
    // A Problem is large, and most logs have none, so these members are allocated on demand.
    std::unique_ptr<Problem> failure = {}, crowded = {};
    Instant crowded_at{};  // when readings last exceeded the quota of series

    std::uint64_t threshold() const;
    bool wants_tidying(Instant now) const;
  };
  // The readings of a log that have come too lately to be compacted.
  struct Coming {
    std::uint64_t readings = 0, backlog = 0;  // all, and those that are older than a minute
  };
  // Which logs a round compacts.
  enum class Haste { due, all, all_and_merge };

  Compactor(const std::string& path, series::Follower follower, Options options);
  Result<void> refresh();
  Result<void> count_arrivals(std::int64_t up_to);
  Result<void> follow_catalog(Job& job);
  Result<std::map<std::int64_t, Coming>> count_coming(Job& job) const;  // by row id
  bool awaits_backlog(Log& log, Coming coming) const;
  Result<void> append(Job& job, const Catalog::Log& known, Log& log, bool ends);
  Result<void> compact(Job& job, Haste haste);
  Result<void> compact_head(Job& job, Haste haste);
  Result<void> expire(Job& job, bool now);
  Result<std::uint64_t> excess_bytes();
  Result<void> discard_stuck(Job& job);
  Result<void> keep_bound(Job& job);
  Result<void> mark_unused_definitions(Job& job, bool now);
  Result<void> shrink();
  Result<void> find_repeats(Job& job);
  void check_copies(series::Snapshot& snapshot);

  std::string path_;
  series::Follower follower_;
  series::CorrectionWatch watch_;
  Options options_;
  Retention retention_;
  std::stop_token stop_;
  Instant now_{};

  series::Replacements replaced_;
  std::optional<Instant> replaced_read_;
  std::shared_ptr<const series::Corrections> corrections_;
  std::shared_ptr<const Catalog> catalog_;
  std::weak_ptr<const Catalog> followed_;        // follow_catalog() has seen this one
  std::optional<std::uint64_t> followed_stamp_;  // a hash of all that its stamps depend on
  storage::Arrivals arrivals_;
  std::deque<std::pair<Instant, std::int64_t>> newest_;  // the greatest segment id at recent times
  std::int64_t counted_ = 0;                             // segments up to this id are in `logs_`
  std::map<std::int64_t, Log> logs_;                     // by row id
  std::optional<Duration> expired_, thinned_;            // when that was last done, in running time
  std::optional<Instant> limited_, marked_;
  std::ptrdiff_t marked_purges_ = 0;     // the number of purges at `marked_`
  std::optional<Instant> paused_until_;  // see Options::warning_time
  std::optional<Instant> repeats_read_;
  std::set<std::string> repeating_;  // the devices that may have sent readings twice
  struct CopyCheck {
    Instant due{};
    Duration pause{};
    std::string found;  // see series::find_copies()
  };
  std::map<LogId, CopyCheck> copies_;  // for the devices with several epochs
  bool behind_ = false, freed_ = true, over_bound_ = false, renews_hours_ = true;
};

}  // namespace dunlin::gateway::history
