#pragma once

#include "common/query/computed.h"
#include "common/query/counter_course.h"
#include "common/series/metadata.h"

namespace dunlin::query {

// What the owner says about one step of a counter. It is a row of fleet_metadata whose key has a
// tag that no series has (docs/reference/http.md, "Exchanges of meters").
struct ExchangeMark {
  TimeSpan times = {};  // of the values before and after the step
  // The amount of the step, which does not count. Nothing says that the step is consumption.
  std::optional<double> jump = {};
  Metadata::Key series = {};  // without that tag

  static std::vector<ExchangeMark> all_of(const Metadata& metadata, const std::string& stream,
                                          const std::string& field);
  Metadata::Key key() const;
  Metadata::Row row() const;

  bool is_for(const Catalog::Log& log, const Tags& tags) const;
  // Returns whether a step or a rollup with these times has a part of the marked step.
  bool touches(TimeSpan other) const {
    return other == times || (other.first < times.last && other.last > times.first);
  }
};

// The course of one series.
struct SeriesCourse {
  const Catalog::Log* log;
  std::string tags;  // JSON
  CounterCourse course;
};
// Reads the only field of `field` in the series and the range of a request, and adds no warnings.
// Unless `watched` is empty, it uses no rollups of readings that still exist. Errors are those of
// SeriesCursor.
Result<std::vector<SeriesCourse>> read_courses(Snapshot& context, const SeriesRequest& request,
                                               const ChosenFields& field, TimeSpan watched = {});

// Gives the counters of one request what the values in its range cannot tell.
class CounterSource {
 public:
  // All arguments must outlive the source.
  CounterSource(Snapshot& context, const SeriesRequest& request, const ChosenFields& fields);

  std::vector<ExchangeMark> marks_of(const Series& series, std::size_t field) const;
  // Returns whether a rollup of several values tells the increase as well as its readings.
  bool accepts(const Rollup& rollup) const;
  // Returns the course of a series for the verdicts in some times. It is empty after an error.
  CounterCourse course_of(const Catalog::Log& log, const std::string& tags, std::size_t field,
                          TimeSpan times);
  const Result<void>& outcome() const { return outcome_; }  // has the first of these errors

 private:
  Snapshot& context_;
  const SeriesRequest& request_;
  const ChosenFields& fields_;
  std::vector<std::vector<ExchangeMark>> marks_;  // by field
  Result<void> outcome_;
};

}  // namespace dunlin::query
