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
#include "common/base/time/token_bucket.h"
#include "common/node/change_log.h"
#include "common/tables/service/agreement.h"
#include "common/tables/service/event_thread.h"
#include "common/tables/service/table_feed.h"
#include "common/tables/service/transaction.h"

namespace dunlin::tables {

// Maintains the shared tables of a running node. A worker thread
// alternates between applying logged changes to tables.db and executing local writes. A backlog
// delays a write by only one batch, about 10 ms.
class TableService final : public SharedTables {
 public:
  // Starts the worker thread, which opens tables.db and retries on failure. `log` must belong to
  // the node that uses `data_dir`, and must outlive the service. Without `agreement`, the service
  // refuses writes to agreed tables. `observer` gets all events from the start, and must not block.
  static std::unique_ptr<TableService> start(node::ChangeLog& log, const std::string& data_dir,
                                             const StartAgreement& agreement = {},
                                             OnEvent observer = {});
  // Stops the worker thread. A write that is blocked by a full disk returns `closed`.
  ~TableService() override;

  Result<Written> write(const std::string& sql, const SqlValues& values = {}) override;
  Result<SqlResult> dry_run(const std::string& sql, const SqlValues& values = {}) override;
  Result<Written> write_as(const std::string& user, const std::string& sql, const SqlValues& values,
                           bool administers = true) override;
  Result<SqlResult> dry_run_as(const std::string& user, const std::string& sql,
                               const SqlValues& values, bool administers = true) override;
  Result<Written> transact(Step step) override;
  Result<std::size_t> gateways_holding(const Written& written) override;
  bool is_catching_up() override;
  Result<void> on_event(OnEvent callback) override;
  // Returns a number that grows whenever the tables may have changed, and before a write returns.
  std::uint64_t version() const { return version_; }

 private:
  using Outcome = WriteOutcome;
  struct Job {
    TableStep step;
    bool dry = false;
    std::shared_ptr<Transaction> transaction = {};  // the one that `step` runs, if any
    std::promise<Result<Outcome>> done = {};

    void finish(Result<Outcome> outcome);
  };
  TableService(node::ChangeLog& log, const std::string& data_dir, OnEvent observer)
      : SharedTables(data_dir), log_(log), observer_(std::move(observer)) {}

  Result<Outcome> execute(const std::string& user, const std::string& text, const SqlValues& values,
                          bool administers, bool dry);
  Result<Outcome> submit(TableStep step, bool dry);
  void on_node_event(const Event& event);
  void publish(const Event& event);
  void warn(std::string_view name, const Error& error);

  // These functions run on the worker thread.
  void run(const std::stop_token& stop);
  Result<bool> apply(const std::stop_token& stop);
  Result<bool> repeat(const std::stop_token& stop);
  Result<void> open_feed();
  std::shared_ptr<Job> next_job(const std::stop_token& stop, bool busy);
  Result<Outcome> run_job(const Job& job, const std::stop_token& stop);
  bool compact(const std::stop_token& stop);
  void await_room(const std::stop_token& stop);
  void rescan();
  void note_problems(const Result<bool>& applied);
  enum class Purpose { statement, repeat, snapshot };
  Result<Seq> append(const tables::Written& written, Purpose purpose, const std::stop_token& stop);

  node::ChangeLog& log_;
  const OnEvent observer_;
  std::optional<TableFeed> feed_;  // worker thread only; empty until opened and after an error
  bool wrote_ = false;             // worker thread only: the logs may need compacting
  bool full_ = true;               // worker thread only: the log may refuse ordinary writes
  bool seeks_room_ = true;  // worker thread only: false for a while after a snapshot has failed
  bool freed_ = false;      // worker thread only: the last change was part of a snapshot
  std::optional<Error> damage_;  // worker thread only: why tables.db must still be rebuilt
  RateLimit warnings_;           // worker thread only
  Instant next_rescan_;          // time of the next periodic check of all logs; worker thread only
  // Counts seconds. It allows 10 rebuilds of tables.db at once, and then one in 5 minutes.
  static constexpr std::int64_t kRebuildCost = 300;
  TokenBucket rebuilds_{1, 10 * kRebuildCost};  // worker thread only

  std::atomic<std::uint64_t> version_ = 0;
  std::mutex mutex_;
  std::condition_variable_any wake_;
  std::deque<std::shared_ptr<Job>> jobs_;     // guarded by mutex_
  std::shared_ptr<Transaction> transaction_;  // the newest one; guarded by mutex_
  bool changed_ = true;  // true if logs may have new changes; guarded by mutex_
  // Holds back the event "caught up with all peers" until the received changes are visible in the
  // tables. Guarded by mutex_.
  std::optional<Event> caught_up_;
  EventThread events_;
  std::unique_ptr<Agreement> agreement_;  // may be null
  std::jthread thread_;
};

}  // namespace dunlin::tables
