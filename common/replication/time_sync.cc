#include "common/replication/time_sync.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

constexpr Duration kLookFirst = seconds(2);
constexpr Duration kLookMax = seconds(60);      // longest pause between attempts to learn the time
constexpr Duration kExchangeMax = seconds(30);  // a reply that takes longer is ignored
constexpr Duration kJump = seconds(1);  // announce our time again if the clock jumps this much
constexpr Duration kAnnounceSpacing = seconds(10);
// This node answers at most this many time queries a second, and at most one a second from each
// peer.
constexpr std::size_t kAnswersPerSecond = 100;

}  // namespace

void TimeSync::on_gateway_up(const Moment& now, bool newcomer) {
  ask_after_ = kLookFirst;
  if (c_.timers[Timer::ask_time] && !asked_) c_.timers[Timer::ask_time] = now.mono;
  if (!newcomer) return;
  const Instant at = now.mono + Duration(c_.random.below(kGreetingSpread));
  if (c_.link_up) c_.timers.pull_forward(Timer::announce, at);
}

// ---- asking for the time and telling it ----

// Sends a TimeQuery to the next gateway in round-robin order.
void TimeSync::ask(const Moment& now) {
  const std::set<NodeId>& gateways = c_.peers.gateways();
  auto next = asked_ ? gateways.upper_bound(asked_->gateway) : gateways.begin();
  if (next == gateways.end()) next = gateways.begin();
  asked_ = Asked{*next, std::max<std::uint64_t>(c_.random.next(), 1), now.mono};
  c_.send(TopicClass::inbox, *next, Lane::live, TimeQuery{asked_->request});
}

Result<void> TimeSync::on_query(const Moment& now, const NodeId& asker, const TimeQuery& query) {
  const std::optional<UtcMicros> utc = c_.clock.utc(now);
  if (!utc || asker == c_.self()) return {};
  if (now.mono >= answers_since_ + seconds(1)) answers_since_ = now.mono, answered_.clear();
  if (answered_.contains(asker)) return {};
  if (answered_.size() >= kAnswersPerSecond)
    return {Errc::backpressure, "too many nodes ask for the time"};
  answered_.insert(asker);
  TimeReply reply{asker, query.request, std::clamp<UtcMicros>(*utc, 0, kLatestUtc), {}};
  DUNLIN_ASSIGN(reply.signature, c_.signer.sign(time_statement(c_.self(), reply)));
  c_.send(TopicClass::inbox, asker, Lane::live, std::move(reply));
  return {};
}

Result<void> TimeSync::on_reply(const Moment& now, const NodeId& gateway, const TimeReply& reply,
                                const LaterFields& later, ByteView key) {
  // Silently ignore an unexpected reply, because the broker may duplicate or delay messages.
  if (!asked_ || reply.asker != c_.self() || gateway != asked_->gateway ||
      reply.request != asked_->request || now.mono > asked_->at + kExchangeMax)
    return {};
  DUNLIN_TRY(c_.verifier.verify(key, time_statement(gateway, reply, later), reply.signature));
  if (reply.utc < kEarliestPlausibleUtc) return {Errc::malformed, "the gateway's clock is wrong"};
  const Duration half = (now.mono - asked_->at) / 2;
  c_.clock.learn(now.mono, reply.utc + half.count(), half);
  asked_.reset();
  return {};
}

// ---- the state of the clock ----

bool TimeSync::look(const Moment& now) {
  const std::optional<UtcMicros> utc = c_.clock.utc(now);
  std::optional<Instant>& ask_at = c_.timers[Timer::ask_time];
  if (utc) {
    ask_at.reset();
  } else if (!ask_at || *ask_at <= now.mono) {
    if (c_.link_up && !c_.peers.gateways().empty()) ask(now);
    ask_after_ = std::clamp(ask_after_ * 2, kLookFirst, kLookMax);
    ask_at = now.mono + ask_after_;
  }
  if (!c_.link_up || !announced_) return false;
  const Duration ahead = Duration(utc.value_or(0)) - now.mono.time_since_epoch();
  const bool same = announced_->synchronised == utc.has_value() &&
                    (!utc || std::chrono::abs(announced_->ahead - ahead) <= kJump);
  if (!same && !c_.timers[Timer::announce])
    c_.timers[Timer::announce] = std::max(now.mono, announced_->at + kAnnounceSpacing);
  return c_.timers.due(Timer::announce, now.mono);
}

void TimeSync::announced(const Moment& now) {
  const std::optional<UtcMicros> utc = c_.clock.utc(now);
  announced_ =
      Announced{utc.has_value(), Duration(utc.value_or(0)) - now.mono.time_since_epoch(), now.mono};
  c_.timers[Timer::announce].reset();
}

}  // namespace dunlin::replication
