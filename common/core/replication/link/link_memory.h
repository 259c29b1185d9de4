#pragma once

#include <cstdint>
#include <map>

#include "common/base/time/time.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "dunlin/bytes.h"

namespace dunlin::replication {

// What an agent remembers about its link across restarts. Storage keeps it under the key `link`
// (docs/reference/log_format.md).
struct LinkMemory {
  // The last known time and the end of its month, in seconds since 1970; 0 until the time is known.
  std::uint64_t time = 0, month_end = 0;
  std::uint64_t used_bytes = 0;      // in this month
  std::uint64_t previous_bytes = 0;  // in the month before
  std::uint64_t extra_bytes = 0;     // what the operator has added to this month's budget
  std::uint64_t free_from = 0, free_until = 0;  // when the link is free, in seconds since 1970
  // The raw readings that the agent has taken beyond its rate, in bytes on the link.
  std::uint64_t excess_bytes = 0;
  bool withholds = false;
  // The last withheld entry with summaries, for each epoch in which more may need them.
  std::map<Epoch, Seq> summarised = {};
  std::map<Epoch, IntervalSet> released = {};  // withheld entries that the agent must deliver
  bool operator==(const LinkMemory&) const = default;
};

Bytes encode_link_memory(const LinkMemory& memory);
// Ignores items that a later version has appended.
Result<LinkMemory> decode_link_memory(ByteView bytes);

}  // namespace dunlin::replication
