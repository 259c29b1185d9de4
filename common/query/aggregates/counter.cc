#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

class Increase final : public Accumulator {
 public:
  void rise(const Rise& of_one_series) override {
    amount_ += of_one_series.amount;
    decimals_ = std::max(decimals_, of_one_series.decimals);
  }
  // Removes the rounding errors that differences of decimals get as doubles.
  Value finish() override {
    if (decimals_ >= kPowersOfTen.size()) return amount_;
    const double scaled = amount_ * kPowersOfTen[decimals_];
    return std::abs(scaled) < 0x1p53 ? decimal_value(std::llround(scaled), decimals_) : amount_;
  }

 private:
  double amount_ = 0;
  std::uint8_t decimals_ = 0;
};

class RatePerSecond final : public Accumulator {
 public:
  void rise(const Rise& of_one_series) override {
    if (of_one_series.micros > 0)
      sum_ = sum_.value_or(0) + of_one_series.amount * 1e6 / of_one_series.micros;
  }
  Value finish() override { return sum_ ? *sum_ : Value(); }

 private:
  std::optional<double> sum_;
};

}  // namespace

AggregateTypes counter_aggregates() {
  return {{.name = "increase",
           .title = "Increase",
           .input = AggregateType::Input::counter,
           .make = make_accumulator<Increase>,
           .filled = AggregateType::Filled::zero},
          {.name = "rate",
           .title = "Rate per second",
           .input = AggregateType::Input::counter,
           .make = make_accumulator<RatePerSecond>,
           .filled = AggregateType::Filled::zero}};
}

}  // namespace dunlin::query
