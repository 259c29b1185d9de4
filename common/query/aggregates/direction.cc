#include <numbers>

#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// The direction of the sum of unit vectors, in degrees from 0 to below 360.
class CircularMean final : public Accumulator {
 public:
  void add(std::span<const double> numbers) override {
    for (const double degrees : numbers) {
      east_ += std::sin(degrees * kRadians);
      north_ += std::cos(degrees * kRadians);
    }
    count_ += static_cast<double>(numbers.size());
  }
  Value finish() override {
    if (!(std::hypot(east_, north_) > 1e-9 * count_)) return {};  // the directions cancel out
    // Without rounding, 350 and 10 could give 359.99999999999994.
    const double billionths = std::round(std::atan2(east_, north_) / kRadians * 1e9);
    return std::fmod(billionths + 360e9, 360e9) / 1e9;
  }

 private:
  static constexpr double kRadians = std::numbers::pi / 180;
  double east_ = 0, north_ = 0, count_ = 0;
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
