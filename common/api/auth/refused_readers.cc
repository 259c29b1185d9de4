#include "common/api/auth/refused_readers.h"

#include <algorithm>

#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::api {

namespace {

constexpr std::size_t kAgentBytesMax = 64;

// Suggests a name for a program's token, such as "grafana" for "Grafana/12.1".
std::string token_name_for(const std::string& agent) {
  const std::string text = lower(agent.substr(0, 24));
  const std::string name =
      text.substr(0, text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-"));
  return name.empty() || name.starts_with('-') ? "reader" : name;
}

}  // namespace

void RefusedReaders::add(const std::string& agent, const std::string& user, UtcMicros now) {
  const std::pair key(agent.substr(0, kAgentBytesMax), user);
  const std::lock_guard lock(mutex_);
  if (refusals_.size() == kProgramsMax && !refusals_.contains(key)) {
    refusals_.erase(std::ranges::min_element(refusals_, {}, [this](const auto& each) {
      const auto of_user = std::ranges::count(refusals_, each.first.second,
                                              [](const auto& other) { return other.first.second; });
      return std::pair(-of_user, each.second.last());
    }));
  }
  refusals_[key].add(Duration(now));
}

void RefusedReaders::note_token(const std::string& agent) {
  const std::string kept = agent.substr(0, kAgentBytesMax);
  const std::lock_guard lock(mutex_);
  std::erase_if(refusals_, [&](const auto& each) { return each.first.first == kept; });
}

std::vector<Problem> RefusedReaders::problems(UtcMicros now) const {
  std::vector<Problem> problems;
  const std::lock_guard lock(mutex_);
  for (const auto& [program, reads] : refusals_) {
    if (!reads.is_recent(Duration(now))) continue;
    const auto& [agent, user] = program;
    const std::string who = (agent.empty() ? "a program" : foreign_text(agent)) +
                            (user.empty() ? " of an unknown user" : " of the user " + user);
    problems.push_back(make_problem(
        "reads_refused",
        "The device refused " + count_of(reads.count(), "read") + " without a token from " + who +
            " on its machine, the last at " + utc_second_text(reads.last().count()) + ".",
        {.since = reads.first().count(),
         .advice = "If the program is yours, give it a token from `dunlin token add " +
                   token_name_for(agent) + " --read` as its password.",
         .subject = who}));
  }
  return problems;
}

}  // namespace dunlin::api
