#include "gateway/consensus/health.h"

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"

namespace dunlin::gateway {

void ConsensusHealth::available(std::uint64_t revision) {
  const std::lock_guard lock(mutex_);
  if (!available_) telemetry::info("consensus_available", {{"revision", revision}});
  available_ = true;
  halted_ = false;
  revision_ = revision;
  reachable_ = {};
}

void ConsensusHealth::unavailable(const Error& why) {
  const std::lock_guard lock(mutex_);
  if (reachable_.ok()) telemetry::warn("consensus_unavailable", {{"reason", why.message()}});
  available_ = false;
  reachable_ = why;
}

void ConsensusHealth::halted(const Error& why) {
  const std::lock_guard lock(mutex_);
  if (!halted_) telemetry::error("consensus_halted", {{"reason", why.context}});
  available_ = false;
  halted_ = true;
  reachable_ = {};
}

Result<void> ConsensusHealth::reachable() const {
  const std::lock_guard lock(mutex_);
  return reachable_;
}

void ConsensusHealth::count(const Error* error) {
  const auto is = [&](Errc code) { return error->code == code; };
  const std::lock_guard lock(mutex_);
  ++writes_[error == nullptr                                    ? "done"
            : is(Errc::timeout)                                 ? "unknown"
            : is(Errc::not_connected) || is(Errc::backpressure) ? "unavailable"
                                                                : "refused"];
}

void ConsensusHealth::add_metrics(telemetry::MetricsPage& page) const {
  const std::lock_guard lock(mutex_);
  page.gauge("dunlin_consensus_available", "1 while this gateway can write agreed tables.")
      .add(available_);
  page.gauge("dunlin_consensus_halted",
             "1 while agreed tables wait for CONSENSUS RECOVER, because etcd has lost writes.")
      .add(halted_);
  page.gauge("dunlin_consensus_revision", "The last agreed write that this gateway has.")
      .add(revision_);
  page.counter("dunlin_consensus_writes_total", "Writes to agreed tables, by outcome.")
      .add_all("outcome", writes_);
}

void ConsensusHealth::add_problems(feature::Status& status) const {
  const std::lock_guard lock(mutex_);
  if (halted_) {
    status.problems.push_back(make_problem(
        "consensus_halted", "Writes to agreed tables are halted, because etcd has lost some."));
  } else if (!reachable_.ok()) {
    status.problems.push_back(make_problem(
        "consensus_unavailable", "Writes to agreed tables fail: " + reachable_.error().context));
  }
}

}  // namespace dunlin::gateway
