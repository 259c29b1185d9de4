#pragma once

#include <sqlite3.h>

#include <span>

#include "common/query/series_names.h"
#include "common/query/sql/statement.h"
#include "common/series/warnings/read_set.h"
#include "dunlin/result.h"
#include "dunlin/sql.h"

// The time of a reading is a number of microseconds, and SQLite sorts every number before every
// text. So `time < '2016-01-01'` would select all readings. These functions refuse such SQL with
// `invalid_argument`, and name the right spelling.

namespace dunlin::query {

// Refuses SQL that compares a time with a text or with seconds, or passes it to a date function of
// SQLite, or that takes a field of texts for numbers.
// Follows aliases, subqueries and parameters. Accepts an operand whose type it cannot tell.
// A number that looks like another unit may mean 1970, so with `read_set` it only gets a warning.
Result<void> check_times(const SqlOutline& outline, std::span<const ReadColumn> columns,
                         std::span<const SqlValue> parameters = {}, ReadSet* read_set = nullptr);

// Refuses a text as the bound of a scan, for operands whose type shows only while a query runs.
Result<void> check_time_bound(sqlite3_value* bound);

// Returns the error for an expression of SQL that gives a text in the place of a time.
Error text_is_no_time(const std::string& expression);

}  // namespace dunlin::query
