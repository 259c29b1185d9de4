#pragma once

#include <map>
#include <set>

#include "common/rules/catch_up.h"
#include "common/series/corrections/correction.h"
#include "common/series/reading.h"
#include "gateway/rules/backtest.h"
#include "gateway/rules/limit_tables.h"
#include "gateway/rules/renamed_alerts.h"

namespace dunlin::gateway {

// Hosts the rule engines that a gateway runs for one device. It corrects the device's clock, and
// decides up to which time the gateway has all readings. It does no I/O.
//
// After an outage, a device's newest readings arrive before its backlog. So the readings wait in
// the engines while the device is behind.
class DeviceRules {
 public:
  // What the gateway knows about the device at this moment.
  struct Observation {
    Moment now;
    bool up = false;         // the device is connected
    bool behind = false;     // the gateway knows of readings that it does not have yet
    bool listening = false;  // the gateway has stayed connected to its broker since the last call
    bool read_all = true;    // take() has got all readings that the gateway has stored
    // A reading of a connected device may take this long to arrive.
    Duration delay = std::chrono::minutes(1);
    bool local = false;         // the device is this gateway, so no backlog can be on its way
    Duration silence_max{};     // readings may wait this much longer for the device's schedule
    bool summarises = false;    // the device withholds its readings, and sends only summaries
    Instant listening_since{};  // since when the gateway could hear the device without a break
  };

  struct Hosted {
    rules::Engine engine;
    bool caught_up = false;              // the engine has been given the stored readings
    bool knows_stored = false;           // it has got all of them
    UtcMicros clock_was = 0;             // see rules::CatchUp
    std::set<std::string> streams = {};  // those that request_stored() has seen
    std::shared_ptr<const LimitTables> limits = {};
    rules::SeriesStates ended = {};  // the ended episodes from before restart()
    rules::Untested untested = {};   // the readings that restart() has left to the new engine
    // The next outage counts from this time. It lags by what is left of the grace period.
    UtcMicros listened_until = 0;
    std::optional<Instant> grace_from = {};  // the end of the last outage
    Duration grace{};
    std::optional<Instant> presumed_at = {};  // when presume() last expected readings
    rules::SeriesStates continued = {};       // the episodes that a new engine takes over
  };

  // Sets the conditions to evaluate, as texts. Forgets all others, and ignores invalid ones. Starts
  // all anew if the gateway's clock has jumped back. Nothing is tested while that clock is not set.
  // A condition follows the renames among `corrections` when it starts or restarts.
  void follow(const std::set<std::string>& conditions, const Moment& now,
              std::shared_ptr<const series::Corrections> corrections = {});
  std::map<std::string, Hosted>& hosted() { return hosted_; }  // by condition
  // Replaces the engine of a condition, so that it needs the stored readings again.
  void restart(const std::string& condition, const Moment& now);
  // Gives the engine of a condition the present names, and keeps all that it knows.
  void rename(const std::string& condition, const PresentKeys& present, const Moment& now);
  // Notes that the device has this stream, so that a `missing` condition can fire for it.
  void expect(std::string_view stream, const Moment& now);
  // Sets whether a `missing` condition fires although the device has never had its stream. The
  // condition starts anew a minute after that has ended, unless a reading has come.
  void presume(const std::string& condition, bool should_deliver, const Moment& now);
  // Sets the device's clock minus the gateway's.
  void set_skew(Duration skew);
  // Sets the tables of a condition with limits. If they differ from the last ones, the next
  // decide() tests all series again.
  void set_limits(const std::string& condition, std::shared_ptr<const LimitTables> limits,
                  const std::string& device, const std::string& node = {});

  // These two functions carry the engine of a condition over a restart.
  Bytes save(const std::string& condition) const;
  Result<void> restore(const std::string& condition, ByteView saved, const Moment& now);
  // Adds the engines that need stored readings to the request of their condition: new and restored
  // ones, and `missing` ones for which one of the device's `streams` is new.
  void request_stored(const std::string& node, const std::set<std::string>& streams,
                      std::map<std::string, rules::CatchUp>& requests);

  // Takes a reading. A summary of withheld readings only ends a silence. Withheld readings are
  // history when they arrive, and are ignored.
  void take(const series::Reading& reading, const Moment& now);
  // Brings the alert states up to date. Pass all stored readings to take() first.
  void decide(const Observation& observed);
  // Fires for an episode of history that is still open, unless the engine knows better. Returns
  // whether it has done so. From then on, the episode is like any other.
  bool begin_late(const std::string& condition, const std::string& key, const PastEpisode& open,
                  UtcMicros now);
  // Returns the alert states for a followed condition. The key "" is always there, and has the
  // problem of the condition.
  rules::SeriesStates alert_states(const std::string& condition) const;
  // Returns when the device logged the reading that ended the last episode of a series, or 0.
  UtcMicros end_logged(const std::string& condition, const std::string& key) const;

 private:
  void start(const std::string& condition, const Moment& now);
  // Returns the skew if it is large enough to correct the times of readings.
  Duration correction() const;
  void observe(const series::Reading& reading, const Moment& now, bool is_summary);
  // Notes that the gateway listens, and returns whether a silence may still be due to its outage.
  bool in_grace(Hosted& hosted, const Observation& observed) const;

  std::map<std::string, Hosted> hosted_;
  std::shared_ptr<const series::Corrections> corrections_;  // may be null
  Duration clock_offset_{};                                 // UTC minus monotonic time
  Duration anchor_offset_{};                                // of the last Moment, like `confirmed_`
  std::optional<Duration> skew_;
  bool summarises_ = false, has_clock_ = true, confirmed_ = true;
  Instant deaf_at_{};  // when the gateway last could not hear the device
  std::optional<Instant> behind_since_;
  UtcMicros undated_at_ = 0;  // when readings without a time last arrived,
  std::int64_t undated_ = 0;  // and how many
  // Since when the device and the gateway have both been connected to the broker, and take() has
  // kept up with the stored readings.
  std::optional<Instant> current_since_;
};

}  // namespace dunlin::gateway
