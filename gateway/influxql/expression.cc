#include "gateway/influxql/expression.h"

#include <algorithm>
#include <cmath>

#include "common/series/warnings/long_integers.h"

namespace dunlin::influxql {

namespace {

struct MathFunction {
  std::string_view name;
  std::size_t arguments;
  double (*apply)(double, double);
  bool keeps_integers = false;
};
constexpr MathFunction kMathFunctions[] = {
    {"abs", 1, [](double x, double) { return std::fabs(x); }, true},
    {"ceil", 1, [](double x, double) { return std::ceil(x); }, true},
    {"floor", 1, [](double x, double) { return std::floor(x); }, true},
    {"round", 1, [](double x, double) { return std::round(x); }, true},
    {"sqrt", 1, [](double x, double) { return std::sqrt(x); }},
    {"exp", 1, [](double x, double) { return std::exp(x); }},
    {"ln", 1, [](double x, double) { return std::log(x); }},
    {"log2", 1, [](double x, double) { return std::log2(x); }},
    {"log10", 1, [](double x, double) { return std::log10(x); }},
    {"sin", 1, [](double x, double) { return std::sin(x); }},
    {"cos", 1, [](double x, double) { return std::cos(x); }},
    {"tan", 1, [](double x, double) { return std::tan(x); }},
    {"asin", 1, [](double x, double) { return std::asin(x); }},
    {"acos", 1, [](double x, double) { return std::acos(x); }},
    {"atan", 1, [](double x, double) { return std::atan(x); }},
    {"atan2", 2, [](double y, double x) { return std::atan2(y, x); }},
    {"log", 2, [](double x, double base) { return std::log(x) / std::log(base); }},
    {"pow", 2, [](double x, double y) { return std::pow(x, y); }}};

Datum apply_math(const Expr& call, const Row& row) {
  const MathFunction& function = kMathFunctions[call.slot];
  const Datum first = evaluate(call.args.front(), row);
  const Datum second = call.args.size() > 1 ? evaluate(call.args.back(), row) : first;
  if (!first.is_number() || !second.is_number()) return {};
  if (!function.keeps_integers || first.kind == Type::real)
    return Datum::of_real(function.apply(first.number(), second.number()));
  const bool negates = function.name == "abs" && first.integer < 0;
  return negates ? calculate(Op::subtract, Datum::of_integer(0), first) : first;
}

Datum calculate_integers(Op op, std::int64_t left, std::int64_t right) {
  const auto a = static_cast<std::uint64_t>(left), b = static_cast<std::uint64_t>(right);
  if (op == Op::modulo) return Datum::of_integer(right == 0 || right == -1 ? 0 : left % right);
  const std::uint64_t bits = op == Op::add        ? a + b
                             : op == Op::subtract ? a - b
                             : op == Op::multiply ? a * b
                             : op == Op::bit_and  ? a & b
                             : op == Op::bit_or   ? a | b
                                                  : a ^ b;
  return Datum::of_integer(static_cast<std::int64_t>(bits));
}

// Integers wrap around as in InfluxDB. Long ones must not, because a field of floats may have them.
bool needs_float(Op op, std::int64_t a, std::int64_t b) {
  if (!series::is_long_integer(a) && !series::is_long_integer(b)) return false;
  std::int64_t result = 0;
  return (op == Op::add && __builtin_add_overflow(a, b, &result)) ||
         (op == Op::subtract && __builtin_sub_overflow(a, b, &result)) ||
         (op == Op::multiply && __builtin_mul_overflow(a, b, &result));
}

Datum compared_value(const Expr& expr, const Row& row) {
  const Datum value = evaluate(expr, row);
  const bool is_tag =
      expr.kind == Expr::Kind::tag ||
      (expr.kind == Expr::Kind::field && !expr.args.empty() && expr.contains(Expr::Kind::tag));
  return value.is_null() && is_tag ? Datum::of_text("") : value;
}

bool compare_operands(const Expr& expr, const Row& row) {
  const Datum a = compared_value(expr.args[0], row);
  if (expr.op == Op::matches || expr.op == Op::matches_not) {
    return a.kind == Type::text &&
           expr.args[1].pattern->matches(a.text(), row.expired) == (expr.op == Op::matches);
  }
  const Datum b = compared_value(expr.args[1], row);
  const bool numbers = a.is_number() && b.is_number();
  if (!numbers && (a.kind != b.kind || a.is_null() || expr.op > Op::unequal)) return false;
  if (numbers && (std::isnan(a.number()) || std::isnan(b.number()))) return expr.op == Op::unequal;
  if (is_less(a, b)) return expr.op >= Op::unequal && expr.op <= Op::less_equal;
  if (is_less(b, a)) return expr.op == Op::unequal || expr.op >= Op::greater;
  return expr.op == Op::equal || expr.op == Op::less_equal || expr.op == Op::greater_equal;
}

}  // namespace

bool Expr::contains(Kind wanted) const {
  return kind == wanted ||
         std::ranges::any_of(args, [wanted](const Expr& arg) { return arg.contains(wanted); });
}

Datum calculate(Op op, const Datum& left, const Datum& right) {
  const bool of_bits = op >= Op::bit_and;
  if (of_bits && left.kind == Type::boolean && right.kind == Type::boolean)
    return Datum::of_boolean(calculate_integers(op, left.integer, right.integer).integer != 0);
  if (!left.is_number() || !right.is_number()) return {};
  if (left.kind == Type::integer && right.kind == Type::integer && op != Op::divide &&
      !needs_float(op, left.integer, right.integer))
    return calculate_integers(op, left.integer, right.integer);
  if (of_bits) return {};
  const double a = left.number(), b = right.number();
  return Datum::of_real(op == Op::add        ? a + b
                        : op == Op::subtract ? a - b
                        : op == Op::multiply ? a * b
                        : op == Op::modulo   ? std::fmod(a, b)
                        : b == 0             ? 0
                                             : a / b);
}

bool is_less(const Datum& a, const Datum& b) {
  if (a.kind != b.kind)
    return a.is_number() && b.is_number() ? a.number() < b.number() : a.kind < b.kind;
  if (a.kind == Type::real) return a.real < b.real;
  return a.kind == Type::text ? a.text() < b.text() : a.integer < b.integer;
}

Type type_of(Cast cast) {
  return cast == Cast::real      ? Type::real
         : cast == Cast::integer ? Type::integer
         : cast == Cast::text    ? Type::text
         : cast == Cast::boolean ? Type::boolean
                                 : Type::null;
}

bool gives_real(const Expr& expr) {
  if (expr.kind == Expr::Kind::math) return !kMathFunctions[expr.slot].keeps_integers;
  return expr.kind == Expr::Kind::operation && expr.op == Op::divide;
}

Datum converted(const Datum& value, Type type) {
  if (value.kind == type) return value;
  if (value.kind == Type::integer && type == Type::real) return Datum::of_real(value.number());
  if (value.kind == Type::real && type == Type::integer && std::fabs(value.real) < 0x1p63)
    return Datum::of_integer(static_cast<std::int64_t>(value.real));
  return {};
}

Datum evaluate(const Expr& expr, const Row& row) {
  switch (expr.kind) {
    case Expr::Kind::literal:
      return expr.value;
    case Expr::Kind::text:
      return Datum::of_text(expr.text);
    case Expr::Kind::field: {
      const Datum value = row.fields == nullptr ? Datum() : row.fields[expr.slot];
      if (value.is_null()) return expr.args.empty() ? value : evaluate(expr.args[0], row);
      return expr.cast > Cast::tag ? converted(value, type_of(expr.cast)) : value;
    }
    case Expr::Kind::tag:
      return row.tags[expr.slot];
    case Expr::Kind::track:
      return row.tracks[expr.slot];
    case Expr::Kind::math:
      return apply_math(expr, row);
    case Expr::Kind::operation:
      if (expr.op >= Op::equal) return Datum::of_boolean(holds(expr, row));
      return calculate(expr.op, evaluate(expr.args[0], row), evaluate(expr.args[1], row));
    default:
      return {};
  }
}

bool holds(const Expr& condition, const Row& row) {
  if (condition.kind != Expr::Kind::operation || condition.op < Op::equal) {
    const Datum value = evaluate(condition, row);
    return value.kind == Type::boolean && value.integer != 0;
  }
  const auto each = [&row](const Expr& arg) { return holds(arg, row); };
  if (condition.op == Op::all) return std::ranges::all_of(condition.args, each);
  if (condition.op == Op::any) return std::ranges::any_of(condition.args, each);
  return compare_operands(condition, row);
}

bool may_hold(const Expr& condition, const Row& row) {
  const auto each = [&row](const Expr& arg) { return may_hold(arg, row); };
  if (condition.kind == Expr::Kind::operation && condition.op == Op::all)
    return std::ranges::all_of(condition.args, each);
  if (condition.kind == Expr::Kind::operation && condition.op == Op::any)
    return std::ranges::any_of(condition.args, each);
  return condition.contains(Expr::Kind::field) || holds(condition, row);
}

Result<bool> resolve_math(Expr& call) {
  const auto found = std::ranges::find(kMathFunctions, call.text, &MathFunction::name);
  if (found == std::end(kMathFunctions)) return false;
  if (call.args.size() != found->arguments) {
    return invalid("invalid number of arguments for " + call.text + ", expected " +
                   std::to_string(found->arguments) + ", got " + std::to_string(call.args.size()));
  }
  call.kind = Expr::Kind::math;
  call.slot = static_cast<std::size_t>(found - kMathFunctions);
  return true;
}

}  // namespace dunlin::influxql
