#pragma once

#include <map>
#include <mutex>

#include "common/base/problems/problem.h"
#include "common/inputs/sampling/key_map.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// Finds the series that have stopped reporting while their stream goes on. The agent shows them as
// problems, so a series costs nothing on the link while it reports. Takes at most 2 MiB, and knows
// only the readings since the agent started. Thread-safe.
class SilentSeries {
 public:
  // A series is established once its readings span this time. A passing car never is.
  static constexpr Duration kEstablishedAfter = std::chrono::minutes(10);
  static constexpr Duration kSilentAfter = std::chrono::hours(1);
  static constexpr Duration kForgottenAfter = std::chrono::days(7);

  // Notes that the series of these readings have reported. Ignores streams without tags.
  void take(const StreamSchema& schema, const Rows& rows, Instant now);
  // Forgets the series that have ended. Returns one problem for the silent series, and one if some
  // series found no room.
  std::vector<Problem> check(Instant now);

 private:
  struct Series {
    std::string stream, tags;  // the tags as tags_json() writes them
    Instant first, last;
    bool established() const { return last - first >= kEstablishedAfter; }
    std::size_t bytes() const { return sizeof(Series) + 64 + stream.size() + tags.size(); }
  };
  void forget_ended(Instant now);
  std::optional<Problem> silence(Instant now) const;
  Problem crowding() const;

  std::mutex mutex_;
  KeyMap<Series> all_;  // by ingest::SeriesKeys::series()
  std::size_t bytes_ = 0;
  bool full_ = false;  // a series has found no room since the last check
  std::optional<Problem> crowding_;
  Instant crowded_at_{};
};

}  // namespace dunlin::inputs
