#pragma once

#include <map>

#include "gateway/influxql/statement.h"

namespace dunlin::influxql {

// The values of $name in a query. Each is a literal or a text.
using Parameters = std::map<std::string, Expr>;

// Parses statements that are separated by semicolons. Memory and depth are bounded for any input.
// Errors: `invalid_argument` with the position, and `unsupported` with what to use instead.
Result<std::vector<Statement>> parse(std::string_view query, const Parameters& parameters = {});

}  // namespace dunlin::influxql
