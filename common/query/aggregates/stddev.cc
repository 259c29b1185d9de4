#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// The standard deviation of a sample, by Welford's method.
class StandardDeviation final : public Accumulator {
 public:
  void add(std::span<const double> numbers) override {
    for (const double number : numbers) {
      const double distance = number - mean_;
      count_ += 1;
      mean_ += distance / count_;
      squares_ += distance * (number - mean_);
    }
  }
  Value finish() override { return count_ < 2 ? Value() : std::sqrt(squares_ / (count_ - 1)); }

 private:
  double count_ = 0, mean_ = 0, squares_ = 0;
};

}  // namespace

AggregateTypes stddev_aggregates() {
  return {{.name = "stddev",
           .title = "Standard deviation",
           .input = AggregateType::Input::numbers,
           .make = make_accumulator<StandardDeviation>}};
}

}  // namespace dunlin::query
