#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// The standard deviation of a sample, by Welford's method.
class StandardDeviation final : public Accumulator {
 public:
  void add(std::span<const double> numbers) override {
    for (const double number : numbers) all_.add({1, number});
  }
  bool merge(const Moments& numbers) override {
    all_.add(numbers);
    return true;
  }
  Value finish() override {
    return all_.count < 2 ? Value() : std::sqrt(all_.squares / (all_.count - 1));
  }

 private:
  Moments all_;
};

}  // namespace

AggregateTypes stddev_aggregates() {
  return {{.name = "stddev",
           .title = "Standard deviation",
           .input = AggregateType::Input::numbers,
           .make = make_accumulator<StandardDeviation>}};
}

}  // namespace dunlin::query
