#include "common/http/waiting.h"

#include <algorithm>

namespace dunlin::http {

void Waiting::push(Job job) {
  std::unique_lock lock(mutex_);
  if (!closed_) jobs_.push_back(std::move(job));
  lock.unlock();  // or the woken thread would block again at once
  changed_.notify_one();
}

std::optional<Waiting::Job> Waiting::pop() {
  std::unique_lock lock(mutex_);
  const auto served = [&](const Job& each) {
    const auto found = served_.find(each.client);
    return found == served_.end() ? 0 : found->second;
  };
  // Take a job of the client that was served least. Among equals, take the oldest job.
  auto next = jobs_.end();
  changed_.wait(lock, [&] {
    next = std::ranges::min_element(jobs_, {}, served);
    return closed_ || (next != jobs_.end() && served(*next) < share_);
  });
  if (closed_) return std::nullopt;
  Job job = std::move(*next);
  jobs_.erase(next);
  served_[job.client] += 1;
  return job;
}

void Waiting::done(const Job& job) {
  const std::lock_guard lock(mutex_);
  const auto found = served_.find(job.client);
  if (found != served_.end() && --found->second == 0) served_.erase(found);
}

void Waiting::close() {
  const std::lock_guard lock(mutex_);
  closed_ = true;
  jobs_.clear();
  changed_.notify_all();
}

}  // namespace dunlin::http
