#include "common/node/quotas.h"

#include <algorithm>

namespace dunlin::node {

void Quotas::charge(const Writer& writer, std::uint64_t bytes) {
  const std::lock_guard lock(mutex_);
  used_[writer] += static_cast<double>(bytes);
}

bool Quotas::admits(const Writer& writer) const {
  const std::lock_guard lock(mutex_);
  const auto found = used_.find(writer);
  return bytes_per_day_ == 0 || found == used_.end() || found->second < kSavedDays * bytes_per_day_;
}

void Quotas::drain(std::uint64_t bytes_per_day, Duration passed) {
  // A clock that was set back must not fill the buckets.
  const double days = std::max(std::chrono::duration<double>(passed) / std::chrono::days(1), 0.0);
  const std::lock_guard lock(mutex_);
  bytes_per_day_ = static_cast<double>(bytes_per_day);
  for (auto& [writer, bytes] : used_) bytes -= days * bytes_per_day_;
  std::erase_if(used_, [](const auto& each) { return each.second <= 0; });
}

void Quotas::forget(const Writer& writer) {
  const std::lock_guard lock(mutex_);
  used_.erase(writer);
}

Quotas::Used Quotas::beyond(int days) const {
  const std::lock_guard lock(mutex_);
  Used found;
  for (const auto& [writer, bytes] : used_) {
    if (bytes > days * bytes_per_day_) found.emplace(writer, bytes);
  }
  return found;
}

}  // namespace dunlin::node
