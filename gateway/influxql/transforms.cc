#include "gateway/influxql/transforms.h"

#include <cmath>

namespace dunlin::influxql {

std::optional<Datum> Transform::next_average(double value) {
  const auto size = static_cast<std::size_t>(step_.amount);
  double sum = sum_.number();
  if (window_.size() < size) {
    window_.push_back(value);
  } else {
    sum -= std::exchange(window_[oldest_], value);
    oldest_ = (oldest_ + 1) % size;
  }
  sum_ = Datum::of_real(sum + value);
  if (window_.size() < size) return std::nullopt;
  return Datum::of_real(sum_.real / static_cast<double>(size));
}

std::optional<Datum> Transform::next(const Sample& sample) {
  if (step_.kind == Step::Kind::moving_average) return next_average(sample.value.number());
  if (step_.kind == Step::Kind::cumulative_sum)
    return sum_ = calculate(Op::add, sum_, sample.value);
  // Of several values with one time, a difference takes the first.
  if (step_.kind != Step::Kind::elapsed && previous_ && previous_->time == sample.time)
    return std::nullopt;
  const std::optional<Sample> before = std::exchange(previous_, sample);
  if (!before) return std::nullopt;
  const Datum passed =
      calculate(Op::subtract, Datum::of_integer(sample.time), Datum::of_integer(before->time));
  if (step_.kind == Step::Kind::elapsed) {
    return passed.kind == Type::integer
               ? Datum::of_integer(passed.integer / step_.amount)
               : Datum::of_real(std::trunc(passed.real / static_cast<double>(step_.amount)));
  }
  const Datum change = calculate(Op::subtract, sample.value, before->value);
  if (step_.non_negative && change.number() < 0) return std::nullopt;
  if (step_.kind == Step::Kind::difference) return change;
  return Datum::of_real(change.number() /
                        (std::fabs(passed.number()) / static_cast<double>(step_.amount)));
}

void Transform::apply(std::vector<Sample>& samples, std::size_t from) {
  std::size_t kept = from;
  for (std::size_t i = from; i < samples.size(); ++i) {
    const Datum& value = samples[i].value;
    if (step_.kind == Step::Kind::elapsed ? value.is_null() : !value.is_number()) continue;
    if (const std::optional<Datum> result = next(samples[i]))
      samples[kept++] = {samples[i].time, *result};
  }
  samples.resize(kept);
}

Result<void> add_empty_buckets(std::vector<Sample>& samples, const query::SeriesRequest& buckets,
                               TimeRange range) {
  constexpr std::int64_t kBucketsMax = 1'000'000;
  const UtcMicros first = micros_of(range.min == TimeRange::kOpenMin ? samples[0].time : range.min);
  const UtcMicros last = micros_of(range.max);
  const std::int64_t count = std::max<std::int64_t>(last - first, 0) / buckets.bucket;
  if (count > kBucketsMax) {
    return {Errc::too_large,
            "a series would have more than a million buckets; use a longer interval in time(), a "
            "shorter range, or fill(none)"};
  }
  std::vector<Sample> all;
  all.reserve(static_cast<std::size_t>(count) + 2);
  auto next = samples.begin();
  for (UtcMicros time = first; time <= last;) {
    const query::TimeSpan bucket = buckets.bucket_at(time);
    const std::int64_t start = nanos_of(bucket.first);
    if (next == samples.end() || next->time > start) all.push_back({start});
    while (next != samples.end() && next->time <= start) all.push_back(*next++);
    time = bucket.last + 1;
  }
  samples = std::move(all);
  return {};
}

void fill_samples(std::vector<Sample>& samples, Fill fill, const Datum& otherwise) {
  std::optional<std::size_t> known;  // the latest sample that had a value
  for (std::size_t i = 0; i < samples.size(); ++i) {
    Datum& value = samples[i].value;
    if (value.is_null()) {
      value = fill == Fill::previous && known ? samples[*known].value : otherwise;
      continue;
    }
    if (fill == Fill::linear && known && value.is_number() && samples[*known].value.is_number()) {
      const Datum& from = samples[*known].value;
      const double slope = (value.number() - from.number()) / static_cast<double>(i - *known);
      for (std::size_t gap = *known + 1; gap < i; ++gap) {
        const double between = slope * static_cast<double>(gap - *known) + from.number();
        samples[gap].value = converted(Datum::of_real(between), std::max(from.kind, value.kind));
      }
    }
    known = i;
  }
}

}  // namespace dunlin::influxql
