#include "common/query/aggregate.h"

namespace dunlin::query {

namespace {

// The area under the held values, for each hour or for the time that they cover.
template <bool kPerHour>
class Area final : public Accumulator {
 public:
  void hold(const Datum& value, double micros) override {
    const std::optional<double> number = value.as_number();
    if (!number) return;
    area_ += *number * micros;
    micros_ += micros;
  }
  Value finish() override {
    return micros_ == 0 ? Value() : area_ / (kPerHour ? static_cast<double>(kHourMicros) : micros_);
  }

 private:
  double area_ = 0, micros_ = 0;
};

}  // namespace

AggregateTypes integral_aggregates() {
  return {{.name = "time_mean",
           .title = "Time-weighted mean",
           .input = AggregateType::Input::weighted,
           .make = make_accumulator<Area<false>>,
           .linear = false},
          {.name = "integral",
           .title = "Integral over hours",
           .input = AggregateType::Input::weighted,
           .make = make_accumulator<Area<true>>,
           .linear = false}};
}

}  // namespace dunlin::query
