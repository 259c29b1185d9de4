#pragma once

#include <cstdint>
#include <vector>

#include "common/base/time/time.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Tracks how long segments have been stored. Ages are measured in accumulated program running time,
// so a wrong wall clock cannot make a segment look old.
//
// Segment ids grow in the order of arrival. A mark records the newest id at some running time; all
// segments up to that id are at least that old. The marks are stored in `meta` under the key
// `arrivals`. Old marks are thinned out, so an age is accurate to within 12.5%.
class Arrivals {
 public:
  static Result<Arrivals> load(Connection& db);

  // Adds `running` to the running time and records `newest`, the newest segment id. Writes the
  // marks to the database when `spacing` has passed since the last write.
  Result<void> pass(Connection& db, Duration running, std::int64_t newest, Duration spacing);
  // Returns the id of the newest segment that has been stored for at least `age`, or -1 if none.
  std::int64_t held_for(Duration age) const;
  Duration running() const { return Duration(running_us_); }
  // Returns the highest segment id recorded. New segments must get higher ids.
  std::int64_t newest() const { return marks_.empty() ? 0 : marks_.back().newest; }

 private:
  struct Mark {
    std::int64_t running_us = 0;
    std::int64_t newest = 0;
  };
  void thin_out();

  std::vector<Mark> marks_;  // sorted by time, oldest first
  std::int64_t running_us_ = 0;
  std::int64_t written_us_ = 0;  // the running time when the marks were written
};

}  // namespace dunlin::storage
