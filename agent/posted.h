#pragma once

#include "common/feature/context.h"
#include "common/inputs/sampler.h"
#include "dunlin/database.h"

namespace dunlin::agent {

// Stores the readings of `dunlin append` and `dunlin import` durably, and returns how many were
// new. Refuses an import with `storage_full` while the log is half full of readings that no gateway
// has. After `timeout` or `closed` the readings may still be stored.
Result<std::size_t> store_posted(Database& database, const DatabaseOptions& options,
                                 const inputs::Sampler::OnReadings& on_readings,
                                 std::stop_token stop, feature::PostedReadings posted);

}  // namespace dunlin::agent
