#include "common/base/problems/problem.h"

#include <algorithm>
#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"

namespace dunlin {

Problem make_problem(ProblemCode code, std::string cause, ProblemDetails details) {
  if (details.advice.empty()) details.advice = code.kind.advice;
  return {code.kind.severity,
          std::string(code.kind.code),
          std::move(cause),
          std::move(details.advice),
          details.since,
          details.node,
          std::move(details.subject)};
}

Problem notice_unless(bool needs_action, Problem problem) {
  if (!needs_action) problem.severity = Problem::Severity::notice;
  return problem;
}

Problem make_notice(ProblemCode code, std::string cause, ProblemDetails details) {
  return notice_unless(false, make_problem(code, std::move(cause), std::move(details)));
}

const char* severity_name(Problem::Severity severity) {
  if (severity == Problem::Severity::critical) return "critical";
  return severity == Problem::Severity::warning ? "warning" : "notice";
}

void Recurrence::add(Duration now) {
  if (!is_recent(now)) *this = {};
  if (count_++ == 0) first_ = last_ = now;
  longest_pause_ = std::max(longest_pause_, now - last_);
  last_ = now;
}

bool Recurrence::goes_on(Duration now) const {
  return count_ >= 3 && last_ - first_ >= std::chrono::seconds(30) &&
         now - last_ <=
             std::clamp<Duration>(2 * longest_pause_, std::chrono::minutes(1), kRemembered);
}

bool ProblemList::age_refusals() {
  const Duration now = steady_now().time_since_epoch();
  bool changed = std::erase_if(refusals_, [&](const auto& each) {
                   return !each.second.times.is_recent(now);
                 }) > 0;
  for (auto& [key, refusal] : refusals_) {
    const bool goes_on = refusal.times.goes_on(now);
    changed |= std::exchange(refusal.goes_on, goes_on) != goes_on;
  }
  return changed;
}

void ProblemList::set(const std::string& source, std::vector<Problem> problems) {
  {
    const std::lock_guard lock(mutex_);
    const bool aged = age_refusals();  // a daemon calls set() at least once a minute
    std::vector<Problem>& known = sources_[source];
    if (known == problems && !aged) return;
    known = std::move(problems);
  }
  if (on_change_) on_change_();
}

void ProblemList::set(const std::string& source, Problem problem) {
  set(source, std::vector{std::move(problem)});
}

void ProblemList::share_exceeded(const Excess& excess) {
  {
    const std::lock_guard lock(mutex_);
    Refusal& refusal = refusals_[{excess.client, excess.thing}];
    refusal.times.add(steady_now().time_since_epoch());
    if (refusal.times.count() > 1) return;
    refusal.problem = make_problem("share_exceeded",
                                   excess.client + " exceeds its share of " + excess.thing + ".",
                                   {utc_now(), excess.node, excess.advice});
    if (refusals_.size() > kExcessesMax) {
      refusals_.erase(std::ranges::min_element(
          refusals_, {}, [](const auto& each) { return each.second.times.last(); }));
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
  for (const auto& [key, refusal] : refusals_)
    all.push_back(notice_unless(refusal.goes_on, refusal.problem));
  return all;
}

std::string foreign_text(std::string text, std::size_t bytes_max) {
  std::ranges::replace(text, '"', '\'');
  return '"' + fitted_utf8(text, bytes_max) + (text.size() > bytes_max ? "...\"" : "\"");
}

}  // namespace dunlin
