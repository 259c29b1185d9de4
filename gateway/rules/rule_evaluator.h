#pragma once

#include <map>
#include <set>

#include "common/formats/format_table.h"
#include "common/manage/series_table.h"

namespace dunlin::gateway {

// Evaluates the conditions of rules for each series of one device, from the readings that reach a
// gateway. It does no I/O.
//
// After an outage, a device's newest readings arrive before its backlog. So the evaluator collects
// readings while the device is behind, and then tests them in the order of their times.
class RuleEvaluator {
 public:
  static constexpr std::size_t kSeriesBytesMax = 16 << 20;  // for each condition

  // What the gateway knows about the device at this moment.
  struct Observation {
    Moment now;
    bool up = false;         // the device is connected
    bool behind = false;     // the gateway knows of readings that it does not have yet
    bool listening = false;  // the gateway has stayed connected to its broker since the last call
    bool read_all = true;    // the evaluator has got all readings that the gateway has stored
  };

  // Sets the conditions to evaluate, as texts. Forgets all others, and ignores invalid ones. If the
  // gateway's clock has jumped, discards all alert states and starts again. The evaluator evaluates
  // nothing while that clock is not set.
  void follow(const std::set<std::string>& conditions, const Moment& now);
  // Notes that the device has this stream. A `missing` condition fires only for a stream that the
  // device is known to have.
  void expect(std::string_view stream);
  // Returns the `missing` conditions about this stream that have not been told the stream's stored
  // series, and counts them as told from now on. Call expect_series() for each of these series.
  std::vector<std::string> begin_stream(const std::string& stream);
  struct StoredSeries {
    std::string stream, field;
    Tags tags;
    std::int64_t readings = 0;
  };
  void expect_series(const std::string& condition, const StoredSeries& stored, const Moment& now);
  // Takes a reading. `skew` is the device's clock minus the gateway's.
  void take(const query::Reading& reading, Duration skew, const Moment& now);
  // Brings the alert states up to date. Pass all stored readings to take() first.
  void decide(const Observation& observed);
  // Returns the alert states for a condition that the evaluator follows. The key "" is always
  // there, and has the problem of the condition.
  manage::SeriesStates alert_states(const std::string& condition) const;

  // Returns the memory that the series with tags take.
  std::size_t series_bytes() const;
  // Limits that memory for each condition. Series that the evaluator watches already stay.
  void limit_series(std::size_t bytes_max);

 private:
  struct Sample {
    UtcMicros time = 0;
    manage::FieldValue value;
    Duration lag{};         // how old the reading was when the device logged it
    bool is_point = false;  // a later sample with the same time replaces this one
  };
  // The watch uses monotonic time for `missing`, and UTC otherwise. While no new reading arrives,
  // the rule fires later by the `lag`, because the next reading may be equally late.
  struct Series : manage::WatchedSeries {
    std::vector<Sample> waiting = {};
  };
  struct Followed {
    manage::Condition condition;
    // The readings without tags. For `missing`, it stands for all readings unless `mixed` is set.
    Series plain;
    manage::SeriesTable<Series> tagged;
    bool mixed = false;  // readings without tags have arrived beside series with tags
    bool expected = false;
    std::size_t waiting = 0;  // the samples that wait in all series
    std::string problem = {};
    std::set<std::string> begun = {};  // see begin_stream()
  };
  static void take_sample(Followed& followed, const Tags& tags, Sample sample, std::int64_t now);
  static void note_change(const manage::Condition& condition, Series& series, UtcMicros time);
  static void decide_missing(Followed& followed, const Observation& observed);
  void decide_comparison(const manage::Condition& condition, Series& series,
                         const Observation& observed) const;

  std::map<std::string, Followed> followed_;  // by condition
  Duration clock_offset_{};                   // UTC minus monotonic time, when the evaluator began
  std::optional<Instant> behind_since_;
  // Since when the device and the gateway have both been connected to the broker, and the evaluator
  // has kept up with the stored readings.
  std::optional<Instant> current_since_;
};

}  // namespace dunlin::gateway
