#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <future>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "common/base/telemetry/rate_limit.h"
#include "common/base/token_bucket.h"
#include "common/node/change_log.h"
#include "common/tables/service/agreement.h"
#include "common/tables/service/event_thread.h"
#include "common/tables/service/table_feed.h"

namespace dunlin::tables {

// Maintains the shared tables of a running node. A worker thread
// alternates between applying logged changes to tables.db and executing local writes. A backlog
// delays a write by only one batch, about 10 ms.
class TableService final : public SharedTables {
 public:
  // Starts the worker thread, which opens tables.db and retries on failure. `log` must belong to
  // the node that uses `data_dir`, and must outlive the service. Without `agreement`, the service
  // refuses writes to agreed tables.
  static std::unique_ptr<TableService> start(node::ChangeLog& log, const std::string& data_dir,
                                             const StartAgreement& agreement = {});
  // Stops the worker thread. A write that is blocked by a full disk returns `closed`.
  ~TableService() override;

  // Replaces the reader of query(). Call it before other threads use the service.
  using Query = std::function<Result<SqlResult>(const std::string& sql, const SqlValues& values)>;
  void set_query(Query answer) { query_ = std::move(answer); }
  Result<SqlResult> query(const std::string& sql, const SqlValues& values = {}) override {
    return query_ ? query_(sql, values) : SharedTables::query(sql, values);
  }
  Result<Written> write(const std::string& sql, const SqlValues& values = {}) override;
  Result<SqlResult> dry_run(const std::string& sql, const SqlValues& values = {}) override;
  Result<Written> write_as(const std::string& user, const std::string& sql, const SqlValues& values,
                           bool administers = true) override;
  Result<SqlResult> dry_run_as(const std::string& user, const std::string& sql,
                               const SqlValues& values, bool administers = true) override;
  Result<std::size_t> gateways_holding(const Written& written) override;
  Result<void> on_event(OnEvent callback) override;
  // Sets a second callback for events, which must not block. The destructor destroys it first, so
  // it may own a server that uses this service.
  void observe(OnEvent observer);
  // Returns a number that grows whenever the tables may have changed, and before a write returns.
  std::uint64_t version() const { return version_; }

 private:
  using Outcome = WriteOutcome;
  struct Job {
    TableStep step;
    bool dry = false;
    std::promise<Result<Outcome>> done = {};
  };
  TableService(node::ChangeLog& log, const std::string& data_dir)
      : SharedTables(data_dir), log_(log) {}

  Result<Outcome> execute(Sql asked, const SqlValues& values, bool dry);
  Result<Outcome> submit(TableStep step, bool dry);
  void on_node_event(const Event& event);
  void publish(const Event& event);
  void warn(std::string_view name, const Error& error);

  // These functions run on the worker thread.
  void run(const std::stop_token& stop);
  Result<bool> apply();
  Result<void> open_feed();
  std::shared_ptr<Job> next_job(const std::stop_token& stop, bool busy);
  Result<Outcome> run_job(const Job& job, const std::stop_token& stop);
  bool compact(const std::stop_token& stop);
  void rescan();
  void note_problems(const Result<bool>& applied);
  Result<Seq> append(const tables::Written& written, bool of_snapshot, const std::stop_token& stop);

  node::ChangeLog& log_;
  Query query_;
  std::optional<TableFeed> feed_;  // worker thread only; empty until opened and after an error
  bool wrote_ = false;             // worker thread only: the logs may need compacting
  std::optional<Error> damage_;    // worker thread only: why tables.db must still be rebuilt
  RateLimit warnings_;             // worker thread only
  Instant next_rescan_;  // time of the next periodic check of all logs; worker thread only
  // Counts seconds. It allows 10 rebuilds of tables.db at once, and then one in 5 minutes.
  static constexpr std::int64_t kRebuildCost = 300;
  TokenBucket rebuilds_{1, 10 * kRebuildCost};  // worker thread only

  std::atomic<std::uint64_t> version_ = 0;
  std::mutex mutex_;
  std::condition_variable_any wake_;
  std::deque<std::shared_ptr<Job>> jobs_;  // guarded by mutex_
  bool changed_ = true;                    // true if logs may have new changes; guarded by mutex_
  // Holds back the event "caught up with all peers" until the received changes are visible in the
  // tables. Guarded by mutex_.
  std::optional<Event> caught_up_;
  EventThread events_;
  std::unique_ptr<Agreement> agreement_;  // may be null
  std::mutex observer_mutex_;
  OnEvent observer_;  // guarded by observer_mutex_
  std::jthread thread_;
};

}  // namespace dunlin::tables
