#pragma once

#include "common/base/time/time_span.h"
#include "gateway/retention/rules.h"

namespace dunlin::gateway::retention {

// Readings to which the same rules apply.
struct Group {
  std::string stream;                   // as queries show it; it includes its summaries
  std::optional<std::string> database;  // the tag `_db`; nothing if it may be any
  Track track;
  auto operator<=>(const Group&) const = default;

  Keep keep(const RetentionRules& rules) const { return rules.keep(stream, database, track); }
};

// A chunk, or a reading of the head.
struct Piece {
  TimeSpan times = {};
  double readings = 0, bytes = 0;
  bool rollup = false;
  bool mixed = false;  // its series are beyond the quota, and get no rollups
  // Estimates the size of its rollups as a share of `bytes`, which may take a millisecond or two.
  // It is empty in the head, and valid only during the visit.
  std::function<double()> rollup_share = {};

  // Estimates which share is older than `age`, where 0 means for ever.
  double share_older(Duration age, UtcMicros now) const;
  // Estimates what retention takes of the piece as soon as it may.
  struct Expiry {
    double share = 0;
    double freed_bytes = 0;  // negative if strict retention makes larger rollups
  };
  Expiry expiry(const Keep& keep, UtcMicros now) const;
};

// Visits all that a gateway stores. It reads the index and the head. Returns false if
// `head_time` did not suffice for the head. Each stream gets at least an empty piece.
using VisitPiece = std::function<void(const Group&, const Piece&)>;
Result<bool> survey(const std::string& log_path, const RetentionRules& rules, Duration head_time,
                    const VisitPiece& visit);

// Returns the names of all streams, as queries show them.
Result<std::set<std::string>> stream_names(storage::Connection& db, const RetentionRules& rules);

}  // namespace dunlin::gateway::retention
