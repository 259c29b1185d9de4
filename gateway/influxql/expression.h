#pragma once

#include <span>

#include "gateway/influxql/statement.h"

namespace dunlin::influxql {

// The values that the slots of an expression stand for.
struct Row {
  const std::function<bool()>& expired;  // ends the search of a regular expression
  const Datum* fields = nullptr;         // null: all fields are null
  const Datum* tags = nullptr;           // a missing tag is null
  const Datum* tracks = nullptr;
};

// Computes an expression without names and calls. Operands of the wrong type give null, and a
// comparison with null is false. A missing tag compares like an empty text.
Datum evaluate(const Expr& expr, const Row& row);
bool holds(const Expr& condition, const Row& row);
// Returns whether a condition holds for some values of the fields. Uses only the tags of `row`.
bool may_hold(const Expr& condition, const Row& row);

// Applies an operator that gives no boolean. A division by 0 gives 0. Integers wrap around, but an
// overflow with an operand beyond 2^53 gives a float.
Datum calculate(Op op, const Datum& left, const Datum& right);
// Returns whether `a` is less than `b`. Values of different types sort by their type.
bool is_less(const Datum& a, const Datum& b);
// Converts between integers and reals. Other values become null unless they have the type.
Datum converted(const Datum& value, Type type);
Type type_of(Cast cast);  // `null` unless the cast names a type
// Returns whether an operation or a function of numbers gives a real even for integers.
bool gives_real(const Expr& expr);

// Turns a call of a function of numbers, such as abs(), into the kind `math`. Returns false for a
// call of another function, and an error for a wrong number of arguments.
Result<bool> resolve_math(Expr& call);

}  // namespace dunlin::influxql
