#pragma once

#include <chrono>
#include <functional>

#include "common/series/snapshot.h"
#include "common/storage/history/history.h"
#include "gateway/corrections/correction_request.h"

namespace dunlin::corrections {

// A check of rollups must finish, so it gets more time than a count.
inline constexpr std::chrono::seconds kCheckTimeMax(20);

// Visits the rollup chunks in a time range. Ignores corrections, so a bad one cannot fail the scan.
Result<void> visit_rollups(
    Snapshot& context, TimeSpan times,
    const std::function<Result<void>(const Catalog::Log&, const Catalog::Stream&,
                                     const storage::ChunkInfo&)>& take);

}  // namespace dunlin::corrections
