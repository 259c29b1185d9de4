#include "common/base/problem.h"

#include <algorithm>
#include <utility>

#include "common/base/utf8.h"
#include "common/base/wall_clock.h"

namespace dunlin {

void ProblemList::set(const std::string& source, std::vector<Problem> problems) {
  {
    const std::lock_guard lock(mutex_);
    const auto known = sources_.find(source);
    if (known == sources_.end() ? problems.empty() : known->second == problems) return;
    if (problems.empty()) {
      sources_.erase(known);
    } else {
      sources_[source] = std::move(problems);
    }
  }
  if (on_change_) on_change_();
}

void ProblemList::set(const std::string& source, Problem problem) {
  set(source, std::vector{std::move(problem)});
}

void ProblemList::share_exceeded(const Excess& excess) {
  {
    const std::lock_guard lock(mutex_);
    const auto now = steady_now();
    Refusal& refusal = refusals_[{excess.client, excess.thing}];
    if (std::exchange(refusal.until, now + std::chrono::hours(1)) > now) return;
    refusal.problem = {Problem::Severity::warning,
                       "share_exceeded",
                       excess.client + " exceeds its share of " + excess.thing + ".",
                       excess.advice,
                       utc_now(),
                       excess.node};
    if (refusals_.size() > kExcessesMax) {
      refusals_.erase(std::ranges::min_element(refusals_, {},
                                               [](const auto& each) { return each.second.until; }));
    }
  }
  if (on_change_) on_change_();
}

void ProblemList::forget_client(const std::string& client) {
  {
    const std::lock_guard lock(mutex_);
    if (std::erase_if(refusals_, [&](const auto& each) { return each.first.first == client; }) == 0)
      return;
  }
  if (on_change_) on_change_();
}

std::vector<Problem> ProblemList::all() const {
  const std::lock_guard lock(mutex_);
  std::vector<Problem> all;
  for (const auto& [source, problems] : sources_)
    all.insert(all.end(), problems.begin(), problems.end());
  for (const auto& [key, refusal] : refusals_) {
    if (refusal.until > steady_now()) all.push_back(refusal.problem);
  }
  return all;
}

std::string foreign_text(std::string text, std::size_t bytes_max) {
  std::ranges::replace(text, '"', '\'');
  return '"' + fitted_utf8(text, bytes_max) + (text.size() > bytes_max ? "...\"" : "\"");
}

}  // namespace dunlin
