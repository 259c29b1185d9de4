#pragma once

#include <stop_token>
#include <string>

#include "common/base/ids.h"
#include "dunlin/stream.h"

namespace dunlin::runtime {

// Filters out the `rows` that `node` has already stored in the database at `path`, comparing time
// and values. Each stored reading matches at most one row. Errors: `io`, `corrupt`, `timeout`, and
// `closed` after a stop request.
Result<Rows> new_rows(const std::string& path, const NodeId& node, const StreamSchema& schema,
                      const Rows& rows, const std::stop_token& stop);

}  // namespace dunlin::runtime
