#pragma once

#include "common/query/series_names.h"
#include "common/series/warnings/read_set.h"

namespace dunlin::query {

// Sums up the pauses between the values of one series, which tell a dead sensor from a slow one.
class SilenceWatch {
 public:
  // Takes a pause during which a value holds. `counts` says whether the value adds to the answer.
  void add(UtcMicros from, UtcMicros until, bool counts) {
    if (until <= from) return;
    add_usual(1, static_cast<double>(until - from));
    if (counts && until - from > longest_) {
      longest_ = until - from;
      longest_from_ = from;
    }
  }
  // Takes several pauses that together last `micros`.
  void add_usual(double count, double micros) {
    count_ += count;
    micros_ += micros;
  }
  // Warns of a value that has held far longer than the others.
  void warn(ReadSet& read_set, const std::string& field) const;

 private:
  double count_ = 0, micros_ = 0;
  std::int64_t longest_ = 0;
  UtcMicros longest_from_ = 0;
};

}  // namespace dunlin::query
