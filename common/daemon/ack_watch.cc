#include "common/daemon/ack_watch.h"

#include <algorithm>
#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"

namespace dunlin::daemon {

namespace {

constexpr Duration kAckTimeout = std::chrono::minutes(5);
constexpr Duration kAckSilenceMax = std::chrono::hours(24);

}  // namespace

void AckWatch::check(const node::NodeReport& report) {
  std::uint64_t acked = 0, waiting = 0;
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.node != report.self || node.role != Role::agent) continue;
    for (const replication::LogStatus& log : node.logs) {
      acked += log.acked_entries;
      waiting += log.unacked_entries;
    }
  }
  const Instant now = report.now.mono;
  const bool moves = acked != std::exchange(acked_, acked) || waiting == 0 || !report.awaits_ack;
  if (!since_ || moves || !report.broker.connected) {
    since_ = now;
    silence_ = kAckTimeout;
    warning_.clear();
    return;
  }
  if (now - *since_ < silence_) return;
  silence_ = std::min(2 * silence_, silence_ + kAckSilenceMax);
  const auto minutes = std::chrono::duration_cast<std::chrono::minutes>(now - *since_).count();
  warning_ =
      "no gateway has acknowledged readings for " + std::to_string(minutes) +
      " minutes; check the cell of this device, and the rights and size limits of the broker";
  telemetry::warn("not_acknowledged", {{"entries", waiting}, {"minutes", minutes}});
}

std::vector<Problem> AckWatch::problems() const {
  if (warning_.empty()) return {};
  return {make_problem("not_acknowledged",
                       "No gateway has acknowledged readings for more than five minutes.")};
}

}  // namespace dunlin::daemon
