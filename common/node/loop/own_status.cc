#include "common/node/loop/own_status.h"

#include <algorithm>
#include <utility>

#include "common/base/text/utf8.h"

namespace dunlin::node {

void OwnStatus::start() {
  core_.loop.post([this](const Moment& now) {
    // Report soon even without problems, because gateways still show those of the last run.
    if (core_.options.replica.role == Role::agent)
      core_.replica.set_problems(now, reported_problems_);
    core_.carry_out(now);
  });
}

void OwnStatus::set_failing(std::vector<std::string> types) {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(failing_, types) == types) return;
  }
  core_.loop.post([this, types = std::move(types)](const Moment& now) {
    core_.replica.set_failing(now, types);
    core_.carry_out(now);
  });
}

// Passes the most urgent problems on to an agent's gateways, or to a peer's neighbours.
void OwnStatus::report_problems() {
  if (core_.role() == Role::gateway) return;
  core_.loop.post([this](const Moment& now) {
    std::vector<Problem> all = core_.problems.all();
    std::ranges::stable_sort(all, {}, &Problem::severity);
    std::vector<replication::Vector::Problem> own;
    for (const Problem& problem : all) {
      if (problem.node || own.size() == replication::kVectorProblemsMax) continue;
      const std::string& said = problem.data.empty() ? problem.cause : problem.data;
      own.push_back({problem.code, fitted_utf8(said, replication::kProblemCauseBytesMax),
                     problem.severity != Problem::Severity::notice});
    }
    if (std::exchange(reported_problems_, own) != own)
      core_.replica.set_problems(now, std::move(own));
    core_.carry_out(now);
  });
}

}  // namespace dunlin::node
