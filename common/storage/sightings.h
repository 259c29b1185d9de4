#pragma once

#include <vector>

#include "common/log/stored.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Updates the last-seen times of nodes. Call it within a transaction.
Result<void> keep_sightings(Connection& db, const std::vector<Sighting>& sightings);

}  // namespace dunlin::storage
