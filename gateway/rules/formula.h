#pragma once

#include <string>

#include "common/query/query.h"
#include "common/rules/hours.h"
#include "common/series/corrections/correction.h"

// Translates formulas such as `increase(water.total, 1h) > 300` into SQL (docs/reference/sql.md,
// "Formulas"). The reader tells which streams, views and series exist. Errors are
// `invalid_argument` with advice, and those of the reader.
namespace dunlin::rules {

struct Translation {
  std::string sql = {}, view = {};  // of a value: with :from and :to, and without them
  std::string condition = {};       // of a condition: the result of condition_to_save()
};
// Days begin in the time zone `zone`, or in UTC for "".
Result<Translation> translate_formula(query::Reader& reader, const std::string& formula,
                                      const std::string& zone);

// Checks the condition of a new rule. Returns a plain condition or a query as it is, and a formula
// as a query. A query must compile, unless it names a table or stream that does not exist yet.
// Hours without a zone get that of this machine.
Result<std::string> condition_to_save(query::Reader& reader, const std::string& given);
// Returns the hours of a plain condition or a formula, also of a saved one.
std::optional<Hours> hours_of(const std::string& condition);

// Returns whether the query of a rule or a view was saved from a formula.
bool is_formula(const std::string& sql);
// Returns the SQL to run for a rule that is a query. That of a formula has the present names.
Result<std::string> present_query(query::Reader& reader, const std::string& condition);
// Returns a new query for the view of a formula, or "" if its operands have had the same names with
// the corrections `before`.
Result<std::string> renamed_view(query::Reader& reader, const std::string& sql,
                                 const series::Corrections& before);

// Returns the names of the columns of a query, and reads no rows.
Result<std::vector<std::string>> result_columns(query::Reader& reader, const std::string& sql);

}  // namespace dunlin::rules
