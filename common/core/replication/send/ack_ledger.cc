#include "common/core/replication/send/ack_ledger.h"

#include <algorithm>
#include <utility>

#include "common/core/log/limits.h"

namespace dunlin::replication {

bool AckLedger::counts(const NodeId& gateway) const {
  const std::vector<NodeId>& named = policy_.gateways;
  return named.empty() || std::find(named.begin(), named.end(), gateway) != named.end();
}

IntervalSet AckLedger::heard(const LogId& log, const NodeId& gateway, IntervalSet durable) {
  std::erase(known_, gateway);
  known_.push_back(gateway);
  if (policy_.gateways.empty() && known_.size() > kGatewaysMax) retire(known_.front());
  Reports& reports = reports_[log];
  reports.former.erase(durable.complement({1, kSeqMax}));
  reports.by_gateway[gateway] = std::move(durable);
  return acked(reports);
}

// Forgets one gateway's acknowledgements, to bound memory. Entries that reached the quorum only
// with this gateway stay acknowledged, until a later acknowledgement of their log omits them.
void AckLedger::retire(NodeId gateway) {
  std::erase(known_, gateway);
  for (auto& [log, reports] : reports_) {
    IntervalSet alone = acked(reports);
    reports.by_gateway.erase(gateway);
    alone.erase(acked(reports));
    reports.former.insert(alone);
  }
}

IntervalSet AckLedger::acked(const Reports& reports) const {
  std::vector<const IntervalSet*> sets;
  for (const auto& [node, set] : reports.by_gateway) sets.push_back(&set);
  IntervalSet acked = in_at_least(policy_.acks, sets);
  acked.insert(reports.former);
  return acked;
}

bool AckLedger::rolled_back(const LogId& log, Seq seq) const {
  const auto reports = reports_.find(log);
  return reports != reports_.end() && reports->second.rolled_back.contains(seq);
}

std::size_t AckLedger::holders(const LogId& log, Interval entries) const {
  const auto reports = reports_.find(log);
  if (reports == reports_.end()) return 0;
  std::size_t count = 0;
  for (const auto& each : reports->second.by_gateway)
    count += each.second.contains(entries) ? 1U : 0U;
  return count == 0 && reports->second.former.contains(entries) ? 1 : count;
}

bool AckLedger::has_acked(const NodeId& gateway, const LogId& log, Interval entries) const {
  const auto reports = reports_.find(log);
  if (reports == reports_.end()) return false;
  const auto acked = reports->second.by_gateway.find(gateway);
  return acked != reports->second.by_gateway.end() && acked->second.contains(entries);
}

std::map<LogId, IntervalSet> AckLedger::forget(const NodeId& gateway) {
  std::erase(known_, gateway);
  std::map<LogId, IntervalSet> left;
  for (auto& [log, reports] : reports_) {
    const bool unattributed = !std::exchange(reports.former, {}).empty();
    if (reports.by_gateway.erase(gateway) > 0 || unattributed) left[log] = acked(reports);
  }
  return left;
}

void AckLedger::roll_back(const LogId& log, Seq last) {
  const Interval gone{last + 1, kSeqMax};
  Reports& reports = reports_[log];
  reports.former.erase(gone);
  reports.rolled_back.insert(gone);
  for (auto& [gateway, durable] : reports.by_gateway) durable.erase(gone);
}

IntervalSet in_at_least(std::size_t count, const std::vector<const IntervalSet*>& sets) {
  // Sweep over the interval boundaries in order and count how many sets cover each position. The
  // count rises where an interval begins and falls just after it ends.
  std::vector<std::pair<Seq, int>> ends;
  for (const IntervalSet* set : sets) {
    for (const Interval& interval : set->intervals()) {
      ends.emplace_back(interval.first, 1);
      ends.emplace_back(interval.last + 1, -1);
    }
  }
  std::sort(ends.begin(), ends.end());
  IntervalSet found;
  std::size_t in = 0;
  Seq from = 0;  // start of the result interval that is being built; 0 if there is none
  for (auto end = ends.begin(); end != ends.end();) {
    const Seq at = end->first;
    for (; end != ends.end() && end->first == at; ++end) end->second > 0 ? ++in : --in;
    if (from == 0 && in >= count) from = at;
    if (from != 0 && in < count) {
      found.insert({from, at - 1});
      from = 0;
    }
  }
  return found;
}

}  // namespace dunlin::replication
