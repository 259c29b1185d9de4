#pragma once

#include "common/series/timeline.h"

// The aggregates that depend on the order of the readings. docs/guides/sql.md, "Aggregates",
// defines them.
namespace dunlin::query {

// What the values of one field did in one bucket, summed over the series of a group.
struct Course {
  // The parts of a bucket's answer that deleted readings can make unknown.
  enum Part : std::uint8_t { kCounter = 1, kArea = 2, kValues = 4, kTotals = 8, kAll = 15 };
  struct Details {
    std::vector<double> numbers;  // all of them; once `settled`, the wanted percentiles
    bool settled = false;
    std::map<std::string, double, std::less<>> states;  // microseconds
  };

  double increase = 0, rate = 0;
  double area = 0;                   // value times microseconds
  double held = 0, with_number = 0;  // microseconds with any value, and with a number
  std::uint8_t decimals = 0;         // of `increase`, or kNoDecimals
  std::uint8_t unknown = 0;          // a set of Part
  bool has_increase = false, has_rate = false;
  bool filled = false;  // the bucket has no reading, but a row because of `fill`
  std::unique_ptr<Details> details = {};
};

// One series or group, with a Course for each field and bucket.
struct CourseSeries : SeriesValues {
  std::vector<Course> courses = {};  // empty if the request needs none
  // For each field, the nearest values outside the range. Only a fill needs them.
  std::vector<Point> before = {}, after = {};

  // Returns the index of a bucket, which it adds if necessary. Only the wanted vectors grow.
  std::size_t add_bucket(UtcMicros start, const SeriesRequest& request, std::size_t fields);
};

// Says which parts of a Course a request needs.
struct CourseNeeds {
  explicit CourseNeeds(const SeriesRequest& request);
  bool any() const { return counter || holds || !percents.empty() || fills; }
  std::uint8_t parts() const;  // returns a set of Course::Part

  bool counter = false;
  bool holds = false;       // an aggregate needs to know how long each value holds
  bool all_states = false;  // else only `states` are timed
  std::set<std::string, std::less<>> states;
  std::vector<double> percents;
  bool fills = false;  // with the previous value or a line
};

// The keys are the node, which is empty in a group that spans devices, and the tags.
using CourseGroups = std::map<std::pair<std::string, std::string>, CourseSeries>;

// Computes the courses of all series or groups of a request, and with `ends` also their first and
// last values. Errors: those of Timeline, and `too_large` if the result needs too much memory.
Result<CourseGroups> compute_courses(SamplesContext& context, const SeriesRequest& request,
                                     const ChosenFields& fields);

// Returns an aggregate from `increase` on, which must be among those of the request.
Value value_of(const Course& course, const Aggregate& aggregate, const CourseNeeds& needs);

// Returns a percentile from 0 to 100, on the straight line between the two nearest numbers. It
// reorders `numbers`, which must not be empty.
double percentile_of(std::span<double> numbers, double percent);
// The most numbers that percentiles may hold in memory at a time.
inline constexpr std::size_t kPercentileNumbersMax = 8'000'000;

}  // namespace dunlin::query
