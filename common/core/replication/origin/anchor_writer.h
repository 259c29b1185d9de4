#pragma once

#include <optional>
#include <vector>

#include "common/core/replication/origin/own_writer.h"

namespace dunlin::replication {

// Writes the anchors that readings with provisional times need, once the clock is synchronised. It
// also marks the times that an unconfirmed or wrong clock has given.
class AnchorWriter {
 public:
  AnchorWriter(Context& context, OwnTracks& tracks, Epochs& epochs, OwnWriter& writer,
               const OriginOptions& options)
      : c_(context), tracks_(tracks), epochs_(epochs), writer_(writer), options_(options) {}

  // Takes the boots of earlier runs whose readings wait for an anchor, oldest first.
  void start(const Moment& now, std::vector<UnanchoredBoot> unanchored);
  // Call it when the log has taken readings with provisional times of the present boot.
  void took_provisional() { has_provisional_ = true; }
  // Call it after each step.
  void check_clock(const Moment& now);

 private:
  void write_anchors(const Moment& now);
  void mark_unconfirmed(const Moment& now);
  void mark_misdated(const Moment& now);
  void mark_approximate(const Moment& now, TimeSpan times, Duration anchor_offset);

  Context& c_;
  OwnTracks& tracks_;
  Epochs& epochs_;
  OwnWriter& writer_;
  const OriginOptions& options_;
  Instant started_{};
  std::vector<UnanchoredBoot> unanchored_;
  std::optional<Duration> unconfirmed_offset_;  // the last Moment's, if its clock was unchecked
  std::optional<Instant> marked_until_;         // mark_unconfirmed() has covered this run that far
  bool has_provisional_ = false;
  std::optional<TimeAnchor> anchor_;  // of this boot
  // Epochs::switches() when this run wrote `anchor_`. Each epoch needs its own copy.
  std::optional<std::uint64_t> anchored_at_;
};

}  // namespace dunlin::replication
