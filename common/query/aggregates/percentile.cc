#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// A percentile on the straight line between the two nearest numbers.
class Percentile final : public Accumulator {
 public:
  explicit Percentile(double percent = 50) : percent_(percent) {}

  void add(std::span<const double> numbers) override {
    all_.insert(all_.end(), numbers.begin(), numbers.end());
    bytes = all_.size() * sizeof(double);
  }
  Value finish() override {
    const double place = percent_ / 100 * static_cast<double>(all_.size() - 1);
    const auto below = all_.begin() + static_cast<std::ptrdiff_t>(place);
    std::ranges::nth_element(all_, below);
    const double beyond = place - std::floor(place);
    if (beyond == 0) return *below;
    return std::lerp(*below, *std::min_element(below + 1, all_.end()), beyond);
  }

 private:
  const double percent_;
  std::vector<double> all_;
};

std::unique_ptr<Accumulator> make_percentile(const std::string& argument) {
  const double percent = number_in_text(argument).value_or(-1);
  return percent >= 0 && percent <= 100 ? std::make_unique<Percentile>(percent) : nullptr;
}

}  // namespace

AggregateTypes percentile_aggregates() {
  return {{.name = "median",
           .title = "Median",
           .input = AggregateType::Input::numbers,
           .make = make_accumulator<Percentile>,
           .filled = AggregateType::Filled::value},
          {.name = "percentile",
           .title = "",
           .input = AggregateType::Input::numbers,
           .make = make_percentile,
           .filled = AggregateType::Filled::value,
           .argument = "0 to 100"}};
}

}  // namespace dunlin::query
