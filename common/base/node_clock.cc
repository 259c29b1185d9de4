#include "common/base/node_clock.h"

namespace dunlin {

Moment NodeClock::read(const SystemClock& system) {
  const UtcMicros boot_time = system.utc - system.uptime.count();
  State& state = state_ ? *state_ : state_.emplace(State{boot_time, boot_time});
  const Duration step(boot_time - state.boot_time);
  const bool stepped = std::chrono::abs(step) >= kStepMin;
  if (stepped) state.boot_time = boot_time;

  if (system.utc < kEarliestPlausibleUtc) {
    if (stepped) state.offset -= step;
  } else if (system.ntp || stepped || state.source == ClockSource::ntp) {
    state.source = system.ntp ? ClockSource::ntp : ClockSource::set;
    state.offset = {};
    told_uncertainty_.reset();
  } else if (state.source == ClockSource::none && gateway_ && system.uptime >= kGatewayWait) {
    state.source = ClockSource::unconfirmed;
  }

  Moment now{system.mono, system.utc + state.offset.count(), state.source,
             Duration(state.boot_time - state.first_boot_time) + state.offset};
  if (told_uncertainty_) now.uncertainty = *told_uncertainty_;
  return now;
}

void NodeClock::tell(const SystemClock& system, const TimeTold& told) {
  const Moment now = read(system);
  if (now.source == ClockSource::ntp || (now.confirmed() && !told.confirmed)) return;
  state_->source = told.confirmed ? ClockSource::gateway : ClockSource::unconfirmed;

  const UtcMicros theirs = told.utc + (system.mono - told.mono).count();
  const Duration lead(now.utc - theirs);
  const bool absurd = std::chrono::abs(lead) > kAbsurdLead;
  if (!told.confirmed && now.plausible() && (lead > Duration()) != absurd) return;
  // The delays of the network must not move a clock that is right.
  if (std::chrono::abs(lead) <= told.uncertainty + kStepMin) return;
  state_->offset = Duration(theirs - system.utc);
  told_uncertainty_ = told.uncertainty;
}

}  // namespace dunlin
