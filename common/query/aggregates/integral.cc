#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// Removes the errors of rounding that an area gathers, so that 21.1 is not 21.099999999999998.
double with_13_digits(double number) {
  if (!(std::abs(number) > 1e-5 && std::abs(number) < 1e9)) return number;
  const auto places = static_cast<std::size_t>(12 - std::floor(std::log10(std::abs(number))));
  return std::round(number * kPowersOfTen[places]) / kPowersOfTen[places];
}

Value mean_of_held(const Held& held) {
  if (held.micros == 0) return {};
  return held.area == 0 ? held.base : with_13_digits(held.base + held.area / held.micros);
}

Value integral_of_held(const Held& held) {
  if (held.micros == 0) return {};
  return (held.base * held.micros + held.area) / static_cast<double>(kHourMicros);
}

}  // namespace

AggregateTypes integral_aggregates() {
  return {{.name = "time_mean",
           .title = "Time-weighted mean",
           .input = AggregateType::Input::weighted,
           .of_held = mean_of_held,
           .linear = false},
          {.name = "integral",
           .title = "Integral over hours",
           .input = AggregateType::Input::weighted,
           .of_held = integral_of_held,
           .linear = false}};
}

}  // namespace dunlin::query
