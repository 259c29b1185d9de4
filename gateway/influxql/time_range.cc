#include "gateway/influxql/time_range.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/formats/text.h"
#include "gateway/influxql/expression.h"

namespace dunlin::influxql {

namespace {

Error time_overflows() {
  return invalid("a time must be within the years 1678 to 2261");
}

Result<std::int64_t> parse_time_text(const std::string& text, const Statement& statement) {
  // TimeParser ends at microseconds, so take further digits out of the text.
  std::string shorter = text, nanos;
  if (const std::size_t dot = text.find('.'); dot != text.npos) {
    const std::size_t end = std::min(text.find_first_not_of("0123456789", dot + 1), text.size());
    if (end > dot + 7) nanos = text.substr(dot + 7, end - dot - 7);
    if (end > dot + 7) shorter.erase(dot + 7, nanos.size());
  }
  nanos.resize(3, '0');
  const std::optional<UtcMicros> micros =
      TimeParser(statement.zone.value_or(TimeZone())).parse(shorter);
  if (!micros)
    return invalid(formats::excerpt(text) + " is not a time such as '2026-01-31T12:00:00Z'");
  std::int64_t time = 0;
  if (__builtin_mul_overflow(*micros, 1000, &time) ||
      __builtin_add_overflow(time, number_from<int>(nanos).value_or(0), &time))
    return time_overflows();
  return time;
}

Result<void> resolve_calls(Expr& expr) {
  if (is_time(expr)) return invalid("a condition on the time must be like time > now() - 1h");
  if (expr.kind == Expr::Kind::wildcard) return invalid("a condition cannot have a *");
  if (expr.kind == Expr::Kind::call) {
    DUNLIN_ASSIGN(const bool is_math, resolve_math(expr));
    if (!is_math)
      return invalid("invalid function call in condition: " + formats::excerpt(expr.text));
  }
  for (Expr& arg : expr.args) DUNLIN_TRY(resolve_calls(arg));
  return {};
}

Result<TimeRange> range_of(const Expr& comparison, const Statement& statement, std::int64_t now) {
  const bool mirrored = !is_time(comparison.args[0]);
  const Op op = comparison.op;
  if (op == Op::unequal || op > Op::greater_equal)
    return invalid("the time can only be compared with =, <, <=, > and >=");
  DUNLIN_ASSIGN(std::int64_t time, time_of(comparison.args[mirrored ? 0 : 1], statement, now));
  time = std::clamp(time, TimeRange::kOpenMin + 1, TimeRange::kOpenMax - 1);
  if (op == Op::equal) return TimeRange{time, time};
  const std::int64_t strict = op == Op::less || op == Op::greater ? 1 : 0;
  if ((op >= Op::greater) != mirrored) return TimeRange{.min = time + strict};
  return TimeRange{.max = time - strict};
}

Result<Where> split(const Expr& expr, const Statement& statement, std::int64_t now) {
  Where where;
  const bool compares = expr.kind == Expr::Kind::operation && expr.op >= Op::equal;
  if (!compares && expr.value.kind != Type::boolean)
    return invalid("invalid condition; compare two values, as in \"on\" = true");
  if (!compares || expr.op < Op::all) {
    if (std::ranges::any_of(expr.args, is_time)) {
      DUNLIN_ASSIGN(where.range, range_of(expr, statement, now));
      return where;
    }
    where.rest = expr;
    DUNLIN_TRY(resolve_calls(*where.rest));
    return where;
  }
  Expr list{.kind = Expr::Kind::operation, .op = expr.op};
  for (const Expr& arg : expr.args) {
    DUNLIN_ASSIGN(Where part, split(arg, statement, now));
    const bool same = part.range.min == where.range.min && part.range.max == where.range.max;
    if (expr.op == Op::any && !part.range.is_open() && !where.range.is_open() && !same)
      return invalid("OR cannot join ranges of time; send one statement for each range");
    where.range = where.range.within(part.range);
    if (part.rest) list.args.push_back(*std::move(part.rest));
  }
  if (list.args.size() == 1) where.rest = std::move(list.args[0]);
  if (list.args.size() > 1) where.rest = std::move(list);
  return where;
}

}  // namespace

bool is_time(const Expr& expr) {
  return expr.kind == Expr::Kind::name && expr.text.size() == 4 && lower(expr.text) == "time";
}

Result<std::int64_t> time_of(const Expr& expr, const Statement& statement, std::int64_t now) {
  if (expr.kind == Expr::Kind::text) return parse_time_text(expr.text, statement);
  if (expr.kind == Expr::Kind::call && expr.text == "now" && expr.args.empty()) return now;
  if (expr.value.is_number()) {
    const Datum whole = converted(expr.value, Type::integer);
    return whole.is_null() ? Result<std::int64_t>(time_overflows()) : whole.integer;
  }
  if (expr.kind != Expr::Kind::operation || expr.op > Op::divide)
    return invalid("a time must be like now() - 1h, 1700000000s or '2026-01-31T12:00:00Z'");
  DUNLIN_ASSIGN(const std::int64_t left, time_of(expr.args[0], statement, now));
  DUNLIN_ASSIGN(const std::int64_t right, time_of(expr.args[1], statement, now));
  const auto exact = [&](std::size_t i) {
    return expr.args[i].value.kind == Type::real ? expr.args[i].value
                                                 : Datum::of_integer(i == 0 ? left : right);
  };
  if (expr.op == Op::divide ||
      (expr.op == Op::multiply && (exact(0).kind == Type::real || exact(1).kind == Type::real)))
    return time_of({.value = calculate(expr.op, exact(0), exact(1))}, statement, now);
  std::int64_t out = 0;
  if (expr.op == Op::add        ? __builtin_add_overflow(left, right, &out)
      : expr.op == Op::subtract ? __builtin_sub_overflow(left, right, &out)
                                : __builtin_mul_overflow(left, right, &out))
    return time_overflows();
  return out;
}

Result<Where> split_condition(const Statement& statement, std::int64_t now) {
  return statement.condition ? split(*statement.condition, statement, now) : Where();
}

}  // namespace dunlin::influxql
