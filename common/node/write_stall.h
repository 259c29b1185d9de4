#pragma once

#include <algorithm>

#include "common/storage/log_store.h"

namespace dunlin::node {

inline constexpr char kWriteStall[] = "write_stall";  // the reason of the error below

// Returns `backpressure` while a gateway's file is far beyond its `bound`, because readings arrive
// faster than it compacts them. A file that is too large for another reason stalls no write, since
// waiting would not help.
inline Result<void> check_write_stall(storage::LogStore& store, std::uint64_t bound) {
  const std::uint64_t slack = std::max<std::uint64_t>(bound / 4, 2 << 20);
  std::uint64_t logged = 0;
  for (const auto& [track, bytes] : store.track_bytes()) logged += is_kept_whole(track) ? 0 : bytes;
  if (bound == 0 || logged <= slack) return {};
  DUNLIN_ASSIGN(const std::uint64_t used, store.used_bytes());
  if (used <= bound + slack) return {};
  return Error{Errc::backpressure, "readings arrive faster than max_bytes can make room; try again",
               kWriteStall};
}

}  // namespace dunlin::node
