#include "common/core/replication/origin/time_sync.h"

#include <algorithm>

#include "common/base/time/backoff.h"

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

constexpr Backoff kAskForTime{seconds(2), seconds(60)};  // pause between attempts to learn the time
constexpr Backoff kAskForTimePaced{seconds(2), std::chrono::hours(1)};
constexpr Duration kExchangeMax = seconds(30);  // a reply that takes longer is ignored
// A crystal drifts by less than a second in four hours. On a paid link, the bytes matter more.
constexpr Duration kAskAgain = std::chrono::hours(4), kAskAgainPaced = std::chrono::hours(24);
constexpr Duration kJump = seconds(1);  // announce our time again if the clock jumps this much
constexpr Duration kAnnounceSpacing = seconds(10);
// This node answers at most this many time queries a second, and at most one a second from each
// peer.
constexpr std::size_t kAnswersPerSecond = 100;
constexpr Backoff kCheckAgain{seconds(5), std::chrono::hours(1)};
constexpr std::size_t kChecksPerSecond = 100;

Duration ahead_of_mono(const Moment& now) {
  return Duration(now.utc) - now.mono.time_since_epoch();
}

}  // namespace

void TimeSync::on_gateway_up(const Moment& now, bool newcomer) {
  if (ask_after_ > Duration()) ask_soon(now);
  if (!newcomer) return;
  const Instant at = now.mono + Duration(c_.random.below(kGreetingSpread));
  if (c_.link_up) c_.timers.pull_forward(Timer::announce, at);
}

// ---- asking for the time and telling it ----

// Returns whether a gateway's time could be better than ours. A gateway whose clock a person has
// set keeps it, or two such gateways would swap their times for ever.
bool TimeSync::follows(const Moment& now) const {
  return now.source < (c_.role == Role::gateway ? ClockSource::set : ClockSource::ntp);
}

// Sends a TimeQuery to the next gateway in round-robin order.
void TimeSync::ask(const Moment& now) {
  const std::set<NodeId>& gateways = c_.peers.gateways();
  const auto next = gateways.upper_bound(asked_last_);
  asked_last_ = next == gateways.end() ? *gateways.begin() : *next;
  asked_ = Asked{std::max<std::uint64_t>(c_.random.next(), 1), now.mono};
  c_.send(TopicClass::inbox, asked_last_, Lane::live, TimeQuery{asked_->request});
}

// Asks again soon, but lets the answer to a recent question arrive first.
void TimeSync::ask_soon(const Moment& now) {
  ask_after_ = {};
  ask_at_ = std::min(ask_at_, asked_ ? asked_->at + kAskForTime.first : now.mono);
}

Result<void> TimeSync::on_query(const Moment& now, const NodeId& asker, const TimeQuery& query) {
  if (!now.synchronised() || asker == c_.self()) return {};
  if (now.mono >= answers_since_ + seconds(1)) {
    answers_since_ = now.mono;
    answered_.clear();
  }
  // After a power cut, a whole fleet asks at once. The others ask again.
  if (answered_.size() >= kAnswersPerSecond || !answered_.insert(asker).second) return {};
  TimeReply reply{asker, query.request, std::clamp<UtcMicros>(now.utc, 0, kLatestUtc)};
  reply.confirmed = c_.role == Role::gateway && now.confirmed();
  DUNLIN_ASSIGN(reply.signature, c_.signer.sign(time_statement(c_.self(), reply)));
  c_.send(TopicClass::inbox, asker, Lane::live, std::move(reply));
  return {};
}

