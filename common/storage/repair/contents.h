#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/core/log/log_state.h"
#include "common/core/log/stored.h"

namespace dunlin::storage {

// Reports what was saved from a damaged database.
struct Salvage {
  std::string set_aside;  // path to which the damaged file was renamed
  std::string reason;
  std::uint64_t segments = 0, entries = 0;
  std::uint64_t refused = 0;  // segments that no longer verify
};

// The persistent state that a node loads at start-up.
struct Contents {
  Epoch epoch;  // id of the set of logs that this node now writes
  std::vector<LogState> logs;
  std::vector<KnownNode> nodes;
  // The stream definitions in this node's current logs, or in an agent's former epochs if those
  // logs are empty. A gateway adds two kinds with the id 0: the latest definitions of streams that
  // only former epochs have, and the earlier versions of each token. Unused definitions
  // (unused_definitions.h) have no fields; they only reserve their ids and versions.
  std::vector<Define> own_streams;
  // The records in which this node reported that some of its own entries are gone for good.
  std::vector<Lost> own_lost;
  Hlc own_hlc;  // the latest logical timestamp in this node's current logs
  std::vector<UnanchoredBoot> unanchored = {};  // oldest first
  std::vector<LogId> forked = {};               // logs of which we saw two conflicting versions
  std::vector<std::pair<Hlc, Revoke>> revocations = {};
  Bytes link = {};  // as the last write had it in Changes::link

  // Adds a definition of a former epoch to `own_streams`, unless another epoch has added it.
  void inherit(const Define& define) {
    const auto at = std::ranges::lower_bound(own_streams, define.id, {}, &Define::id);
    if (at == own_streams.end() || at->id != define.id) own_streams.insert(at, define);
  }
};

}  // namespace dunlin::storage
