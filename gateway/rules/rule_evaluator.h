#pragma once

#include <map>
#include <set>

#include "common/ingest/formats/format_table.h"
#include "common/rules/replay.h"
#include "common/rules/series_table.h"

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
    // A reading of a connected device may take this long to arrive.
    Duration delay = std::chrono::minutes(1);
    bool local = false;       // the device is this gateway, so no backlog can be on its way
    Duration silence_max{};   // readings may wait this much longer for the device's schedule
    bool summarises = false;  // the device withholds its readings, and sends only summaries
  };

  // Sets the conditions to evaluate, as texts. Forgets all others, and ignores invalid ones. If the
  // gateway's clock has jumped, discards all alert states and starts again. The evaluator evaluates
  // nothing while that clock is not set.
  void follow(const std::set<std::string>& conditions, const Moment& now);
  // Notes that the device has this stream. A `missing` condition fires only for a stream that the
  // device is known to have.
  void expect(std::string_view stream);
  // Discards all that the evaluator knows about a condition, so that it needs stored series again.
  void restart(const std::string& condition, const Moment& now);
  // Sets the tables of a condition with limits. If they differ from the last ones, the next
  // decide() tests all series again.
  void set_limits(const std::string& condition, std::shared_ptr<const manage::LimitTables> limits,
                  const std::string& device);

  // Returns whether begin() has a condition to return that is new.
  bool has_new_conditions() const;
  // Returns the conditions that need the stored series: new ones, and `missing` ones for which one
  // of the device's `streams` is new. Call take_stored() for each series, and then end_stored().
  std::vector<std::string> begin(const std::set<std::string>& streams);
  struct Circumstances {
    Moment now;
    Instant listening_since{};  // since when the gateway could hear the device without a break
    Duration skew{};            // the device's clock minus the gateway's
    // The episode of the series that the channels know to be firing, if any.
    const manage::Alert* notified = nullptr;
  };
  void take_stored(const std::string& condition, const manage::StoredSeries& stored,
                   const Circumstances& known);
  // `problem` says why some stored series are unknown, or is "".
  void end_stored(const std::string& condition, const std::string& problem, Instant now);
  // Returns whether the evaluator has got all stored series of a condition.
  bool knows_stored(const std::string& condition) const;

  // Takes a reading. `skew` is the device's clock minus the gateway's. A summary of withheld
  // readings only ends a silence. Withheld readings are history when they arrive, and are ignored.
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
    manage::FieldValues values;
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
    std::set<std::string> begun = {};  // the streams that begin() has seen
    bool is_new = true, knows_stored = false;
    std::string stored_problem = {};  // see end_stored()
    Instant stored_at{};
    std::shared_ptr<const manage::LimitTables> limits = {};
    manage::Condition::FindLimit find_limit = {};
    bool limits_changed = false;
  };
  static Followed followed_of(const manage::Condition& condition, const Moment& now);
  void take_reading(const query::Reading& reading, Duration skew, const Moment& now,
                    bool only_missing);
  static void take_sample(Followed& followed, const Tags& tags, Sample sample, std::int64_t now);
  static void take_stored_silence(Followed& followed, Series& series,
                                  const manage::StoredSeries& stored, const Circumstances& known);
  static void note_change(const manage::Condition& condition, Series& series, UtcMicros time);
  // Tests the newest values of a series, whose verdict holds from `time` on. `is_reading` is false
  // if only the limits have changed.
  static void test_values(const Followed& followed, const Tags& tags, Series& series,
                          UtcMicros time, bool is_reading);
  static void decide_missing(Followed& followed, const Observation& observed);
  void decide_comparison(const Followed& followed, const std::string& key, Series& series,
                         const Observation& observed) const;

  std::map<std::string, Followed> followed_;  // by condition
  Duration clock_offset_{};                   // UTC minus monotonic time, when the evaluator began
  bool summarises_ = false;
  std::optional<Instant> behind_since_;
  // Since when the device and the gateway have both been connected to the broker, and the evaluator
  // has kept up with the stored readings.
  std::optional<Instant> current_since_;
};

}  // namespace dunlin::gateway
