#pragma once

#include <optional>

#include "common/series/correction.h"
#include "gateway/sinks/batch.h"

namespace dunlin::gateway {

struct TimeSpan {
  UtcMicros first = std::numeric_limits<UtcMicros>::min();  // both ends belong to the span
  UtcMicros last = std::numeric_limits<UtcMicros>::max();
  bool operator==(const TimeSpan&) const = default;
};

// Selects readings that only an output still has, in a form that every engine understands.
struct Selection {
  // A part of a condition: a comparison of a field with a number, such as `t` and ">= 4.5". Without
  // a field, `sql` is "(", ")", "AND" or "OR".
  struct Term {
    std::string field, sql;
    bool operator==(const Term&) const = default;
  };

  std::string stream;
  Entries entries;
  TimeSpan times = {};  // unless it is unbounded, it leaves out readings without a time
  std::vector<query::TagCondition> tags = {};
  std::vector<Term> condition = {};
};

// New values by field: a number in SQL, or "" for no value.
using Constants = std::map<std::string, std::string>;

// These two translate a part of a correction, or return nothing if it is not that simple.
std::optional<std::vector<Selection::Term>> simple_condition(const query::Correction& correction);
std::optional<Constants> constants_of(const query::Correction& correction);

// Returns the span of the readings that have a time; `first` exceeds `last` if none has.
TimeSpan span_of(const std::vector<Block>& blocks);

}  // namespace dunlin::gateway
