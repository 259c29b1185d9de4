#pragma once

#include <map>
#include <optional>
#include <set>

#include "common/base/time/time_span.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Covers the readings that retention has deleted from one log of an agent, so that queries can
// warn. It may cover more. A gateway has the gaps of its history instead.
struct ExpiredReadings {
  TimeSpan times = {};        // kAllTimes.first stands for an unknown time
  std::uint64_t streams = 0;  // has the bit_of() each stream id

  static std::uint64_t bit_of(std::uint64_t stream) { return std::uint64_t{1} << (stream % 64); }
};

// `log` is a row id of the table `logs`.
Result<ExpiredReadings> read_expired(Connection& db, std::int64_t log);
// The names of the fields that have lost values, by the tags_json() of their series.
using ExpiredFields = std::map<std::string, std::set<std::string>>;
// Returns nothing if they are unknown, because they are too many or a segment was unreadable.
Result<std::optional<ExpiredFields>> read_expired_fields(Connection& db, const NodeId& node,
                                                         const std::string& stream);
// Adds the segments within `entries`. Call it before their deletion, in the same transaction.
Result<void> note_expired(Connection& db, std::int64_t log, const LogId& id, Interval entries);

}  // namespace dunlin::storage
