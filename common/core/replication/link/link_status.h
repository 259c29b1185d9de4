#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "common/base/time/time.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"

namespace dunlin::replication {

// What an agent reports about its link (docs/internals/links.md). Bytes include all headers.
struct LinkReport {
  std::uint64_t used_bytes = 0;      // in this billing month
  std::uint64_t forecast_bytes = 0;  // at the end of this billing month; 0: not known yet
  std::uint64_t budget_bytes = 0;    // for this month, with what the operator has added; 0: none
  // With a budget: how much a fetch or an update may use without the operator's consent.
  std::uint64_t spare_bytes = 0;
  // The agent sends its next message within this time. 0: it has no schedule.
  std::uint64_t contact_seconds = 0;
  std::uint64_t summary_seconds = 0;  // the period of its summaries; 0: it sends raw readings
  bool sleeps = false;                // it disconnects between its sends
  bool free = false;                  // its link is marked as unmetered
  bool wants_ack = false;             // it asks each gateway for an Ack
  bool operator==(const LinkReport&) const = default;
};

// An operator's orders about an agent's link. The agent remembers them across restarts.
struct LinkOrder {
  std::optional<Duration> free_for = {};  // marks the link as unmetered from now; zero ends that
  std::uint64_t extra_bytes = 0;          // raises the budget of this month
  // Withheld entries to send, by epoch. The agent ignores those that it no longer has.
  std::map<Epoch, IntervalSet> release = {};
};

}  // namespace dunlin::replication
