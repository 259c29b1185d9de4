#include "gateway/consensus/health.h"

#include "common/telemetry/log.h"

namespace dunlin::gateway {

void ConsensusHealth::available(std::uint64_t revision) {
  const std::lock_guard lock(mutex_);
  if (!state_.available) log::info("consensus_available", {{"revision", revision}});
  state_ = {.available = true, .revision = revision};
  reachable_ = {};
}

void ConsensusHealth::unavailable(const Error& why) {
  const std::lock_guard lock(mutex_);
  if (reachable_.ok()) log::warn("consensus_unavailable", {{"reason", why.message()}});
  state_.available = false;
  reachable_ = why;
}

void ConsensusHealth::halted(const Error& why) {
  const std::lock_guard lock(mutex_);
  if (!state_.halted) log::error("consensus_halted", {{"reason", why.context}});
  state_.available = false;
  state_.halted = true;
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

telemetry::Snapshot::Consensus ConsensusHealth::snapshot() const {
  const std::lock_guard lock(mutex_);
  telemetry::Snapshot::Consensus out = state_;
  if (!reachable_.ok()) out.error = reachable_.error().context;
  for (const auto& [outcome, total] : writes_) out.writes.push_back({outcome, total});
  return out;
}

}  // namespace dunlin::gateway
