#include "common/query/bucket_scan.h"

#include <algorithm>
#include <cmath>

#include "common/base/wall_clock.h"

namespace dunlin::query {

namespace {

SeriesRequest with_implied_parts(SeriesRequest request) {
  using enum Aggregate::Kind;
  for (const Aggregate& aggregate : request.aggregates) {
    request.totals = request.totals || aggregate.kind <= sum;
    request.ends = request.ends || aggregate.kind == first || aggregate.kind == last;
  }
  request.ends = request.ends || CourseNeeds(request).fills;
  return request;
}

std::optional<double> as_number(const Value& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return static_cast<double>(*integer);
  if (const auto* real = std::get_if<double>(&value)) return *real;
  return std::nullopt;
}

}  // namespace

Value value_of(const Totals& totals, Aggregate::Kind kind) {
  using enum Aggregate::Kind;
  if (totals.count == kUnknownCount) return {};
  if (kind == count) return static_cast<std::int64_t>(totals.count);
  if (totals.numbers == 0 || (kind == sum && totals.count == 0)) return {};
  if (kind == mean) return totals.sum.value() / static_cast<double>(totals.numbers);
  return kind == min ? totals.min : kind == max ? totals.max : totals.sum.value();
}

BucketScan::BucketScan(SamplesContext& context, SeriesRequest request, ChosenFields fields,
                       SeriesScan::Wanted wanted)
    : context_(context),
      request_(with_implied_parts(std::move(request))),
      fields_(std::move(fields)),
      wanted_(wanted),
      needs_(request_) {}

Result<void> BucketScan::start() {
  if (needs_.holds && request_.fill == SeriesRequest::Fill::linear) {
    return {Errc::invalid_argument,
            "time_mean, integral and durations let each value hold, so they take no linear fill"};
  }
  if (request_.hold > 0 && !needs_.holds && !needs_.fills) {
    return {Errc::invalid_argument,
            "hold applies only to time_mean, integral, durations, and a previous or linear fill"};
  }
  if (!needs_.any()) {
    scan_.emplace(context_, request_, fields_, wanted_);
    return {};
  }
  DUNLIN_ASSIGN(groups_, compute_courses(context_, request_, fields_));
  return request_.totals ? add_totals() : Result<void>();
}

Result<void> BucketScan::add_totals() {
  SeriesRequest only_totals = request_;
  only_totals.ends = false;
  SeriesScan scan(context_, only_totals, fields_, wanted_);
  const std::size_t fields = fields_.columns.size();
  for (std::size_t cells = 0; cells <= kSeriesLinesMax;) {
    DUNLIN_ASSIGN(const SeriesValues* const series, scan.next());
    if (series == nullptr) return {};
    CourseSeries& group = groups_[{series->log == nullptr ? "" : series->log->node, series->tags}];
    group.log = series->log;
    group.tags = series->tags;
    group.first_time = std::min(group.first_time, series->first_time);
    for (const auto& [start, from] : series->buckets) {
      const std::size_t to = group.add_bucket(start, request_, fields);
      for (std::size_t i = 0; i < fields; ++i) group.totals[to + i] = series->totals[from + i];
      cells += fields;
    }
  }
  return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
}

Result<SeriesValues*> BucketScan::next() {
  if (!std::exchange(started_, true)) DUNLIN_TRY(start());
  if (scan_) {
    DUNLIN_ASSIGN(SeriesValues* const series, scan_->next());
    if (series == nullptr) return nullptr;
    static_cast<SeriesValues&>(current_) = std::move(*series);
    current_.courses.clear();
  } else {
    if (groups_.empty()) return nullptr;
    current_ = std::move(groups_.extract(groups_.begin()).mapped());
    for (std::size_t at = 0; at < current_.totals.size(); ++at) {
      if ((current_.courses[at].unknown & Course::kTotals) != 0)
        current_.totals[at] = {.count = kUnknownCount};
    }
  }
  if (request_.bucket > 0 && request_.fill != SeriesRequest::Fill::none) {
    if (context_.expired()) return {Errc::timeout, "the query took too long"};
    for (std::size_t field = 0; field < fields_.columns.size(); ++field) DUNLIN_TRY(fill(field));
  }
  return static_cast<SeriesValues*>(&current_);
}

bool BucketScan::has_row(std::size_t at) const {
  if (at < current_.totals.size() && current_.totals[at].count > 0) return true;
  if (at < current_.last.size() && current_.last[at].log != nullptr) return true;
  if (at >= current_.courses.size()) return false;
  const Course& course = current_.courses[at];
  return course.filled || course.has_increase || course.held > 0 || course.details != nullptr ||
         (course.unknown & needs_.parts()) != 0;
}

Value BucketScan::value(const Aggregate& aggregate, std::size_t at) const {
  using enum Aggregate::Kind;
  if (aggregate.kind <= sum) return value_of(current_.totals[at], aggregate.kind);
  if (aggregate.kind == first) return current_.first[at].value;
  if (aggregate.kind == last) return current_.last[at].value;
  return value_of(current_.courses[at], aggregate, needs_);
}

// Gives a row to each bucket of the range up to the present. A range without a start begins with
// the first row that the field has. If it has no end either, it ends with the last one.
Result<void> BucketScan::fill(std::size_t field) {
  const std::size_t fields = fields_.columns.size();
  std::optional<SeriesRequest::Bucket> rows;  // the starts of the first and the last row
  std::vector<std::size_t> read;              // the buckets with readings; back() is next
  for (const auto& [start, index] : current_.buckets) {
    if (has_row(index + field)) rows = {rows ? rows->first : start, start};
    if (needs_.fills && current_.last[index + field].log != nullptr) read.push_back(index + field);
  }
  std::ranges::reverse(read);
  const Point none;
  Point before = field < current_.before.size() ? current_.before[field] : none;
  const Point& after = field < current_.after.size() ? current_.after[field] : none;
  if (!rows && before.log == nullptr) return {};
  const UtcMicros last_row = rows ? rows->last : ScanFilter::kLowest;
  const UtcMicros end = is_open_end(request_.time_min) && is_open_end(request_.time_max)
                            ? last_row
                            : std::max(last_row, std::min(request_.time_max, utc_now()));
  UtcMicros start =
      is_open_end(request_.time_min) && rows ? rows->first : request_.start_of(request_.time_min);
  for (; start <= end && !is_open_end(start); start = request_.bucket_at(start).last + 1) {
    if (current_.buckets.size() * fields > kSeriesLinesMax)
      return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
    const std::size_t at = current_.add_bucket(start, request_, fields) + field;
    if (!read.empty() && read.back() == at) {
      before = current_.last[at];
      read.pop_back();
    } else {
      fill_bucket(at,
                  value_between(before, read.empty() ? after : current_.first[read.back()], start));
    }
  }
  return {};
}

Value BucketScan::value_between(const Point& before, const Point& after, UtcMicros time) const {
  const std::int64_t hold = request_.hold > 0 ? request_.hold : Timeline::kAnyDistance;
  if (before.log == nullptr) return {};
  if (request_.fill == SeriesRequest::Fill::previous)
    return time - before.time < hold ? before.value : Value();
  const std::optional<double> from = as_number(before.value), to = as_number(after.value);
  if (!from || !to || after.time - before.time > hold) return {};
  return std::lerp(
      *from, *to,
      static_cast<double>(time - before.time) / static_cast<double>(after.time - before.time));
}

// Treats a bucket without readings as if it had this value throughout.
void BucketScan::fill_bucket(std::size_t at, const Value& value) {
  Course& course = current_.courses[at];
  course.filled = true;
  if (!needs_.fills) return;
  current_.first[at].value = current_.last[at].value = value;
  const std::optional<double> number = as_number(value);
  if (!number) return;
  if (request_.totals && current_.totals[at].count == 0) {
    current_.totals[at] = {.numbers = 1, .min = *number, .max = *number};
    current_.totals[at].sum.add(*number);
  }
  if (request_.fill == SeriesRequest::Fill::previous) course.has_increase = course.has_rate = true;
  if (needs_.percents.empty()) return;
  if (course.details == nullptr) course.details = std::make_unique<Course::Details>();
  course.details->numbers.assign(needs_.percents.size(), *number);
  course.details->settled = true;
}

Result<void> resolve_tags(SeriesRequest& request, const Catalog::Stream& stream) {
  const auto is_tag = [&stream](const std::string& name) {
    return std::ranges::any_of(stream.columns, [&name](const Catalog::Column& column) {
      return column.is_tag && (column.name == name || column.declared == name);
    });
  };
  if (request.group_by && !is_tag("device") && std::erase(*request.group_by, "device") > 0)
    request.by_device = true;
  std::vector<std::string> tags = request.group_by.value_or(std::vector<std::string>());
  for (const TagCondition& condition : request.where) tags.push_back(condition.key);
  for (const std::string& tag : tags) {
    if (is_tag(tag)) continue;
    return Error{Errc::invalid_argument,
                 "the stream '" + request.stream + "' has no tag '" + tag + "'", kNoSuchStream};
  }
  return {};
}

}  // namespace dunlin::query
