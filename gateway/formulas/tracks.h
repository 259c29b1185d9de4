#pragma once

#include "common/series/rhythm.h"
#include "gateway/formulas/value.h"

namespace dunlin::formulas {

// Gives the longest usual pause of a series from its last readings. Nine of ten pauses are at most
// that long.
class UsualPause {
 public:
  static constexpr std::size_t kPauses = 10;
  void add(std::int64_t pause) { last_[count_++ % kPauses] = pause; }
  // Returns how long a value counts within ifnull(), or else in a rule.
  std::int64_t age_max(bool may_rest) const;

 private:
  std::array<std::int64_t, kPauses> last_{};
  std::size_t count_ = 0;
};

// The values of one series of an operand in a window of time, with their neighbours.
struct Track {
  struct Sample {
    UtcMicros time;
    double value;  // kNoValue ends the value before it
    // How many pauses lie before the next sample. An expired hour has many, and what is no reading
    // has none.
    std::uint32_t pauses = 1;
  };
  std::vector<Sample> samples = {};          // by time
  std::vector<series::Rollup> expired = {};  // the hours that count in the window
  series::Rhythm rhythm = {};  // up to the last sample, with TrackReader::Needs::rhythms

  // Ends the last value if its sensor falls silent before `next`.
  void end_silent_value(UtcMicros next);
  // Adds an end to each value that is older than `hold`, or with `may_rest` than its usual pauses.
  // Returns the usual pause at the last sample.
  UsualPause end_old_values(std::int64_t hold, bool may_rest);
};
using Tracks = std::map<std::size_t, Track>;  // by the index of the member

// Returns a question about some members of an operand. It labels each with its index.
query::SeriesRequest request_for(const Members& members, const std::set<std::size_t>& wanted,
                                 TimeSpan times);
std::size_t member_in(const std::string& label);

// Reads tracks into memory, up to a million samples for all of them together.
class TrackReader {
 public:
  struct Needs {
    bool amounts = false;  // an expired hour gives its sum, and no value holds
    bool expired = true;
    std::size_t before = 0, after = 0;  // how many neighbours
    bool rhythms = false;               // the values of a regular sensor end when it falls silent
  };
  explicit TrackReader(Snapshot& context) : context_(context) {}

  // `request` comes from request_for(). Its `bucket` is the resolution that the caller shows.
  // Errors: those of SeriesCursor, and `too_large`.
  Result<Tracks> read(const series::ChosenFields& field, const query::SeriesRequest& request,
                      const Needs& needs);
  TimeSpan seen() const { return seen_; }  // the times of the samples within the windows
  bool has_much_room() const;

 private:
  Result<void> add(const series::Batch& batch, const Needs& needs, TimeSpan window, bool has_gaps,
                   Track& track);

  Snapshot& context_;
  std::size_t samples_ = 0;
  TimeSpan seen_;
};

}  // namespace dunlin::formulas
