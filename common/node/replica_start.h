#pragma once

#include <utility>

#include "common/core/replication/replica.h"
#include "common/storage/logs/log_store.h"

namespace dunlin::node {

// Converts the contents of a store into the start state of a replica, so that storage and
// replication stay independent.
inline replication::ReplicaStart replica_start(storage::LogStore::Contents contents) {
  replication::ReplicaStart start{contents.epoch,
                                  std::move(contents.logs),
                                  {},
                                  std::move(contents.own_streams),
                                  std::move(contents.own_lost),
                                  contents.own_hlc,
                                  std::move(contents.unanchored),
                                  std::move(contents.forked),
                                  std::move(contents.revocations)};
  start.link = std::move(contents.link);
  for (KnownNode& known : contents.nodes) {
    start.nodes[known.node] = {std::move(known.public_key), std::move(known.name)};
    if (!known.presence.empty()) start.presence[known.node] = std::move(known.presence);
    if (!known.certificate.empty()) start.certificates[known.node] = std::move(known.certificate);
  }
  return start;
}

}  // namespace dunlin::node
