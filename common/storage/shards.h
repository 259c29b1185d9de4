#pragma once

#include <string>
#include <vector>

#include "common/storage/log_store.h"

namespace dunlin::storage {

// Gateways up to version 0.1 could spread their logs over several files, the shards `log-1.db` to
// `log-7.db` beside `log.db`.

// Returns the paths of the shards that lie beside the database.
std::vector<std::string> shards_beside(const std::string& database);

// Opens a database like LogStore::open(), after it has moved all rows of the shards into it and
// deleted their files. Each shard moves in one transaction, so the next call continues after a
// crash. The disk needs room for two more copies of the largest shard; `storage_full` says if not.
Result<LogStore> open_merged(const LogStore::Options& options, const NodeId& node,
                             Verifier& verifier, std::vector<Salvage>& salvages,
                             const std::function<void()>& on_progress);

}  // namespace dunlin::storage
