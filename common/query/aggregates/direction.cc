
#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// The direction of the sum of unit vectors, in degrees from 0 to below 360.
class CircularMean final : public Accumulator {
 public:
  void add(std::span<const double> numbers) override {
    for (const double degrees : numbers) sum_ += unit_vector(degrees);
    count_ += static_cast<double>(numbers.size());
  }
  bool merge(const Moments& numbers) override {
    sum_ += numbers.direction.value_or(0);
    count_ += numbers.count;
    return numbers.direction.has_value();
  }

  Value finish() override {
    if (!(std::abs(sum_) > 1e-9 * count_)) return {};  // the directions cancel out
    // Without rounding, 350 and 10 could give 359.99999999999994.
    const double billionths = std::round(std::arg(sum_) / kRadiansPerDegree * 1e9);
    return std::fmod(billionths + 360e9, 360e9) / 1e9;
  }

 private:
  std::complex<double> sum_;
  double count_ = 0;
};

}  // namespace

AggregateTypes direction_aggregates() {
  return {{.name = "circular_mean",
           .title = "Mean direction",
           .input = AggregateType::Input::numbers,
           .make = make_accumulator<CircularMean>,
           .filled = AggregateType::Filled::value,
           .linear = false}};
}

}  // namespace dunlin::query
