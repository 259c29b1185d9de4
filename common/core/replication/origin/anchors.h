#pragma once

#include <span>
#include <vector>

#include "common/core/log/entry.h"
#include "common/core/log/stored.h"

namespace dunlin::replication {

// What a node knows of the present boot, once its clock is synchronised.
struct AnchoredBoot {
  UtcMicros began = 0;          // all earlier boots had ended by then
  Duration anchor_offset{};     // how far its own clock was behind at first
  bool hardware_clock = false;  // the board keeps its time without power
};

// Estimates the anchors of boots that ended without one. `boots` has each boot once, oldest first,
// and the result has the same order.
//
// A boot keeps its own clock, and moves only as far as its neighbours in the log demand. Its anchor
// says that it is an estimate, unless it has not moved and the board's hardware clock is right.
std::vector<TimeAnchor> estimate_anchors(std::span<const UnanchoredBoot> boots,
                                         AnchoredBoot present);

}  // namespace dunlin::replication
