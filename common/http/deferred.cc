#include "common/http/deferred.h"

#include <utility>

#include "common/base/request_budget.h"

namespace dunlin::http {

void Deferred::announce() {
  has_output_ = true;
  if (wake_) wake_();
}

void Deferred::begin(Response head) {
  const std::lock_guard lock(mutex_);
  output_.head = std::move(head);
}

Result<void> Deferred::write(std::string part, const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  const bool has_room = taken_.wait(
      lock, stop, [this] { return output_.body.empty() || cancelled_.stop_requested(); });
  if (cancelled_.stop_requested()) return {Errc::closed, "the client has left"};
  streams_ = true;
  // Keep the part after a stop, too, so that the client gets a body without a hole.
  output_.body = output_.body.empty() ? std::move(part) : output_.body + part;
  announce();
  lock.unlock();
  RequestBudget::progress();
  DUNLIN_TRY(RequestBudget::check());
  if (!has_room) return {Errc::closed, "the program is stopping"};
  return {};
}

void Deferred::end(std::string part) {
  // The producer may have overlooked a step that failed.
  if (const Result<void> budget = RequestBudget::outcome(); !budget.ok())
    return fail(problem(budget.error()));
  const std::lock_guard lock(mutex_);
  if (streams_) {
    output_.body += part;
  } else {
    output_.head->body = std::move(part);
  }
  output_.end = streams_ ? Output::End::complete : Output::End::whole_response;
  announce();
}

void Deferred::fail(Response error, const std::string& rest) {
  const std::lock_guard lock(mutex_);
  if (streams_) {
    output_.body += rest + (rest.ends_with('\n') ? "" : "\n") + error.body + "\n";
  } else {
    output_.head = std::move(error);
  }
  output_.end = streams_ ? Output::End::broken : Output::End::whole_response;
  announce();
}

void Deferred::attach(std::function<void()> wake) {
  const std::lock_guard lock(mutex_);
  wake_ = std::move(wake);
}

bool Deferred::has_output() const {
  const std::lock_guard lock(mutex_);
  return has_output_;
}

Deferred::Output Deferred::take() {
  const std::lock_guard lock(mutex_);
  if (!std::exchange(has_output_, false)) return {};
  taken_.notify_one();
  return std::exchange(output_, {});
}

void Deferred::detach() {
  cancelled_.request_stop();
  const std::lock_guard lock(mutex_);
  wake_ = {};
  taken_.notify_one();
}

}  // namespace dunlin::http
