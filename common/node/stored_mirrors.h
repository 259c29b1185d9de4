#pragma once

#include <algorithm>
#include <vector>

#include "common/core/replication/envelope.h"
#include "common/core/replication/peers.h"
#include "common/storage/sqlite.h"

namespace dunlin::node {

// Returns the agents that were mirrors when the node of this `log.db` last stored their presence.
inline Result<std::vector<NodeId>> stored_mirrors(storage::Connection& db) {
  std::vector<NodeId> mirrors;
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT node, state FROM log_presence WHERE length(node) = 16"));
  DUNLIN_FOR_EACH_ROW(select) {
    const auto presence = replication::decode_presence(select.blob(1));
    if (presence.ok() && presence->role == Role::agent && presence->speaks != nullptr &&
        replication::says_mirror(presence->speaks->capabilities))
      std::ranges::copy(select.blob(0), mirrors.emplace_back().bytes.begin());
  }
  return mirrors;
}

}  // namespace dunlin::node
