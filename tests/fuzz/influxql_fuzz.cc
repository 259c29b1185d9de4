// Fuzzes the parser of InfluxQL, and computes the times and patterns of what it accepts.
#include "gateway/influxql/parser.h"
#include "gateway/influxql/time_range.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

namespace {

void walk(const influxql::Expr& expr, int depth) {
  DUNLIN_CHECK(depth <= 200);
  DUNLIN_CHECK(expr.kind != influxql::Expr::Kind::operation || expr.args.size() >= 2);
  if (expr.pattern != nullptr) expr.pattern->matches("Küche 12", [] { return false; });
  for (const influxql::Expr& arg : expr.args) walk(arg, depth + 1);
}

}  // namespace

void take(ByteView input) {
  const influxql::Parameters parameters{{"n", {.value = influxql::Datum::of_integer(-7)}},
                                        {"s", {.kind = influxql::Expr::Kind::text, .text = "UTC"}}};
  const auto statements = influxql::parse(as_text(input), parameters);
  if (!statements.ok()) return;
  for (const influxql::Statement& statement : *statements) {
    for (const influxql::Column& column : statement.columns) walk(column.expr, 0);
    for (const influxql::Expr& dimension : statement.dimensions) walk(dimension, 0);
    const Result<influxql::Where> where =
        influxql::split_condition(statement, 1'700'000'000'000'000'000);
    if (where.ok() && where->rest) walk(*where->rest, 0);
  }
}

}  // namespace dunlin::fuzz
