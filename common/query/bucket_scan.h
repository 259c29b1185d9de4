#pragma once

#include "common/query/course.h"

namespace dunlin::query {

// The `count` of totals that deleted readings have made unknown.
inline constexpr std::uint64_t kUnknownCount = ~std::uint64_t{0};

// Returns count, mean, min, max or sum. In a filled bucket, only mean, min and max have a value.
Value value_of(const Totals& totals, Aggregate::Kind kind);

// Answers a SeriesRequest with all its aggregates and its fill. A SeriesScan computes the totals,
// and compute_courses() whatever depends on the order of the readings. In that case, all buckets
// are in memory at once.
//
// Errors: those of both, and `invalid_argument` for settings that do not go together.
class BucketScan {
 public:
  // `context` must outlive the scan. `fields` replaces the request's `stream` and `fields`.
  BucketScan(SamplesContext& context, SeriesRequest request, ChosenFields fields,
             SeriesScan::Wanted wanted = SeriesScan::Wanted::buckets);

  // Returns the next series or group, or null at the end. It is valid until the next call.
  Result<SeriesValues*> next();

  // These functions take an index into the vectors of the current series.
  bool has_row(std::size_t at) const;
  // The aggregate must be one that the request asks for.
  Value value(const Aggregate& aggregate, std::size_t at) const;

 private:
  Result<void> start();
  Result<void> add_totals();
  Result<void> fill(std::size_t field);
  Value value_between(const Point& before, const Point& after, UtcMicros time) const;
  void fill_bucket(std::size_t at, const Value& value);

  SamplesContext& context_;
  const SeriesRequest request_;
  const ChosenFields fields_;
  const SeriesScan::Wanted wanted_;
  const CourseNeeds needs_;
  bool started_ = false;
  std::optional<SeriesScan> scan_;  // only if no courses are needed
  CourseGroups groups_;             // those still to return
  CourseSeries current_;
};

// Checks that the tags of `where` and `group_by` exist, because a misspelt tag would match nothing,
// or put all sensors into one group. Turns a group by `device`, if that is no tag, into
// `by_device`.
Result<void> resolve_tags(SeriesRequest& request, const Catalog::Stream& stream);

}  // namespace dunlin::query
