#pragma once

#include "common/core/log/stored.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Stores Changes::presence. Call it within a transaction.
Result<void> store_presence(Connection& db, const Changes& changes);

}  // namespace dunlin::storage
