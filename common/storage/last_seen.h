#pragma once

#include <vector>

#include "common/log/stored.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Updates the last-seen times of nodes. Call it within a transaction.
Result<void> store_last_seen(Connection& db, const std::vector<LastSeen>& last_seen);

}  // namespace dunlin::storage
