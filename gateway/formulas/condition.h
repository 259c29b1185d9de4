#pragma once

#include "common/query/query.h"
#include "gateway/formulas/formula.h"

// Tests a formula with a comparison at the present time (docs/reference/formulas.md, "In rules").
// Its operands may also be columns of views. Errors are `invalid_argument` with advice, and those
// of the reader.
namespace dunlin::formulas {

// What STREAM.FIELD belongs to.
enum class Origin { nothing, stream, value, view };
Result<Origin> origin_of(query::Reader& reader, const std::string& name);

// Parses a formula with the names that a reader has.
Result<Formula> parse_with(query::Reader& reader, const std::string& text);

// Checks a new condition, and returns the text to save. That names the device of each field that
// meets those of other devices. Else any device could take its place, and so silence the rule.
Result<std::string> checked_condition(query::Reader& reader, std::string text,
                                      const Formula& formula);

// Returns the rows of a rule's query (docs/reference/rules.md, "Queries"): one for each series that
// meets the condition or is stale, the stale ones last. Without any series, returns one row that
// says so. With `at`, tests the readings up to that time, and returns `unsupported` for computed
// values and views.
Result<query::Table> test_condition(query::Reader& reader, const Formula& formula,
                                    std::optional<UtcMicros> at = {});

}  // namespace dunlin::formulas
