#pragma once

#include <chrono>
#include <cstdint>

namespace dunlin {

// The smallest budget. An agent that disconnects needs twice as much for its handshakes.
inline constexpr std::uint64_t kBudgetBytesMin = 500'000;
inline constexpr std::uint64_t kBudgetBytesMax = 1'000'000'000'000;
inline constexpr std::chrono::hours kSendIntervalMax{31 * 24};

// How an agent uses a link that is paid by the byte (docs/guides/paid-links.md). With the defaults,
// the agent stays connected and sends each reading as soon as it is on the disk.
struct LinkOptions {
  // The least time between two sends of readings. Urgent tracks and tables do not wait for it.
  std::chrono::microseconds send_interval{0};
  // The bytes that the agent may use in a month, in both directions and with all headers; 0 = no
  // limit. The agent then chooses how often it sends, and sends summaries if the readings do not
  // fit.
  std::uint64_t budget_bytes = 0;
  int billing_day = 1;  // a month begins at 00:00 UTC on this day, from 1 to 28
  // The agent disconnects between two sends. It needs `send_interval` or `budget_bytes`.
  bool disconnect = false;
  std::uint64_t catch_up_bytes_per_second = 0;  // the rate limit for the backlog; 0 = none

  // Returns whether the agent sends on a schedule.
  bool paced() const { return send_interval.count() > 0 || budget_bytes > 0; }
};

}  // namespace dunlin
