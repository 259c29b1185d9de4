#pragma once

#include <vector>

#include "common/storage/log_store.h"
#include "common/storage/placement.h"
#include "common/storage/shard_files.h"

namespace dunlin::storage {

// A database of one or several files. Each LogStore may have its own thread.
struct Shards {
  std::vector<LogStore> stores;  // one store for each database file
  Placement placement;
  LogStore::Contents contents;  // the combined contents of all shards

  // Opens or creates `spread` files, and opens any other existing shards. `options` describes shard
  // 0. The cache size is divided among the shards; the WAL limit applies to each. Errors as for
  // LogStore::open and Placement::make.
  static Result<Shards> open(const LogStore::Options& options, const NodeId& node,
                             std::size_t spread, Verifier& verifier,
                             std::vector<LogStore::Salvage>& salvages);
};

}  // namespace dunlin::storage
