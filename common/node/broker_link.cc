#include "common/node/broker_link.h"

#include <algorithm>

#include "common/base/telemetry/log.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/node/transport/reasons.h"

namespace dunlin::node {

namespace {

constexpr Backoff kLogSilence{std::chrono::minutes(1), std::chrono::hours(1)};

}  // namespace

void BrokerLink::up() {
  const std::lock_guard lock(mutex_);
  telemetry::info("broker_connected");
  state_.connected = true;
  state_.resting = false;
  if (state_.connects++ == 0) state_.first_connected = steady_now();
  if (state_.last_outage && !state_.last_outage->end) state_.last_outage->end = steady_now();
  state_.reason.clear();
  state_.certificate_refused = false;
  attempts_ = 0;
  told_at_.reset();
}

void BrokerLink::rest() {
  const std::lock_guard lock(mutex_);
  state_.connected = false;
  state_.resting = true;
  state_.reason.clear();
  state_.certificate_refused = false;
}

void BrokerLink::down(const Error& reason, Instant now) {
  if (reason.code == Errc::closed) {
    telemetry::info("broker_left");
    return rest();
  }
  const std::lock_guard lock(mutex_);
  state_.resting = false;
  if (!state_.last_outage || state_.last_outage->end) state_.last_outage = {now};
  state_.reason = state_.last_outage->reason = reason.context;
  state_.certificate_refused = reason.reason == kCertificateRefused;
  state_.failures[std::string(to_string(reason.code))] += 1;
  if (state_.connected) {
    state_.connected = false;
    telemetry::warn("broker_lost", {{"reason", reason.message()}});
    return;
  }
  attempts_ += 1;
  const Duration silence = reason.context == told_ ? silence_ : kLogSilence.first;
  if (told_at_ && now - *told_at_ < silence) return;
  silence_ = told_at_ ? kLogSilence.after(silence) : kLogSilence.first;
  told_at_ = now;
  told_ = reason.context;
  telemetry::warn("broker_not_reached", {{"reason", reason.message()}, {"attempts", attempts_}});
}

BrokerState BrokerLink::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

bool BrokerLink::connected() const {
  const std::lock_guard lock(mutex_);
  return state_.connected;
}

}  // namespace dunlin::node
