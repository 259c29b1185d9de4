#include "common/core/replication/origin/anchor_writer.h"

#include <algorithm>
#include <utility>

#include "common/core/replication/origin/anchors.h"

namespace dunlin::replication {

void AnchorWriter::start(const Moment& now, std::vector<UnanchoredBoot> unanchored) {
  started_ = now.mono;
  unanchored_ = std::move(unanchored);
}

void AnchorWriter::check_clock(const Moment& now) {
  mark_misdated(now);
  write_anchors(now);
  mark_unconfirmed(now);
}

void AnchorWriter::write_anchors(const Moment& now) {
  const bool lacks_anchor = has_provisional_ && anchored_at_ != epochs_.switches();
  if (!now.synchronised() || (unanchored_.empty() && !lacks_anchor)) return;
  epochs_.expect_readings();
  const auto write = [&](const TimeAnchor& anchor, const std::set<Epoch>& epochs) {
    // Readings of a former epoch may still move into the current one.
    tracks_.cut_control(now, anchor);
    tracks_.cut_former_anchors(now, anchor, epochs);
  };
  std::vector<UnanchoredBoot> ended = std::exchange(unanchored_, {});
  AnchoredBoot present{now.utc - (now.mono - started_).count(), now.anchor_offset,
                       options_.hardware_clock};
  std::optional<std::set<Epoch>> earlier_runs;  // of this boot
  if (!ended.empty() && ended.back().boot == options_.boot) {
    present.began = std::min(present.began,
                             saturating_add(ended.back().times.first, now.anchor_offset.count()));
    earlier_runs = std::move(ended.back().epochs);
    ended.pop_back();
  }
  const std::vector<TimeAnchor> estimates = estimate_anchors(ended, present);
  for (std::size_t i = 0; i < ended.size(); ++i) write(estimates[i], ended[i].epochs);

  if (earlier_runs || lacks_anchor) {
    if (!anchor_)
      anchor_ = {options_.boot, options_.boot_id, now.utc - now.anchor_offset.count(), now.utc,
                 static_cast<std::uint64_t>(now.uncertainty.count())};
    write(*anchor_, earlier_runs.value_or(std::set<Epoch>()));
    anchored_at_ = epochs_.switches();
  }
  writer_.write_if_due(now);
}

// The power may fail before anything confirms the clock, so each mark reaches into the future. The
// marks grow with the run, and a year needs about forty.
void AnchorWriter::mark_unconfirmed(const Moment& now) {
  const bool backed =
      options_.hardware_clock && std::chrono::abs(now.anchor_offset) <= NodeClock::kDriftMax;
  if (now.source != ClockSource::unconfirmed || backed || c_.stats.readings_appended == 0 ||
      (marked_until_ && now.mono < *marked_until_))
    return;
  const Duration run = now.mono - started_;
  const Duration ahead = std::max<Duration>(run / 4, std::chrono::hours(1));
  const Duration back = now.mono - marked_until_.value_or(started_);
  marked_until_ = now.mono + ahead;
  mark_approximate(now, {now.utc - (back + NodeClock::kDriftMax).count(), now.utc + ahead.count()},
                   now.anchor_offset);
}

// Stored times never move. So if a confirmation shows that the clock was wrong, both the stored and
// the true times of this run are approximate.
void AnchorWriter::mark_misdated(const Moment& now) {
  const bool unchecked =
      now.source == ClockSource::unconfirmed || now.source == ClockSource::hardware;
  const std::optional<Duration> before = std::exchange(
      unconfirmed_offset_, unchecked ? std::optional(now.anchor_offset) : std::nullopt);
  if (!before || unchecked || c_.stats.readings_appended == 0) return;
  const Duration error = now.anchor_offset - *before;
  if (std::chrono::abs(error) <= NodeClock::kDriftMax) return;
  const UtcMicros last = now.utc - std::min<std::int64_t>(error.count(), 0);
  mark_approximate(now, {last - (now.mono - started_ + std::chrono::abs(error)).count(), last},
                   *before);
}

// Writes an uncertain anchor. It moves no reading, because only a boot's first anchor does.
void AnchorWriter::mark_approximate(const Moment& now, TimeSpan times, Duration anchor_offset) {
  const std::int64_t half = (times.last - times.first) / 2;
  const UtcMicros middle = times.last - half;
  tracks_.cut_control(
      now, TimeAnchor{options_.boot, options_.boot_id, middle - anchor_offset.count(), middle,
                      static_cast<std::uint64_t>(half)});
  writer_.write_if_due(now);
}

}  // namespace dunlin::replication
