#pragma once

#include <map>
#include <set>
#include <span>
#include <utility>

#include "common/core/codec/cbor.h"
#include "common/rules/alert_state.h"
#include "common/rules/condition.h"

namespace dunlin::rules {

// A reading that was older than this when its device logged it is history, like an imported file.
inline constexpr Duration kLagMax = std::chrono::hours(1);

// Sensors and connected devices get this long to reach a host that has begun to listen.
inline constexpr Duration kReconnectTime = std::chrono::seconds(5);

// The values that one series got at one instant.
struct Sample {
  UtcMicros time = 0;
  FieldValues values = {};
  std::optional<Duration> lag = {};  // its age when the device logged it, if that is known
  bool history = false;              // the rule keeps the values, but begins no episode with them
  UtcMicros arrived = 0;             // 0 for a stored sample
};

// All that a rule knows about one series.
struct Series {
  AlertState alert = {};  // without `condition` and `problem`
  FieldValues values = {};
  std::map<UtcMicros, Sample> queue = {};  // the samples that are not tested yet, by time
  Verdict verdict = Verdict::clear;
  std::optional<UtcMicros> tested_at = {};  // the verdict holds from this time on
  std::optional<UtcMicros> met_since = {};
  // History has met the condition since then. That counts once a present reading meets it too.
  std::optional<UtcMicros> history_met_since = {};
  UtcMicros end_logged = 0;  // when the device logged the reading that ended the last episode
  Duration lag{};            // that of the newest sample; the next one may be equally late
  UtcMicros first_seen = 0, last_seen = 0;  // the series "" is first seen when the rule begins
  // These times serve only warnings, and are not saved.
  UtcMicros future_time = 0, future_logged = 0;  // of the last reading, if it was dated ahead
  bool established = false;  // the series has reported for a while, unlike a passing car
  bool unreported = false;   // the host has yet to pass the alert on, so the engine keeps it

  bool firing() const { return alert.state == State::firing; }
};

// Evaluates one condition for all series of one device, in bounded memory. Agents, gateways and the
// backtest are its hosts (docs/internals/rules.md). It has no clock and does no I/O. Not
// thread-safe.
//
// A host passes readings to observe() in any order. It calls evaluate() when no backlog is on its
// way, and advance() with the time up to which it has all readings.
class Engine {
 public:
  static constexpr UtcMicros kNever = kLatestUtc;
  // A `missing` rule fires for at most this many series that are not established.
  static constexpr std::size_t kSilentNewcomersMax = 20;

  struct Options {
    std::size_t bytes_max = 16 << 20;  // for the series; future samples get a further quarter
    std::size_t queued_max = 20'000;   // further samples do not wait for evaluate()
    // Returns the id of a new episode. By default, the id is the time at which the episode began.
    std::function<std::int64_t()> new_id = {};
    // Gets the series_key() and the new state whenever an episode fires or ends.
    std::function<void(const std::string&, const AlertState&)> on_transition = {};
  };
  Engine(Condition condition, UtcMicros now, Options options);

  struct Input {
    const std::string& stream;
    const Tags& tags;
    const std::vector<std::pair<std::string, SqlValue>>& fields;
    UtcMicros time = 0, logged = 0;  // the reading's own time, and when its device logged it
    std::span<const std::string> words = {};    // the fields of numbers that have a word here
    std::span<const std::string> amounts = {};  // the fields whose 0 or 1 has a unit
  };
  // Queues the values of a reading, if the condition tests any of them.
  void observe(const Input& reading, UtcMicros now);
  // Queues a sample of the series with this series_key().
  void enqueue(const std::string& key, Sample sample, UtcMicros now);
  // Tests a sample at once, after the queued ones of its series that are older.
  void apply(const std::string& key, const Sample& sample, UtcMicros now);
  // Tests values that the host has computed at `time`. Earlier values do not hold until then.
  void test_result(const std::string& key, FieldValues values, UtcMicros time);

  struct Delivery {
    Duration delay{};  // a reading may take this long to arrive, and still end a silence
    // Readings after this time are lacking, so a new sample restarts a duration that began earlier.
    UtcMicros gap_from = 0;
  };
  // Tests the queued samples in the order of time. Future samples stay until their time has come.
  void evaluate(UtcMicros now, const Delivery& delivery);
  // Fires the rule where its duration has passed by `time`. The last values hold until then.
  void advance(UtcMicros time);
  // Tests the last values of a series wherever the rule's hours begin or end, up to `time`.
  void pass_hours(std::pair<const std::string, Series>& entry, UtcMicros time);
  // Returns how long a host has to listen after an outage before it calls advance().
  Duration grace_after(Duration outage) const;
  // Forgets the series that have ended, and makes room if observe() lacked it. A series that ends
  // while it fires gets the state `removed`.
  void sweep(UtcMicros now);
  // Returns a time before which the functions above have nothing urgent to do, or kNever.
  UtcMicros next_due() const { return next_due_; }

