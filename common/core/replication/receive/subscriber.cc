#include "common/core/replication/receive/subscriber.h"

#include "common/base/time/backoff.h"
#include "common/core/replication/repair/former_logs.h"

namespace dunlin::replication {

namespace {

// Initial interval at which the subscription is renewed. The interval then doubles.
constexpr Backoff kFollowPeriod{std::chrono::seconds(30), std::chrono::seconds(300)};
constexpr Backoff kPacedFollowPeriod{kFollowPeriod.first, std::chrono::hours(16)};
// An agent with tables subscribes within this time after it has met a gateway. If the gateway does
// not answer within the same time, the agent repeats the subscription once.
constexpr Duration kFollowRetry = std::chrono::seconds(1);

// The maximum number of logs for which an agent tracks whether a gateway's table changes have
// arrived.
constexpr std::size_t kAwaitedMax = 100'000;

}  // namespace

bool Subscriber::follows(const LogId& log) const {
  if (interest_.tables && holds_tables(log.track)) return true;
  const std::string& name = c_.name_of(log.node);
  if (!name.empty()) return covers(interest_.follows, name, log.track);
  return nodes_.contains(log.node) && std::ranges::any_of(interest_.follows, [&](const auto& each) {
           return each.covers(log.track);
         });
}

void Subscriber::met(const NodeId& node, std::string_view name) {
  if (covers(interest_.follows, name, kControlTrack)) learn(node);
}

void Subscriber::learn(const NodeId& node) {
  if (nodes_.size() < kNodesMax) nodes_.insert(node);
}

void Subscriber::on_gateway_up(const Moment& now, const NodeId& gateway) {
  if (interest_.tables) catch_ups_[gateway] = {};
  follow_soon(now);
}

void Subscriber::follow_soon(const Moment& now) {
  if (!follows_any()) return;
  const bool hurries = interest_.tables && !c_.schedule.paced;
  const std::uint64_t spread = hurries ? kFollowRetry.count() : kGreetingSpread;
  c_.timers.pull_forward(Timer::follow, now.mono + Duration(c_.random.below(spread)));
  period_ = hurries ? kFollowRetry : kFollowPeriod.first;
}

void Subscriber::on_link_down() {
  c_.timers[Timer::follow].reset();
  catch_ups_.clear();
  listed_.clear();
}

void Subscriber::await(const NodeId& gateway, const Digest::Leaf& leaf) {
  const auto found = catch_ups_.find(gateway);
  if (found == catch_ups_.end()) return;
  CatchUp& catch_up = found->second;
  catch_up.answered = leaf.logs.size() < kFollowAnswerLogs;
  for (const auto& [item, floor, deleted] : leaf.logs) {
    if (holds_tables(item.log.track) && floor <= item.head && catch_up.awaited.size() < kAwaitedMax)
      catch_up.awaited[item.log] = item.missing.complement({floor, item.head});
  }
}

// Removes received entries from `awaited`, and returns whether it is now empty.
bool Subscriber::has_all(std::map<LogId, IntervalSet>& awaited) const {
  for (; !awaited.empty(); awaited.erase(awaited.begin())) {
    auto& [id, entries] = *awaited.begin();
    if (const LogRecord* const log = c_.table.find(id)) {
      entries.erase(log->state.held());
      entries.erase(log->state.released());
    }
    if (!entries.empty()) return false;
  }
  return true;
}

std::vector<LogId> Subscriber::on_answer(const Moment& now, const NodeId& gateway,
                                         const Digest& answer) {
  if (!follows_any() || answer.leaves.empty()) return {};
  for (const Digest::Leaf& leaf : answer.leaves) {
    await(gateway, leaf);
    for (const Digest::Log& log : leaf.logs) {
      const LogId& id = log.item.log;
      if (!holds_tables(id.track)) learn(id.node);
      if (!follows(id)) continue;
      fetcher_.on_offer(now, gateway, log);
      if (!c_.receives(id) && (!unsettled_ || id.epoch != c_.epoch)) unsettled_ = id;
      if (interest_.tables && log.item.head > 0 && c_.table.find(id) != nullptr)
        listed_[gateway][id] = log.item.missing.complement({1, log.item.head});
    }
  }
  const bool complete = interest_.tables && answer.leaves.back().logs.size() < kFollowAnswerLogs;
  return complete ? lacking_at(gateway) : std::vector<LogId>();
}

std::vector<LogId> Subscriber::lacking_at(const NodeId& gateway) {
  std::vector<LogId> logs;
  for (const auto& [id, log] : c_.table.logs) {
    if (!holds_tables(id.track) || !c_.receives(id) || logs.size() + 2 > kFollowAnswerLogs)
      continue;
    IntervalSet lacking = log.state.held();
    lacking.erase(listed_[gateway][id]);
    // Replica::offer_former_logs() compares these first.
    if (c_.former_nodes.contains(id.node) && !unacknowledged(log.state).empty()) continue;
    if (lacking.empty()) continue;
    // The gateway needs the author's key, which any of the author's metadata logs has.
    const auto [begin, end] = c_.table.of(id.node);
    const auto control = std::find_if(begin, end, [](const auto& each) {
      return each.first.track == kControlTrack && each.second.state.held().contains(1);
    });
    if (control != end && std::ranges::count(logs, control->first) == 0)
      logs.push_back(control->first);
    logs.push_back(id);
  }
  listed_.erase(gateway);
  std::ranges::sort(logs);
  return logs;
}

void Subscriber::tick(const Moment& now) {
  if (unsettled_ && c_.receives(*unsettled_)) {
    unsettled_.reset();
    follow_soon(now);
  }
  for (auto it = catch_ups_.begin(); it != catch_ups_.end();) {
    const bool done = it->second.answered && has_all(it->second.awaited);
    if (done) c_.notice(Notice::Kind::caught_up, it->first, "");
    it = done || !c_.peers.gateways().contains(it->first) ? catch_ups_.erase(it) : std::next(it);
  }
}

void Subscriber::on_deadline(const Moment& now) {
  c_.timers[Timer::follow].reset();
  if (c_.peers.gateways().empty()) return;
  // A period of zero marks the deadline at which the first answers must have arrived.
  const bool retries = period_ == Duration{};
  if (retries) period_ = kFollowPeriod.first;
  c_.timers[Timer::follow] = now.mono + period_;
  const Backoff& periods = c_.schedule.paced ? kPacedFollowPeriod : kFollowPeriod;
  period_ = period_ == kFollowRetry ? Duration{} : periods.after(period_);
  Follow follow{interest_.follows};
  if (interest_.tables) follow.follows.push_back({std::string(kEveryNode), kTablesTrack});
  for (const NodeId& gateway : c_.peers.gateways()) {
    const auto catch_up = catch_ups_.find(gateway);
    const bool answered = catch_up == catch_ups_.end() || catch_up->second.answered;
    if (!retries || !answered) c_.send(TopicClass::inbox, gateway, Lane::live, follow);
  }
}

}  // namespace dunlin::replication
