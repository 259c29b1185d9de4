#pragma once

#include <string>
#include <string_view>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::rules {

// The condition of a rule that is a query (docs/internals/rules.md, "Queries").
struct QueryRule {
  std::string sql;  // one statement, without a final semicolon or comment
  Duration every = std::chrono::minutes(1);
  Duration hold{};  // a row fires once the query has returned it for this long

  // Takes a text for which is_query() is true, except a formula. Returns `invalid_argument` with
  // advice. It does not compile the SQL.
  static Result<QueryRule> parse(std::string_view text);
  // Returns a rule without SQL. An empty text leaves the default.
  static Result<QueryRule> with_durations(std::string_view every, std::string_view hold);
};

// Returns a condition, a formula or a query with "5m" in place of "5 minutes", so that nodes of
// 0.5.0 read it. Returns a text that none of them can be as it is.
std::string in_stored_spelling(std::string_view condition);

}  // namespace dunlin::rules