  // Sets the lookup of limits. The next evaluate() tests all series with it.
  void set_limits(Condition::FindLimit find);
  // Makes a `missing` rule count the silence of a series from now, unless it knows the series.
  void expect(const std::string& key, UtcMicros now);
  // Continues an episode that a channel knows to be firing, unless the values have ended it.
  void adopt(const std::string& key, const Alert& notified);
  // Takes over an ended episode from an earlier engine, unless the series has a newer one.
  void adopt_ended(const std::string& key, const AlertState& ended, UtcMicros now);
  struct ClockStep {
    UtcMicros since = 0;  // the clock was wrong for all later times
    UtcMicros from = 0, to = 0;
    bool was_unset = false;  // the times of episodes were unknown, so they move as well
  };
  // Follows a step of the host's clock, so that it changes no duration.
  void shift(const ClockStep& step);
  // Changes the memory limit. The known series stay even if they exceed it.
  void set_bytes_max(std::size_t bytes_max) { options_.bytes_max = bytes_max; }

  const Condition& condition() const { return condition_; }
  Verdict verdict_of(const std::string& key, const FieldValues& values);
  // Returns the series by series_key(). The key "" is always there, for the readings without tags.
  // For `missing`, it stands for the stream as a whole unless such readings arrive beside others.
  std::map<std::string, Series>& series() { return series_; }
  const std::map<std::string, Series>& series() const { return series_; }
  std::size_t bytes() const { return bytes_ + future_ * sample_bytes(); }
  // Returns why the rule may miss an alert, or "".
  const std::string& problem() const;
  // Returns why the rule has skipped series within the last hour, or "".
  const std::string& cardinality_problem() const { return cardinality_.text; }
  // Makes problem() return a text for an hour.
  void warn(std::string text, UtcMicros now) { warning_ = {std::move(text), now}; }

  // Returns the time of the newest tested sample, or else when the rule began.
  UtcMicros high_watermark() const { return high_watermark_; }
  // Returns whether the rule has got the values that were stored before it began (catch_up.h).
  bool seeded() const { return seeded_; }
  void set_seeded();

  enum class Change { none, values, alerts };
  // Returns the most important change since the last call, so that the host knows when to save.
  Change take_change() { return std::exchange(change_, Change::none); }
  // Writes all that the engine knows. Times of episodes after `known_until` become unknown.
  void save(CborWriter& writer, UtcMicros known_until = kNever) const;
  // Restores a new engine with the same condition. Changes nothing after an error.
  Result<void> restore(CborReader& reader);

 private:
  using Entry = std::pair<const std::string, Series>;
  struct Warning {
    std::string text = {};
    UtcMicros time = 0;
  };

  std::size_t sample_bytes() const;
  std::size_t series_bytes(const std::string& key) const;
  // Returns the series of a sample, or null for a new series that gets no room.
  Entry* admit(const std::string& key, const Sample& sample, UtcMicros now);
  bool stands_for_stream(const std::string& key, UtcMicros now);
  void push(Entry& entry, Sample sample, UtcMicros now);
  void drain(Entry& entry, UtcMicros until, UtcMicros now);
  void take(Entry& entry, const Sample& sample, UtcMicros now);
  void note_lead(Series& series, const Input& reading, UtcMicros now);
  void take_sign_of_life(Entry& entry, UtcMicros time, UtcMicros now);
  Verdict verdict_at(const Entry& entry, UtcMicros time);
  void test(Entry& entry, UtcMicros time);
  // Returns when the rule's hours next begin or end an episode of a series, or kNever.
  UtcMicros next_turn(const Entry& entry);
  UtcMicros fires_at(const Series& series) const;
  void fire_if_due(Entry& entry, UtcMicros time);
  void transition(Entry& entry, State state);
  void schedule(const Entry& entry);
  void forget_if(const std::function<bool(Entry&)>& ended);
  void note_cardinality(UtcMicros now);
  void make_room(UtcMicros now);
  void drop_silent_newcomers(UtcMicros time);

  Condition condition_;
  Options options_;
  Delivery delivery_ = {};
  Condition::FindLimit find_limit_;
  std::map<std::string, Series> series_;
  std::set<std::string> with_queue_;     // the keys of the series that may have queued samples
  std::pair<std::string, Tags> parsed_;  // the last key whose tags were needed
  std::size_t bytes_ = 0, queued_ = 0, future_ = 0;  // `future_` counts a part of `queued_`
  UtcMicros high_watermark_, next_due_ = kNever, room_made_at_ = 0;
  bool mixed_ = false;  // readings without tags have arrived beside series with tags
  bool seeded_ = false, limits_changed_ = false, needs_room_ = false;
  Change change_ = Change::none;
  std::string reading_problem_;  // why the rule could not test the last reading
  Warning cardinality_, warning_;
};

}  // namespace dunlin::rules
