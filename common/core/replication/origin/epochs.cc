#include "common/core/replication/origin/epochs.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

// A peer begins at most this many epochs as a precaution. A board that boots every few minutes
// would otherwise reach the limit on logs within weeks.
constexpr std::ptrdiff_t kPeerEpochsMax = 1500;
// A script in a new container can never rule out a rollback. It must leave epochs for real
// restores.
constexpr std::ptrdiff_t kUntouchedPeerEpochsMax = 1000;

}  // namespace

bool Epochs::start() {
  const bool has_entries = tracks_.control().next_seq() > 1;
  const bool alone = !options_.has_broker && c_.table.nodes.size() <= 1;
  perhaps_copied_ = uplink_.confirmed() && has_entries && !alone;
  // A gateway fetches only readings of its former epochs back, and a backup may lack some.
  const auto has_readings = [](const OwnTrack& own) {
    return !holds_tables(own.log().track) && own.next_seq() > 1;
  };
  if (c_.in_group) {
    const auto [first, last] = c_.table.of(c_.self());
    const auto is_control = [](const auto& log) { return log.first.track == kControlTrack; };
    perhaps_copied_ = false;
    wanted_ = has_entries && (!options_.untouched || options_.maybe_rolled_back) &&
              std::count_if(first, last, is_control) <
                  (options_.untouched ? kUntouchedPeerEpochsMax : kPeerEpochsMax);
  } else if (std::ranges::any_of(tracks_.data(), has_readings)) {
    expect_readings();
  }
  return wanted_;
}

void Epochs::introduce(const Moment& now) {
  const bool renamed =
      std::exchange(c_.table.nodes[c_.self()], {c_.signer.public_key(), options_.name}).name !=
      options_.name;
  const bool begins_epoch = tracks_.control().next_seq() == 1;
  if (begins_epoch) tracks_.begin_runs();
  if (begins_epoch || renamed) cut_opening(now, begins_epoch);
}

void Epochs::cut_opening(const Moment& now, bool with_streams) {
  tracks_.cut_control(now, Open{c_.signer.public_key(), options_.name});
  if (!with_streams) return;
  // Streams keep their ids, because readings of former epochs may still move or get summaries.
  for (const Define& define : streams_.all()) tracks_.cut_control(now, define);
}

void Epochs::begin() {
  if (std::exchange(wanted_, true)) return;
  c_.stats.epochs_begun += 1;
  c_.notice(Notice::Kind::epoch_begun, c_.self(),
            "a new epoch follows " + tracks_.control().log().to_string());
}

// Unwritten entries move to the new logs and get new numbers, which is safe because no peer has
// seen them.
void Epochs::switch_if_due(const Moment& now) {
  if (!std::exchange(wanted_, false)) return;
  // A board without a source of randomness may draw the same numbers after each start.
  while (c_.table.find({c_.self(), c_.epoch, kControlTrack}) != nullptr)
    c_.epoch = Epoch{c_.random.next()};
  fresh_ = c_.epoch;
  switches_ += 1;
  OwnTrack& control = tracks_.control();
  const Epoch former = control.log().epoch;
  const std::vector<Entry> unwritten = tracks_.start_over(control);
  cut_opening(now, /*with_streams=*/true);
  for (const Entry& entry : unwritten) {
    tracks_.cut_again(now, control, entry.ops);
    // The anchor moves to the new epoch, but its written readings stay in the former one.
    const auto* const anchor = std::get_if<TimeAnchor>(&entry.ops.front());
    if (anchor != nullptr && !anchor->epoch) tracks_.cut_former_anchors(now, *anchor, {former});
  }
  for (OwnTrack& track : tracks_.data()) {
    for (Entry& entry : tracks_.start_over(track))
      tracks_.cut_again(now, track, std::move(entry.ops));
  }
  uplink_.confirm(now);
}

}  // namespace dunlin::replication
