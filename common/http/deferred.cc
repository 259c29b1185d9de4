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

Result<void> Deferred::offer(std::string& part, std::chrono::milliseconds wait) {
  std::unique_lock lock(mutex_);
  const bool has_room = taken_.wait_for(
      lock, stop_, wait, [this] { return output_.body.empty() || cancelled_.stop_requested(); });
  if (cancelled_.stop_requested()) return {Errc::closed, "the client has left"};
  const bool stops = !has_room && stop_.stop_requested();
  const bool is_late = std::chrono::steady_clock::now() >= deadline_;
  // Keep the part at an error, too, so that the client gets a body without a hole.
  if (!has_room && !stops && !is_late) return {};
  streams_ = true;
  output_.body = has_room ? std::move(part) : output_.body + part;
  part.clear();
  announce();
  lock.unlock();
  RequestBudget::progress();
  DUNLIN_TRY(RequestBudget::check());
  if (stops) return {Errc::closed, "the program is stopping"};
  if (is_late)
    return {Errc::timeout, "sending the result took too long; read it faster, or ask for less"};
  return {};
}

Result<void> Deferred::write(std::string part, const std::stop_token& stop) {
  if (!spool_) {
    stop_ = stop;
    deadline_ = std::chrono::steady_clock::now() + limits_.time_max;
    spool_.emplace(limits_.spool, std::bind_front(&Deferred::offer, this));
  }
  DUNLIN_TRY(spool_->write(std::move(part)));
  RequestBudget::progress();
  return RequestBudget::check();
}

Result<void> Deferred::close_spool() {
  if (!spool_) return {};
  const Result<void> flushed = spool_->flush();
  spool_.reset();
  return flushed;
}

void Deferred::end(std::string part) {
  if (const Result<void> flushed = close_spool(); !flushed.ok())
    return fail(problem(flushed.error()));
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
  const std::string sent = close_spool().ok() ? rest : "";  // it must not follow a hole
  const std::lock_guard lock(mutex_);
  if (streams_) {
    output_.body += sent + (sent.ends_with('\n') ? "" : "\n") + error.body + "\n";
  } else {
    output_.head = std::move(error);
  }
  output_.end = streams_ ? Output::End::broken : Output::End::whole_response;
  announce();
}

void Deferred::answer(Response whole) {
  const std::lock_guard lock(mutex_);
  const bool sent = send_ && send_(whole);
  output_ = {.head = std::move(whole), .body = {}, .end = Output::End::whole_response};
  has_output_ = true;
  if (!sent) announce();
}

bool Deferred::lend(Send send) {
  const std::lock_guard lock(mutex_);
  if (!has_output_) send_ = std::move(send);
  return !has_output_;
}

void Deferred::take_back() {
  const std::lock_guard lock(mutex_);
  send_ = {};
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
  send_ = {};
  taken_.notify_one();
}

}  // namespace dunlin::http
