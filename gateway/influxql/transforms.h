#pragma once

#include "gateway/influxql/reducers.h"

namespace dunlin::influxql {

// Applies a function of consecutive values, such as derivative(), to the samples of one group.
class Transform {
 public:
  explicit Transform(const Step& step) : step_(step) {}
  // Replaces the next samples with their results. Some samples have none.
  void apply(std::vector<Sample>& samples, std::size_t from = 0);
  std::size_t bytes() const { return window_.size() * sizeof(double); }

 private:
  std::optional<Datum> next(const Sample& sample);
  std::optional<Datum> next_average(double value);

  Step step_;
  std::optional<Sample> previous_;  // its text is not valid
  Datum sum_ = Datum::of_integer(0);
  std::vector<double> window_;  // a ring
  std::size_t oldest_ = 0;
};

// Adds a null sample for each bucket of `range` that has none. The samples have the starts of their
// buckets as times, in rising order. An open range begins with the first sample. Returns
// `too_large` for more than a million buckets.
Result<void> add_empty_buckets(std::vector<Sample>& samples, const query::SeriesRequest& buckets,
                               TimeRange range);
// Gives the null samples a value. `otherwise` is that of Fill::number and Fill::null.
void fill_samples(std::vector<Sample>& samples, Fill fill, const Datum& otherwise);

}  // namespace dunlin::influxql
