#include "common/query/aggregate.h"

namespace dunlin::query {

AggregateTypes basic_aggregates() {
  using enum AggregateType::Input;
  using Filled = AggregateType::Filled;
  const auto mean = [](const Totals& of) { return of.numbers > 0 ? of.mean() : Value(); };
  const auto min = [](const Totals& of) { return of.numbers > 0 ? of.min : Value(); };
  const auto max = [](const Totals& of) { return of.numbers > 0 ? of.max : Value(); };
  const auto sum = [](const Totals& of) { return of.numbers > 0 ? of.sum.value() : Value(); };
  const auto count = [](const Totals& of) { return Value(static_cast<std::int64_t>(of.count)); };
  return {{"mean", "Mean", totals, nullptr, mean, nullptr, Filled::value},
          {"min", "Minimum", totals, nullptr, min, nullptr, Filled::value},
          {"max", "Maximum", totals, nullptr, max, nullptr, Filled::value},
          {"sum", "Sum", totals, nullptr, sum},
          {"count", "Number of readings", totals, nullptr, count},
          {.name = "first", .title = "", .input = first, .filled = Filled::value},
          {.name = "last", .title = "", .input = last, .filled = Filled::value}};
}

}  // namespace dunlin::query
