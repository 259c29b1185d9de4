#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/expression/expression.h"
#include "common/formats/reading.h"
#include "common/inputs/format_names.h"

namespace dunlin::inputs {

// Returns a value as text: "21.5", "true", the text itself, or "" if the value is missing. A number
// keeps the spelling that its source gave it, if that is known.
std::string spelling_of(const NamedValue& value);

// Returns whether a value equals a text of the configuration. A number equals each of its
// spellings, and `true` also equals 1. Texts and tags must match exactly.
bool equals_literal(const NamedValue& value, const std::string& literal);

// A condition on the tags and fields of one reading, such as `type != TPMS and rssi > -100`
// (docs/reference/expressions.md). An absent tag or field equals '', and is neither less nor
// greater than any number. Thread-safe.
class ReadingFilter {
 public:
  // Returns `invalid_argument` with advice if the text is not a condition.
  static Result<ReadingFilter> parse(std::string_view text);

  bool matches(const Reading& reading) const;
  // Returns the tags and fields that the condition compares.
  std::vector<std::string> names() const;

 private:
  enum class Test { any, all, compare };

  Test test_ = Test::all;
  std::vector<ReadingFilter> parts_;  // for `any` and `all`
  // For a comparison:
  expression::Sign sign_ = expression::Sign::equal;
  std::string name_, literal_;
};

}  // namespace dunlin::inputs
