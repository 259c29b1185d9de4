#pragma once

#include <string>

#include "common/expression/hours.h"
#include "common/query/query.h"
#include "common/rules/query_rule.h"

// A rule's condition is plain, a query, or a formula. The table keeps it as it was written, and a
// formula after "= ", because `load.watts > 5` is one only if `load` is no stream.
namespace dunlin::rules {

// Checks the condition of a new rule, and returns the text for the table. A query must compile,
// unless it names a table or stream that does not exist yet. Hours and buckets without a zone get
// `zone`. If that is "", hours get the zone of this machine. Errors are `invalid_argument` with
// advice, and those of the reader.
Result<std::string> condition_to_save(query::Reader& reader, const std::string& given,
                                      const std::string& zone);

// The other functions take such a text.

// Returns the formula without its sign, or nothing for another condition.
std::optional<std::string> formula_in(const std::string& condition);
std::optional<expression::Hours> hours_of(const std::string& condition);
// Parses a query or a formula. The result for a formula has no `sql`.
Result<QueryRule> query_rule_of(const std::string& condition);
// Returns the names of the columns of a query or a formula. A query reads no rows for that.
Result<std::vector<std::string>> result_columns(query::Reader& reader,
                                                const std::string& condition);

}  // namespace dunlin::rules
