#pragma once

#include <condition_variable>
#include <future>
#include <mutex>

#include "common/base/shared_tables.h"
#include "common/tables/tables.h"

namespace dunlin::tables {

// Converts the parameters of a statement.
Sql sql_of(std::string text, const SqlValues& values);

// Passes the steps of one transaction from its client to the thread that owns the tables, and the
// answers back (SharedTables::transact()). Thread-safe.
class Transaction {
 public:
  using Answer = Result<SharedTables::Written>;
  explicit Transaction(std::uint64_t its_id) : id(its_id) {}

  // The client calls this, and waits for at most `timeout`.
  Answer send(SharedTables::Step step, Duration timeout);
  bool has_ended();
  // Returns the error for a step that comes too late.
  static Error ended();

  // The owner of the tables calls run(), which returns as Tables::write() does once the client
  // commits. It must then call end() with the outcome, which answers the client's last step.
  Result<Written> run(Tables& tables, const std::stop_token& stop);
  void end(const Answer& outcome);

  const std::uint64_t id;

 private:
  Result<std::optional<Sql>> next_statement(Written last, const std::stop_token& stop);

  std::mutex mutex_;  // guards all below
  std::condition_variable_any sent_;
  std::optional<SharedTables::Step> step_;  // the step that waits for its answer
  std::promise<Answer> answer_;
  std::size_t runs_ = 0;           // how often the statement of `step_` has run
  SharedTables::Written results_;  // of these runs
  std::optional<Instant> deadline_;
  bool ended_ = false;
};

}  // namespace dunlin::tables
