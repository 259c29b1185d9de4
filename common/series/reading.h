#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "common/core/log/tags.h"
#include "common/series/selector.h"

namespace dunlin::series {

// One reading, with the values that SQL gives for it.
struct Reading {
  Value time;  // UTC microseconds; NULL if the time is unknown
  std::string stream, node, name;
  std::vector<std::pair<std::string, Value>> fields = {};  // only the fields that have a value
  // The logical time at which the device logged the reading: milliseconds since 1970 times 65,536,
  // plus a counter. It never goes back while the device keeps its database.
  std::uint64_t logged = 0;
  Tags tags = {};         // `fields` has no tags
  bool withheld = false;  // the device had withheld the reading, so it has arrived late on purpose
  std::vector<std::string> words = {};  // the fields of numbers that have a word in `fields`
  bool imported = false;                // its entry has the mark of an import
  bool may_be_forecast = false;         // see dated_ahead.h
  std::uint64_t overtaken_by = 0;       // without a time: so many later entries have arrived first
  std::vector<std::string> amounts =
      {};  // the fields with a unit that are 0 or 1, and so no states
};

// Returns whether a reading meets all conditions.
inline bool has_tags(const Reading& reading, const std::vector<TagCondition>& conditions) {
  return std::ranges::all_of(conditions, [&](const TagCondition& condition) {
    return std::ranges::count(condition.values, tag_value(reading.tags, condition.key)) > 0;
  });
}

}  // namespace dunlin::series
