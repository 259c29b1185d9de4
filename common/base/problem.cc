#include "common/base/problem.h"

#include <algorithm>

#include "common/base/utf8.h"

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

std::vector<Problem> ProblemList::all() const {
  const std::lock_guard lock(mutex_);
  std::vector<Problem> all;
  for (const auto& [source, problems] : sources_)
    all.insert(all.end(), problems.begin(), problems.end());
  return all;
}

std::string foreign_text(std::string text, std::size_t bytes_max) {
  std::ranges::replace(text, '"', '\'');
  return '"' + fitted_utf8(text, bytes_max) + (text.size() > bytes_max ? "...\"" : "\"");
}

}  // namespace dunlin
