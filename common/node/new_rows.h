#pragma once

#include <set>
#include <stop_token>
#include <string>

#include "common/base/ids.h"
#include "dunlin/stream.h"

namespace dunlin::node {

// Returns those `rows` that `node` has not yet stored in the database at `path`, comparing time,
// tags and values. A row among the times of a rollup may be stored or new. It is left out, and adds
// to `uncertain`.
// Each stored reading matches at most one row. For `copies`, see
// LogDatabase::append_new(). Errors: `io`, `corrupt`, `timeout`, and `closed` after a stop request.
Result<Rows> new_rows(const std::string& path, const NodeId& node, const StreamSchema& schema,
                      const Rows& rows, const std::vector<std::uint32_t>& copies,
                      const std::stop_token& stop, std::uint64_t* uncertain = nullptr);

// Returns the streams of `node` whose newest reading is an imported one. Errors: those of SQL.
Result<std::set<std::string>> imported_streams(const std::string& path, const NodeId& node);

// Returns a hash of a row's values. Rows that new_rows() takes for equal have the same hash.
std::size_t hash_of_values(const StreamSchema& schema, const Rows& rows, std::size_t row);

// Returns `invalid_argument` if `schema` has a field that is a tag in the node's stream. A client
// that forgets a tag would split one sensor into two series, or merge all sensors into one.
Result<void> check_tags(const std::string& path, const NodeId& node, const StreamSchema& schema,
                        const std::string& token);

}  // namespace dunlin::node
