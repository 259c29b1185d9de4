#pragma once

#include <deque>
#include <stop_token>

#include "common/base/problem.h"
#include "gateway/blocks/purger.h"

namespace dunlin::gateway::blocks {

// Decides when a gateway packs head segments into blocks, merges blocks, and deletes them
// (docs/reference/log_format.md, "Blocks"). It keeps nothing that a restart would miss. Not
// thread-safe; one packer for each database.
class Packer {
 public:
  // Runs a task on the thread that owns the store. `grows` says that the task needs room on the
  // disk.
  using Task = std::function<Result<void>(storage::LogStore&)>;
  using UseStore = std::function<Result<void>(const Task&, bool grows)>;

  // Releases segments, so that the node's replica learns of it. It need not wait for the disk.
  using Retire = std::function<Result<void>(std::vector<OldSegment>)>;

  // Returns the errors of query::Follower::open(). Without `retire`, purges free nothing.
  static Result<Packer> open(const std::string& path, Limits limits, UseStore use_store,
                             Retire retire = {});

  // Does all work that is due. Call it about once a second. A log that fails is tried again later
  // and appears in problems(); only errors that concern all logs are returned.
  Result<void> tick(Instant now, const std::stop_token& stop = {});
  // Packs and merges all that can be, without waiting for more readings. Returns the first error.
  Result<void> pack_everything();

  // Returns the number of logs that tick() will work on, even if they get no more readings.
  std::size_t pending() const;
  std::size_t logs() const { return logs_.size(); }  // each tick() visits that many logs
  std::vector<Problem> problems() const;

 private:
  struct Log {
    std::uint64_t head_readings = 0;  // readings that wait to be packed
    std::uint64_t since_tidied = 0;   // readings that have come since everything was packed
    std::uint64_t series = 0;         // of the last count
    std::int64_t oldest = 0;          // the id of the earliest segment that waits
    Instant arrived{}, not_before{};  // when the last segment was seen, and the earliest next job
    std::optional<Instant> tidied = {};
    std::optional<Problem> failure = {};
    std::map<std::string, std::pair<Instant, Problem>> crowded = {};  // by stream

    std::uint64_t threshold() const;
    bool wants_tidying(Instant now) const;
  };

  Packer(std::string path, query::Follower follower, Limits limits, UseStore use_store);
  Result<void> follow_corrections();
  Result<void> refresh();
  Result<void> count_arrivals(std::int64_t up_to);
  Result<void> with_job(const query::Catalog::Log& log,
                        const std::function<Result<void>(Job&)>& run);
  bool is_overdue(const query::Catalog::Log& known, const Log& log) const;
  Result<void> work_on(const query::Catalog::Log& known, Log& log, bool all, bool eagerly);
  void note_failure(const query::Catalog::Log& known, Log& log, const Error& error);
  Result<void> purge();
  Result<void> clean_up();
  Result<void> shrink();

  query::Follower follower_;
  query::CorrectionWatch watch_;
  std::shared_ptr<const query::Corrections> corrections_;
  std::shared_ptr<const query::Catalog> corrected_;      // like `catalog_`, but with `corrections_`
  std::weak_ptr<const query::Catalog> corrected_after_;  // `corrected_` is no older than this one
  bool knows_corrections_ = false;
  Instant noted_{};  // when the ends of the corrections were last noted
  Limits limits_;
  UseStore use_store_;
  std::stop_token stop_;
  Instant now_{};

  std::shared_ptr<const query::Catalog> catalog_;
  storage::Arrivals arrivals_;
  std::deque<std::pair<Instant, std::int64_t>> newest_;  // the greatest segment id at recent times
  std::int64_t counted_ = 0;                             // segments up to this id are in `logs_`
  std::int64_t pressed_ = 0;          // a size limit will soon take the segments up to this id
  std::map<std::int64_t, Log> logs_;  // by row id
  bool freed_ = false, expired_ = true;
  std::optional<Problem> purge_failure_;
  std::unique_ptr<Purger> purger_;
  Instant next_purge_{};
};

}  // namespace dunlin::gateway::blocks
