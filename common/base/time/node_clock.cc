#include "common/base/time/node_clock.h"

namespace dunlin {

void NodeClock::go_on_after(const SystemClock& system, UtcMicros logged) {
  const Moment now = read(system);
  const Duration behind(logged - now.utc);
  // A log that is further ahead comes from a wrong clock, which must not outlive its boot.
  if (now.synchronised() || behind <= Duration() || behind > std::chrono::days(1)) return;
  state_->offset += behind;
  state_->first_boot_time += behind.count();
}

Moment NodeClock::read(const SystemClock& system) {
  const UtcMicros boot_time = system.utc - system.uptime.count();
  State& state = state_ ? *state_ : state_.emplace(State{boot_time, boot_time});
  Duration step(boot_time - state.boot_time);
  if (std::chrono::abs(step) < kStepMin) step = {};
  state.boot_time += step.count();

  const bool plausible = system.utc >= kEarliestPlausibleUtc;
  if (plausible &&
      (system.ntp || std::chrono::abs(step) >= kSetMin || state.source == ClockSource::ntp)) {
    state.source = system.ntp ? ClockSource::ntp : ClockSource::set;
    state.offset = {};
    told_uncertainty_.reset();
  } else if (!plausible || state.source == ClockSource::none) {
    state.offset -= step;
  }
  // An offset means that the log ends after the hardware clock's time, so that clock is wrong.
  const bool backed = system.hardware && std::chrono::abs(state.offset) <= kDriftMax;
  if (plausible && gateway_ && state.source == ClockSource::none) {
    if (system.uptime >= kGatewayWait) state.source = ClockSource::unconfirmed;
    if (backed) state.source = ClockSource::hardware;
  }

  Moment now{system.mono, system.utc + state.offset.count(), state.source,
             Duration(state.boot_time - state.first_boot_time) + state.offset};
  if (told_uncertainty_) now.uncertainty = *told_uncertainty_;
  now.probably_behind = !now.synchronised() && !backed && system.uptime >= kNtpWait;
  return now;
}

void NodeClock::tell(const SystemClock& system, const GatewayTime& told) {
  const Moment now = read(system);
  const UtcMicros theirs = told.utc + (system.mono - told.mono).count();
  const Duration lead(now.utc - theirs);
  if (now.source == ClockSource::ntp) return;
  // An unconfirmed gateway cannot change a confirmed clock, nor step a synchronised one by more
  // than kDriftMax. Otherwise one gateway with a fast clock would move the whole fleet.
  if (!told.confirmed &&
      (now.confirmed() || (now.synchronised() && std::chrono::abs(lead) > kDriftMax)))
    return;
  state_->source = told.confirmed ? ClockSource::gateway : ClockSource::unconfirmed;
  const bool garbled = std::chrono::abs(lead) > kLeadMax;
  if (!told.confirmed && now.plausible() && (lead > Duration()) != garbled) return;
  // The delays of the network must not move a clock that is right.
  if (std::chrono::abs(lead) <= told.uncertainty + kStepMin) return;
  state_->offset = Duration(theirs - system.utc);
  told_uncertainty_ = told.uncertainty;
}

}  // namespace dunlin
