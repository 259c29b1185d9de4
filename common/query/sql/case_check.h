#pragma once

#include <span>

#include "common/query/sql/statement.h"
#include "common/series/catalog.h"
#include "common/series/read_set.h"

// SQLite ignores the case of names, but streams, fields and tags do not. So a name works in any
// case only while it is unambiguous. These functions refuse other SQL with `invalid_argument`, and
// name the right spelling. An ambiguous name in lower case is valid, but may have meant its twin
// until somebody wrote that name. So it gets a warning in `read_set`, unless the SQL names both.

namespace dunlin::query {

// Checks the streams that a statement reads, and their columns. `is_ordinary` says whether a table
// hides the stream of a name.
Result<void> check_case(const SqlOutline& outline, const Catalog& catalog,
                        const std::function<bool(const std::string&)>& is_ordinary,
                        ReadSet& read_set);

// Checks only that SQL names no ambiguous column of one of Catalog::tables().
Result<void> check_case(const SqlOutline& outline, const Catalog::Stream& table,
                        ReadSet* read_set = nullptr);

// Refuses the table `stream_x` if both `x` and `stream_x` are streams.
Result<void> check_prefix(const storage::Word& table, const Catalog& catalog);

// Returns the error for a name that does not say which of `spellings` it means.
Error wrong_case(const std::string& written, const std::set<std::string>& spellings);

}  // namespace dunlin::query