Result<void> TimeSync::on_reply(const Moment& now, const NodeId& gateway, const TimeReply& reply,
                                const LaterFields& later, ByteView key) {
  // Silently ignore an unexpected reply, because the broker may duplicate or delay messages.
  if (!asked_ || reply.asker != c_.self() || gateway != asked_last_ ||
      reply.request != asked_->request || now.mono > asked_->at + kExchangeMax)
    return {};
  DUNLIN_TRY(c_.verifier.verify(key, time_statement(gateway, reply, later), reply.signature));
  if (reply.utc < kEarliestPlausibleUtc) return {Errc::malformed, "the gateway's clock is wrong"};
  const Duration half = (now.mono - asked_->at) / 2;
  c_.outputs.push_back(GatewayTime{now.mono, reply.utc + half.count(), half, reply.confirmed});
  asked_.reset();
  // Another gateway may have a confirmed clock, so each gets one question.
  unconfirmed_answers_ = reply.confirmed ? 0 : unconfirmed_answers_ + 1;
  if (unconfirmed_answers_ > 0 && unconfirmed_answers_ < c_.peers.gateways().size()) return {};
  unconfirmed_answers_ = 0;
  ask_after_ = {};
  ask_at_ = now.mono + (c_.schedule.paced ? kAskAgainPaced : kAskAgain);
  return {};
}

// ---- the clocks of peers ----

void TimeSync::on_hello(const Moment& now, const Hello& hello, PeerRecord& peer) {
  peer.time = PeerRecord::Time{hello.utc.has_value(),
                               Duration(hello.utc.value_or(0)) - now.mono.time_since_epoch()};
  // A gateway repeats its Hello when it learns the time, and when its clock jumps.
  if (hello.role == Role::gateway && hello.utc &&
      (!now.synchronised() || std::chrono::abs(Duration(*hello.utc - now.utc)) > kSkewUnchecked))
    ask_soon(now);
  // Wait a moment, so that one pass over the peers serves many Hellos.
  if (c_.role == Role::gateway && hello.utc && !c_.skew_of(now, peer))
    c_.timers.pull_forward(Timer::check_clocks, now.mono + std::chrono::milliseconds(100));
}

// Sends a TimeQuery to each peer whose clock may be behind, until an answer is fast enough to tell.
void TimeSync::check_clocks(const Moment& now) {
  c_.timers[Timer::check_clocks].reset();
  if (!now.synchronised() || !c_.link_up) return;
  const Duration own = ahead_of_mono(now);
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
  const Duration before = std::exchange(anchor_offset_, now.anchor_offset);
  // A confirmed gateway may know better than the person who has just set our clock.
  if (now.source == ClockSource::set && before != now.anchor_offset) ask_soon(now);
  if (follows(now) && ask_at_ <= now.mono) {
    if (c_.link_up && !c_.peers.gateways().empty()) ask(now);
    ask_after_ = (c_.schedule.paced && asked_ ? kAskForTimePaced : kAskForTime).after(ask_after_);
    ask_at_ = now.mono + ask_after_;
  }
  c_.timers[Timer::ask_time] = follows(now) ? std::optional(ask_at_) : std::nullopt;
  if (c_.timers.due(Timer::check_clocks, now.mono)) check_clocks(now);
  if (!c_.link_up || !announced_) return false;
  const bool same =
      announced_->synchronised == now.synchronised() &&
      (!now.synchronised() || std::chrono::abs(announced_->ahead - ahead_of_mono(now)) <= kJump);
  if (!same && !c_.timers[Timer::announce])
    c_.timers[Timer::announce] = std::max(now.mono, announced_->at + kAnnounceSpacing);
  return c_.timers.due(Timer::announce, now.mono);
}

void TimeSync::announce_soon(const Moment& now) {
  if (c_.link_up && announced_)
    c_.timers.pull_forward(Timer::announce, std::max(now.mono, announced_->at + seconds(2)));
}

void TimeSync::announced(const Moment& now) {
  // After a jump of our own clock, the clocks of peers may seem to be behind.
  if (c_.role == Role::gateway && announced_)
    c_.timers.pull_forward(Timer::check_clocks, now.mono + seconds(1));
  announced_ = Announced{now.synchronised(), ahead_of_mono(now), now.mono};
  c_.timers[Timer::announce].reset();
}

}  // namespace dunlin::replication
