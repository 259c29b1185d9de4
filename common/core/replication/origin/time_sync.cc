#include "common/core/replication/origin/time_sync.h"

#include <algorithm>

#include "common/base/backoff.h"

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

constexpr Backoff kAskForTime{seconds(2), seconds(60)};  // pause between attempts to learn the time
constexpr Duration kExchangeMax = seconds(30);           // a reply that takes longer is ignored
constexpr Duration kJump = seconds(1);  // announce our time again if the clock jumps this much
constexpr Duration kAnnounceSpacing = seconds(10);
// This node answers at most this many time queries a second, and at most one a second from each
// peer.
constexpr std::size_t kAnswersPerSecond = 100;
constexpr Backoff kCheckAgain{seconds(5), std::chrono::hours(1)};
constexpr std::size_t kChecksPerSecond = 100;

}  // namespace

void TimeSync::on_gateway_up(const Moment& now, bool newcomer) {
  ask_after_ = kAskForTime.first;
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
  if (now.mono >= answers_since_ + seconds(1)) {
    answers_since_ = now.mono;
    answered_.clear();
  }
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

// ---- the clocks of peers ----

void TimeSync::on_hello(const Moment& now, const Hello& hello, PeerRecord& peer) {
  peer.time = PeerRecord::Time{hello.utc.has_value(),
                               Duration(hello.utc.value_or(0)) - now.mono.time_since_epoch()};
  // Wait a moment, so that one pass over the peers serves many Hellos.
  if (c_.role == Role::gateway && hello.utc && !c_.skew_of(now, peer))
    c_.timers.pull_forward(Timer::check_clocks, now.mono + std::chrono::milliseconds(100));
}

// Sends a TimeQuery to each peer whose clock may be behind, until an answer is fast enough to tell.
void TimeSync::check_clocks(const Moment& now) {
  c_.timers[Timer::check_clocks].reset();
  const std::optional<UtcMicros> utc = c_.clock.utc(now);
  if (!utc || !c_.link_up) return;
  const Duration own = Duration(*utc) - now.mono.time_since_epoch();
  std::size_t asked = 0;
  for (const auto& [node, peer] : c_.peers.all()) {
    if (!peer.up || !peer.time || !peer.time->synchronised) continue;
    PeerRecord::Time& time = *c_.peers.find(node)->time;
    const bool precise = time.ahead_max && *time.ahead_max - time.ahead <= kSkewUnchecked;
    if (precise || time.ahead - own >= -kSkewUnchecked) continue;
    if (now.mono >= time.asked_at + time.pause && asked++ < kChecksPerSecond) {
      time.request = std::max<std::uint64_t>(c_.random.next(), 1);
      time.asked_at = now.mono;
      time.pause = kCheckAgain.after(time.pause);
      c_.send(TopicClass::inbox, node, Lane::live, TimeQuery{time.request});
    }
    c_.timers.pull_forward(Timer::check_clocks,
                           std::max(time.asked_at + time.pause, now.mono + seconds(1)));
  }
}

Result<void> TimeSync::on_clock_reply(const Moment& now, const NodeId& peer, const TimeReply& reply,
                                      const LaterFields& later, ByteView key) {
  if (reply.asker != c_.self()) return {};
  DUNLIN_TRY(c_.verifier.verify(key, time_statement(peer, reply, later), reply.signature));
  // The peer read its clock between our question and the arrival of its answer.
  PeerRecord::Time& time = *c_.peers.find(peer)->time;
  time.request = 0;
  time.ahead = std::max(time.ahead, Duration(reply.utc) - now.mono.time_since_epoch());
  const Duration most = Duration(reply.utc) - time.asked_at.time_since_epoch();
  time.ahead_max = std::min(most, time.ahead_max.value_or(most));
  return {};
}

// ---- the state of the clock ----

bool TimeSync::tick(const Moment& now) {
  const std::optional<UtcMicros> utc = c_.clock.utc(now);
  std::optional<Instant>& ask_at = c_.timers[Timer::ask_time];
  if (utc) {
    ask_at.reset();
  } else if (!ask_at || *ask_at <= now.mono) {
    if (c_.link_up && !c_.peers.gateways().empty()) ask(now);
    ask_after_ = kAskForTime.after(ask_after_);
    ask_at = now.mono + ask_after_;
  }
  if (c_.timers.due(Timer::check_clocks, now.mono)) check_clocks(now);
  if (!c_.link_up || !announced_) return false;
  const Duration ahead = Duration(utc.value_or(0)) - now.mono.time_since_epoch();
  const bool same = announced_->synchronised == utc.has_value() &&
                    (!utc || std::chrono::abs(announced_->ahead - ahead) <= kJump);
  if (!same && !c_.timers[Timer::announce])
    c_.timers[Timer::announce] = std::max(now.mono, announced_->at + kAnnounceSpacing);
  return c_.timers.due(Timer::announce, now.mono);
}

void TimeSync::announce_soon(const Moment& now) {
  if (c_.link_up && announced_)
    c_.timers.pull_forward(Timer::announce, std::max(now.mono, announced_->at + seconds(2)));
}

void TimeSync::announced(const Moment& now) {
  const std::optional<UtcMicros> utc = c_.clock.utc(now);
  // After a jump of our own clock, the clocks of peers may seem to be behind.
  if (c_.role == Role::gateway && announced_)
    c_.timers.pull_forward(Timer::check_clocks, now.mono + seconds(1));
  announced_ =
      Announced{utc.has_value(), Duration(utc.value_or(0)) - now.mono.time_since_epoch(), now.mono};
  c_.timers[Timer::announce].reset();
}

}  // namespace dunlin::replication
