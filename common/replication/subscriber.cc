#include "common/replication/subscriber.h"

namespace dunlin::replication {

namespace {

constexpr Duration kFollowPeriod = std::chrono::seconds(30);  // doubles
constexpr Duration kFollowPeriodMax = std::chrono::seconds(300);

constexpr std::size_t kAwaitedMax = 100'000;  // logs

}  // namespace

bool Subscriber::follows(const LogId& log) const {
  if (interest_.tables && log.track == kTablesTrack) return true;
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

void Subscriber::on_gateway_up(const Moment& now) {
  if (!follows_any()) return;
  const Instant soon = now.mono + Duration(c_.random.below(kGreetingSpread));
  c_.timers.pull_forward(Timer::follow, soon);
  period_ = kFollowPeriod;
  if (interest_.tables) catch_up_ = CatchUp{};
}

void Subscriber::on_link_down() {
  c_.timers[Timer::follow].reset();
  catch_up_.reset();
}

void Subscriber::await(const Digest::Log& offered) {
  const Vector::Item& item = offered.item;
  if (!catch_up_ || item.log.track != kTablesTrack || offered.floor > item.head) return;
  if (catch_up_->awaited.size() < kAwaitedMax)
    catch_up_->awaited[item.log] = item.missing.complement({offered.floor, item.head});
}

void Subscriber::on_answer(const Moment& now, const NodeId& gateway, const Digest& answer) {
  if (!follows_any()) return;
  for (const Digest::Leaf& leaf : answer.leaves) {
    if (catch_up_ && leaf.logs.size() < kFollowAnswerLogs) catch_up_->gateway = gateway;
    for (const Digest::Log& log : leaf.logs) {
      if (log.item.log.track != kTablesTrack) learn(log.item.log.node);
      if (!follows(log.item.log)) continue;
      fetcher_.on_offer(now, gateway, log);
      await(log);
      if (!c_.receives(log.item.log) && (!unsettled_ || log.item.log.epoch != c_.epoch))
        unsettled_ = log.item.log;
    }
  }
}

void Subscriber::look(const Moment& now) {
  if (unsettled_ && c_.receives(*unsettled_)) {
    unsettled_.reset();
    on_gateway_up(now);
  }
  if (!catch_up_ || !catch_up_->gateway) return;
  for (auto& awaited = catch_up_->awaited; !awaited.empty(); awaited.erase(awaited.begin())) {
    auto& [id, entries] = *awaited.begin();
    if (const LogRecord* const log = c_.table.find(id)) {
      entries.erase(log->state.held());
      entries.erase(log->state.released());
    }
    if (!entries.empty()) return;
  }
  c_.notice(Notice::Kind::caught_up, *catch_up_->gateway, "");
  catch_up_.reset();
}

void Subscriber::on_deadline(const Moment& now) {
  c_.timers[Timer::follow].reset();
  if (c_.peers.gateways().empty()) return;
  Follow follow{interest_.follows};
  if (interest_.tables) follow.follows.push_back({std::string(kEveryNode), kTablesTrack});
  for (const NodeId& gateway : c_.peers.gateways())
    c_.send(TopicClass::inbox, gateway, Lane::live, follow);
  c_.timers[Timer::follow] = now.mono + period_;
  period_ = std::min(2 * period_, kFollowPeriodMax);
}

}  // namespace dunlin::replication
