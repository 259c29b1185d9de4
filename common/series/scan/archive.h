#pragma once

#include <map>

#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/series/selector.h"

namespace dunlin::series {

// A database that a sink feeds, and that may have readings which the gateway lacks
// (docs/internals/sinks.md, "Archives"). Any thread may call its functions.
struct Archive {
  // Asks for totals by bucket, node, field and tags.
  struct Question {
    std::string stream = {};
    std::vector<std::string> fields = {}, tags = {};  // `tags` are sorted
    std::vector<std::string> nodes = {};              // the authors in hex; empty: all
    std::vector<TagCondition> where = {};             // each has a value
    UtcMicros time_min = 0, time_max = 0;
    std::int64_t bucket = 0;  // in microseconds, counted from 1970; whole milliseconds
  };
  struct Line {
    UtcMicros time = 0;  // the start of the bucket
    std::string node, name, field;
    Tags tags = {};
    std::uint64_t count = 0;  // how many values are numbers or booleans; never 0
    double min = 0, max = 0, sum = 0;
  };
  static constexpr std::size_t kLinesMax = 100'000;  // an output stops after this many lines
  struct Answer {
    std::vector<Line> lines = {};             // in any order
    std::map<LogId, IntervalSet> whole = {};  // the entries of which the archive has all readings
    std::string failure = {};                 // why lines are missing, as a clause
    bool cut = false;                         // there are too many lines; ask for a shorter time
  };

  std::function<bool(const std::string& stream)> takes;
  // Returns whether it has entries from before the gateway's own. Does not wait.
  std::function<bool()> is_older;
  std::function<Answer(const Question&)> ask;
};
using Archives = std::vector<Archive>;

}  // namespace dunlin::series
