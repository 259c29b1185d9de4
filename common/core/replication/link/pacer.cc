#include "common/core/replication/link/pacer.h"

#include <algorithm>
#include <bit>

#include "common/core/log/limits.h"
#include "common/core/replication/origin/origin.h"
#include "common/core/replication/send/repack.h"

namespace dunlin::replication {

namespace {

using Use = Budget::Use;

constexpr Duration kHour = std::chrono::hours(1);
// An agent with a budget sends a message at least this often. Its MQTT keep-alive is longer.
constexpr Duration kContactMax = std::chrono::hours(16);
// The usage of a budget is worth more reports.
constexpr Duration kReportPeriod = std::chrono::hours(12),
                   kBudgetReportPeriod = std::chrono::hours(4);
constexpr Duration kSummariesSpacingMin = std::chrono::minutes(1);
constexpr Duration kPhaseTimeout = std::chrono::seconds(10);
// Raw readings may run ahead of the rate by so many hours before the agent withholds them.
constexpr std::uint64_t kBurstHours = 12;
constexpr Duration kDrainSpacing = std::chrono::minutes(10);
// Two empty packets every 265 s, in bytes an hour.
constexpr std::uint64_t kKeepAliveRate = 1400;
// After so long without readings, keep-alives have cost as much as a new connection.
constexpr Duration kKeepAliveMax = std::chrono::hours(8);
constexpr std::uint64_t kOverheadMin = 200, kCalmOverhead = 3000, kOverheadMax = 32'000;
constexpr std::size_t kSampleSegments = 64, kSampleBytes = 16 * 1024;
// A sleeping agent waits so long for commands after its work, and so long for a silent gateway.
constexpr Duration kLinger = std::chrono::seconds(10), kPatience = std::chrono::seconds(90);
constexpr Duration kRetryFirst = std::chrono::seconds(2), kRetryUsual = std::chrono::minutes(5);
constexpr int kEarlyAttemptsMax = 3;
constexpr Duration kHeldLongEnough = std::chrono::minutes(1);
constexpr Duration kDeadLinkNoticed = std::chrono::minutes(3);
constexpr Duration kFreeMax = std::chrono::days(366);

std::uint64_t bytes_in(Duration length, std::uint64_t per_hour) {
  return per_hour * static_cast<std::uint64_t>(length / std::chrono::seconds(1)) / 3600;
}

}  // namespace

Pacer::Pacer(Context& context, Origin& origin, Uplink& uplink, const Responder& responder,
             const LinkOptions& options)
    : c_(context),
      origin_(origin),
      uplink_(uplink),
      responder_(responder),
      options_(options),
      summariser_(context, origin),
      overhead_bytes_(options.disconnect ? Budget::kConnectBytes : 2 * kOverheadMin) {}

void Pacer::start(const Moment& now) {
  drained_at_ = active_at_ = round_began_ = now.mono;
  summarised_at_ = now.mono - longest_wait(now.mono) / 2;
  if (!options_.paced()) return;
  c_.schedule.contact = next_contact(now.mono);
  mode_ = LinkMode::closed;
  hurried_ = true;
}

std::string Pacer::capability() const {
  if (!options_.paced()) return "";
  const Duration longest =
      std::max(options_.send_interval, options_.budget_bytes > 0 ? kContactMax : Duration{});
  return std::string(options_.disconnect ? kSleeps : kPaced) +
         std::to_string(std::chrono::ceil<std::chrono::seconds>(longest).count());
}

// ---- inputs ----

void Pacer::on_link_up(const Moment& now) {
  connected_at_ = active_at_ = now.mono;
  send_due_ = report_due_ = options_.paced();
}

void Pacer::on_link_down(const Moment& now, bool was_up) {
  if (!options_.paced() || mode_ == LinkMode::closed) return;
  // A dead connection shows only some time after a send.
  if (sent_ && now.mono < sent_->at + kDeadLinkNoticed && uplink_.has_unconfirmed())
    send_due_ = true;
  if (was_up && now.mono >= *connected_at_ + kHeldLongEnough) {
    retry_after_ = {};
  } else {
    retry_later(now.mono);
  }
  mode_ = LinkMode::closed;
}

void Pacer::on_used(const Moment& now, const LinkUsed& used) {
  // Traffic that the agent cannot control must not use up its reserve.
  if (used.total_bytes > c_.budget.total_bytes() && !in_reserve()) active_at_ = now.mono;
  c_.budget.count(used.total_bytes, used.unsent_bytes);
}

void Pacer::on_order(const Moment& now, const LinkOrder& order) {
  if (order.free_for) c_.budget.set_free(std::clamp(*order.free_for, Duration{}, kFreeMax));
  LinkMemory& memory = c_.budget.change();
  memory.extra_bytes += std::min<std::uint64_t>(order.extra_bytes, std::uint64_t{1} << 40);
  for (const auto& [epoch, entries] : order.release) memory.released[epoch].insert(entries);
  uplink_.forget_delivered();
  uplink_.say_soon(now);
  hurry(now);
}

void Pacer::hurry(const Moment& now) {
  if (!options_.paced()) return uplink_.ask_for_quiet_acks(now);
  hurried_ = report_due_ = true;
  retry_at_ = now.mono;
}

void Pacer::on_written(const Moment& now, const std::vector<SegmentRecord>& segments) {
  for (const SegmentRecord& segment : segments) {
    const Track track = segment.info.log.track;
    // An alarm that flaps during an outage must not spend the reserve on attempts.
    if (c_.schedule.urgent.contains(track) && retry_at_ > now.mono &&
        early_attempts_ < kEarlyAttemptsMax) {
      early_attempts_ += 1;
      retry_at_ = now.mono;
    }
    if (!c_.schedule.holds(track) || track == kSummariesTrack) continue;
    written_at_ = now.mono;
    const std::uint64_t bytes = c_.budget.limited() ? link_bytes_of(segment) : 0;
    pending_bytes_ += std::max<std::uint64_t>(bytes, 1);
    c_.budget.set_excess(c_.budget.memory().excess_bytes + bytes);
  }
}

// ---- costs ----

// Estimates what the segment's readings take in a round. Alone they would take many times more.
std::uint64_t Pacer::link_bytes_of(const SegmentRecord& segment) {
  Gauge& gauge = gauges_[segment.info.log.track];
  gauge.sample.insert(gauge.sample.begin(), {segment.info.interval(), *segment.bytes});
  gauge.readings += segment.info.readings;
  gauge.bytes += segment.bytes->size();
  const bool full = gauge.sample.size() == kSampleSegments || gauge.bytes >= kSampleBytes;
  if (full || (!gauge.settled && std::has_single_bit(gauge.sample.size()))) {
    std::uint64_t bytes = 0;
    for (const StoredSegment& merged : repack(gauge.sample, {1, kSeqMax}, c_.signer, c_.verifier)) {
      const Result<SegmentHeader> header = parse_segment(merged.bytes);
      bytes += header.ok() ? header->payload.size() : 0;
    }
    gauge.millibytes_per_reading = 1 + 1000 * bytes / std::max<std::uint64_t>(gauge.readings, 1);
  }
  if (full) gauge = {{}, 0, 0, gauge.millibytes_per_reading, true};
  return (segment.info.readings * gauge.millibytes_per_reading + 500) / 1000;
}

bool Pacer::keeps_open(Instant now) const {
  if (sleeps()) return false;
  return !c_.budget.limited() || (written_at_ && now < *written_at_ + kKeepAliveMax &&
                                  c_.budget.rate() >= 2 * kKeepAliveRate);
}

// Returns the bytes an hour that are left for rounds.
std::uint64_t Pacer::rate(Instant now) const {
  if (!c_.budget.limited()) return std::uint64_t{1} << 32;
  return c_.budget.rate() - (keeps_open(now) ? kKeepAliveRate : 0);
}

// Returns how long the agent must save for so many bytes.
Duration Pacer::time_for(Instant now, std::uint64_t bytes) const {
  const std::uint64_t millis = bytes * 3'600'000 / std::max<std::uint64_t>(rate(now), 1);
  return std::chrono::milliseconds(
      std::min<std::uint64_t>(millis, kContactMax / std::chrono::milliseconds(1)));
}

// Returns the longest time between two rounds with readings. Overhead takes at most a third of the
// rate then, or a quarter with summaries.
Duration Pacer::longest_wait(Instant now) const {
  const Duration wait = c_.budget.memory().withholds
                            ? std::max({kSummariesSpacingMin, time_for(now, 4 * overhead_bytes_),
                                        time_for(now, overhead_bytes_ + summariser_.bytes() / 2)})
                            : std::max(kHour, time_for(now, 3 * overhead_bytes_));
  return std::max(wait, options_.send_interval);
}

bool Pacer::in_reserve() const {
  return !c_.budget.affords(Use::routine, 0);
}

// An agent without a budget left still calls for commands, while half of its reserve remains.
bool Pacer::checks_in() const {
  return c_.budget.affords(Use::urgent, c_.budget.reserve() / 2 + Budget::kConnectBytes);
}

LinkTrouble Pacer::trouble() const {
  using Funds = LinkTrouble::Funds;
  if (!options_.paced()) return {};
  // The last connection that the reserve can pay for must already carry this news.
  const bool empty = !c_.budget.affords(Use::urgent, 2 * Budget::kConnectBytes);
  return {empty                  ? Funds::empty
          : in_reserve()         ? Funds::reserve
          : c_.budget.runs_low() ? Funds::low
                                 : Funds::enough,
          c_.budget.memory().withholds};
}

// ---- rounds ----

// Returns whether the time `at` has come. Otherwise schedules a tick for it.
bool Pacer::reached(Instant now, Instant at) {
  if (now >= at) return true;
  wake_ = std::min(wake_.value_or(at), at);
  return false;
}

void Pacer::tick(const Moment& now) {
  wake_.reset();
  if (origin_.room().take_need_for_summaries()) summarise(now);
  if (!options_.paced()) return;
  (void)reached(now.mono, now.mono + kDrainSpacing);  // the month may end
  (void)reached(now.mono, c_.budget.free_until());
  choose_form(now);
  advance_round(now);
  // The connection is paid for already, so the report need not wait for a round.
  if (sleeps() && uplink_.ready() && (uplink_.wants_report() || !c_.schedule.sleeps))
    send_due_ = true;
  if (send_due_ && mode_ != LinkMode::closed && uplink_.ready()) send(now);
  const bool wanted = wants_link(now);
  if (wanted && mode_ == LinkMode::closed) bytes_at_attempt_ = c_.budget.total_bytes();
  mode_ = !wanted ? LinkMode::closed : keeps_open(now.mono) ? LinkMode::kept_open : LinkMode::open;
}

// Chooses between raw readings and summaries with a leaky bucket. All readings fill it, withheld or
// not, and it drains at two thirds of the rate. The agent withholds from full until nearly empty.
void Pacer::choose_form(const Moment& now) {
  const LinkMemory& memory = c_.budget.memory();
  const std::uint64_t full = kBurstHours * c_.budget.nominal_rate();
  std::uint64_t level = c_.budget.limited() ? memory.excess_bytes : 0;
  if (now.mono >= drained_at_ + kDrainSpacing) {
    const Duration passed = now.mono - std::exchange(drained_at_, now.mono);
    level -= std::min(level, bytes_in(passed, rate(now.mono)) * 2 / 3);
  }
  const bool withholds = level > (memory.withholds ? full / 4 : full);
  c_.budget.set_excess(std::min(level, full));
  if (withholds == memory.withholds) return;
  c_.budget.change().withholds = withholds;
  if (withholds) summarised_at_ = now.mono;
  report_due_ = true;
  origin_.flush(now);  // the positions of inputs must be stored in their order
}

Instant Pacer::round_at(Instant now) const {
  if (hurried_) return now;
  const Instant promised =
      round_began_ + std::min(c_.schedule.contact, std::max(kContactMax, options_.send_interval));
  if (pending_bytes_ == 0 && !(uplink_.wants_report() && !send_due_)) return promised;
  if (c_.budget.free()) return now;
  Duration wait = longest_wait(now);
  if (!c_.budget.memory().withholds)
    wait = std::min(wait, time_for(now, overhead_bytes_ + pending_bytes_));
  return std::min(promised, round_began_ + std::max(wait, options_.send_interval));
}

void Pacer::advance_round(const Moment& now) {
  const auto enter = [&](Phase phase) {
    phase_ = phase;
    phase_began_ = now.mono;
    awaited_entries_ = origin_.tracks().entries_cut();
  };
  // A disk that fails must not keep the agent from reporting that.
  const auto stored = [&] {
    return origin_.writer().entries_stored() >= awaited_entries_ ||
           reached(now.mono, phase_began_ + kPhaseTimeout);
  };
  if (phase_ == Phase::waiting && reached(now.mono, round_at(now.mono))) {
    // Frequent rounds would double the writes.
    if (now.mono >= round_began_ + std::chrono::minutes(1)) origin_.flush(now);
    round_began_ = now.mono;
    idle_ = !std::exchange(hurried_, false) && pending_bytes_ == 0;
    enter(Phase::flushing);
  }
  if (phase_ == Phase::flushing && stored()) {
    pending_bytes_ = 0;
    summarise(now);
    enter(Phase::summarising);
  }
  if (phase_ == Phase::summarising && !summariser_.busy()) enter(Phase::storing);
  if (phase_ == Phase::storing && stored()) {
    phase_ = Phase::waiting;
    send_due_ = true;
    (void)reached(now.mono, std::max(round_at(now.mono), now.mono + std::chrono::seconds(1)));
  }
}

void Pacer::summarise(const Moment& now) {
  if (summariser_.busy()) return;
  const Duration passed = now.mono - std::exchange(summarised_at_, now.mono);
  const std::uint64_t saved = bytes_in(passed, rate(now.mono));
  summariser_.begin({saved - std::min(saved / 2, overhead_bytes_),
                     gauges_[kWithheldTrack].millibytes_per_reading});
}

// Returns the time within which the agent promises its next message. It takes few values, because
// each longer one costs a report.
Duration Pacer::next_contact(Instant now) const {
  if (options_.budget_bytes == 0) return options_.send_interval;
  if (!checks_in()) return c_.budget.month_left() + kContactMax;
  const Duration needed = idle_ ? 4 * c_.schedule.contact : longest_wait(now);
  Duration contact = kHour;
  while (contact < std::min(needed, kContactMax)) contact *= 4;
  return std::max(contact, options_.send_interval);
}

void Pacer::send(const Moment& now) {
  const std::uint64_t total = c_.budget.total_bytes();
  const Sent sent{now.mono, total - std::min(total, c_.budget.segment_bytes())};
  // The first connection of a run says nothing about the rounds that follow it.
  if (sent_ && c_.budget.limited()) {
    const std::uint64_t known =
        sent_->overhead_bytes +
        (keeps_open(now.mono) ? bytes_in(now.mono - sent_->at, kKeepAliveRate) : 0);
    const std::uint64_t cost = sent.overhead_bytes - std::min(sent.overhead_bytes, known);
    overhead_bytes_ = (3 * overhead_bytes_ + std::clamp(cost, kOverheadMin, kOverheadMax)) / 4;
  }
  sent_ = sent;
  early_attempts_ = 0;
  const Duration contact = next_contact(now.mono);
  const bool reports = report_due_ || contact > c_.schedule.contact ||
                       sleeps() != c_.schedule.sleeps ||
                       now.mono >= uplink_.reported_at() +
                                       (c_.budget.exists() ? kBudgetReportPeriod : kReportPeriod);
  if (reports) c_.schedule.contact = contact;
  c_.schedule.sleeps = sleeps();
  c_.schedule.summary_period =
      c_.budget.memory().withholds
          ? std::max<Duration>(summariser_.period(), std::chrono::seconds(1))
          : Duration{};
  if (!in_reserve()) active_at_ = now.mono;
  send_due_ = report_due_ = false;
  uplink_.send_round(now, reports);
}

// ---- the connection ----

bool Pacer::has_errand() const {
  return uplink_.has_urgent(!in_reserve()) || (send_due_ && checks_in());
}

// Failed attempts cost bytes too, so they take at most a quarter of the rate in the long run.
void Pacer::retry_later(Instant now) {
  const std::uint64_t cost = c_.budget.total_bytes() - bytes_at_attempt_;
  const Duration usual = options_.disconnect ? options_.send_interval / 4 : Duration{};
  const Duration most = std::max({kRetryUsual, usual, time_for(now, 4 * cost)});
  // An attempt that got as far as a handshake is too costly to repeat within seconds.
  retry_after_ = Backoff{std::max(kRetryFirst, time_for(now, cost) / 64), most}.after(retry_after_);
  retry_at_ = now + retry_after_ - Duration(c_.random.below(1'000'000));
}

bool Pacer::wants_link(const Moment& now) {
  if (mode_ == LinkMode::closed) {
    if (c_.link_up || !c_.budget.affords(Use::urgent, Budget::kConnectBytes)) return false;
    // Without an errand, the agent connects again only as often as a quarter of its rate pays for.
    // A low overhead shows that it has not done so lately, so it need not wait then.
    const auto rested = [&] {
      return !connected_at_ || (overhead_bytes_ < kCalmOverhead && !c_.budget.runs_low()) ||
             reached(now.mono, *connected_at_ + time_for(now.mono, 4 * Budget::kConnectBytes));
    };
    return (has_errand() || (!sleeps() && rested())) && reached(now.mono, retry_at_);
  }
  if (!c_.budget.affords(Use::urgent, 0)) return false;
  if (!sleeps() || !c_.link_up) return true;
  const bool done = !send_due_ && phase_ == Phase::waiting && !uplink_.busy() &&
                    !responder_.busy() && now.mono >= c_.offer_open_until;
  if (!reached(now.mono, active_at_ + (done ? kLinger : kPatience))) return true;
  if (done) retry_after_ = {};
  if (!done) retry_later(now.mono);
  return false;
}

}  // namespace dunlin::replication
