#include "common/tables/service/transaction.h"

#include "common/base/request_budget.h"
#include "common/base/time/wall_clock.h"
#include "common/query/sql/statement.h"

namespace dunlin::tables {

namespace {

using StepKind = SharedTables::Step::Kind;

// Other writes wait meanwhile, and give up after twice this time.
constexpr Duration kTransactionMax = std::chrono::seconds(5);

}  // namespace

Sql sql_of(std::string text, const SqlValues& values) {
  Sql sql{std::move(text)};
  for (const SqlValue& value : values) sql.values.push_back(value_of(value));
  return sql;
}

Error Transaction::ended() {
  return {Errc::timeout,
          "the transaction took more than 5 s or its node restarted, so nothing of it was written"};
}

bool Transaction::has_ended() {
  const std::lock_guard lock(mutex_);
  return ended_;
}

Transaction::Answer Transaction::send(SharedTables::Step step, Duration timeout) {
  const StepKind kind = step.kind;
  std::unique_lock lock(mutex_);
  if (kind == StepKind::roll_back) {
    ended_ = true;
    sent_.notify_all();
    return SharedTables::Written();
  }
  if (ended_) return ended();
  if (step_) return {Errc::invalid_argument, "a transaction takes one statement at a time"};
  step_ = std::move(step);
  answer_ = {};
  std::future<Answer> answer = answer_.get_future();
  lock.unlock();
  sent_.notify_all();
  if (answer.wait_for(timeout) == std::future_status::ready) return answer.get();
  lock.lock();
  ended_ = true;
  if (kind != StepKind::commit)
    return {Errc::backpressure, "the tables are busy; nothing was written"};
  return {Errc::timeout, "the disk is slow or full; the transaction may still be written"};
}

Result<Written> Transaction::run(Tables& tables, const std::stop_token& stop) {
  // The client has acted on the answers of the first run, so its statements cannot run again.
  if (const std::lock_guard lock(mutex_); std::exchange(deadline_, steady_now() + kTransactionMax))
    return {Errc::backpressure, "the node has begun a new log; nothing was written, so try again"};
  const RequestBudget::Scope scope;
  return tables.transact([&](Written last) { return next_statement(std::move(last), stop); },
                         utc_now());
}

Result<std::optional<Sql>> Transaction::next_statement(Written last, const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  results_.rows += last.rows;
  results_.returned = std::move(last.returned);
  while (true) {
    sent_.wait_for(lock, stop, *deadline_ - steady_now(), [this] { return step_ || ended_; });
    if (stop.stop_requested())
      return {Errc::closed, "the program is stopping; nothing was written"};
    if (!step_ || ended_) return ended();
    if (step_->kind == StepKind::commit) return std::optional<Sql>();
    if (runs_ == 0 && query::kind_of_statement(step_->sql) == query::StatementKind::defines)
      return {Errc::invalid_argument, "change the schema outside a transaction"};
    if (runs_ < step_->values.size())
      return std::optional(sql_of(step_->sql, step_->values[runs_++]));
    step_.reset();
    runs_ = 0;
    answer_.set_value(std::exchange(results_, {}));
  }
}

void Transaction::end(const Answer& outcome) {
  const std::lock_guard lock(mutex_);
  ended_ = true;
  if (std::exchange(step_, {})) answer_.set_value(outcome);
}

}  // namespace dunlin::tables
