#pragma once

#include <algorithm>
#include <map>
#include <span>

#include "common/rules/alert_state.h"
#include "common/rules/condition.h"

namespace dunlin::manage {

// Returns the tag with the most different values among the keys of some series, or "".
std::string busiest_tag(std::span<const std::string_view> keys);

// A stored series counts as established if it has had this many readings of late.
inline constexpr std::int64_t kEstablishedReadings = 10;

// What an evaluator knows about one rule and one series.
struct WatchedSeries {
  Watch watch;
  AlertState alert_state = {};
  FieldValues values = {};
  Duration lag{};  // how old the newest reading was when it arrived
  // When the first and the last reading arrived, in microseconds of the monotonic clock.
  std::int64_t first_heard = 0, last_heard = 0;
  bool established = false;  // the series has reported for a while, unlike a passing car
  bool unreported = false;   // the evaluator has yet to pass the state on, so the table keeps it
};

// The series with tags that one rule watches on one device, in bounded memory
// (docs/internals/rules.md, "Many series"). `Series` is an aggregate that derives from
// WatchedSeries. Times are microseconds of the monotonic clock. Not thread-safe.
template <typename Series>
class SeriesTable {
 public:
  // A `missing` rule fires for at most this many series that are not established.
  static constexpr std::size_t kSilentNewcomersMax = 20;

  SeriesTable(Condition condition, std::size_t bytes_max)
      : condition_(std::move(condition)), bytes_max_(bytes_max) {}

  // Notes that a reading has arrived, and whether it meets the condition. Returns its series, which
  // stays valid until sweep(). Returns null for a new series that gets no room.
  Series* hear(const std::string& key, bool met, std::int64_t now) {
    auto found = all_.find(key);
    if (found == all_.end()) {
      // A comparison needs no state until a reading meets it, so other readings leave half free.
      // Several fields may arrive one by one, however, and a limit may change.
      const bool needed = met || condition_.is_missing() || condition_.subjects.size() > 1 ||
                          condition_.has_limits();
      if (key.size() > kSeriesKeyBytesMax || bytes_ + cost(key) > bytes_max_ / (needed ? 1 : 2)) {
        refused_ = refused_ || needed;
        return nullptr;
      }
      found = all_.emplace(key, Series{{Watch(condition_, now)}}).first;
      found->second.first_heard = now;
      bytes_ += cost(key);
    }
    Series& series = found->second;
    const Duration span =
        std::clamp<Duration>(condition_.hold, std::chrono::seconds(1), std::chrono::minutes(1));
    series.established = series.established || now - series.first_heard >= span.count();
    series.last_heard = now;
    return &series;
  }

  // Forgets the series that have ended, and makes room if hear() lacked it. Call it before
  // Watch::pass(). A series that ends while it fires gets the state "removed" and `unreported`.
  void sweep(std::int64_t now) {
    if (now - crowded_at_ > kProblemLasts.count()) problem_.clear();
    if (refused_ && now - room_made_at_ >= kRoomEvery.count()) make_room(now);
    if (condition_.is_missing()) drop_silent_newcomers(now);
    forget_if([&](Series& series) {
      const Duration lifetime = condition_.hold + std::chrono::days(series.established ? 7 : 1);
      if (now - series.last_heard <= lifetime.count()) return false;
      if (!series.watch.firing()) return true;
      // A sensor may report changes only, so a comparison goes on firing unless room is short.
      if (!condition_.is_missing() && problem_.empty()) return false;
      series.watch = Watch(condition_, now);
      series.alert_state.state = "removed";
      series.unreported = true;
      return false;
    });
  }

  // Returns whether hear() has refused a series, so that sweep() is due within a second.
  bool needs_room() const { return refused_; }
  // Returns why the rule has skipped series within the last hour, or "".
  const std::string& problem() const { return problem_; }
  // Changes the limit. The series in the table stay even if they exceed it.
  void set_bytes_max(std::size_t bytes_max) { bytes_max_ = bytes_max; }
  std::size_t bytes() const { return bytes_; }
  bool contains(const std::string& key) const { return all_.contains(key); }
  bool empty() const { return all_.empty(); }
  // These functions iterate over pairs of a series_key() and a series.
  auto begin() { return all_.begin(); }
  auto end() { return all_.end(); }
  auto begin() const { return all_.begin(); }
  auto end() const { return all_.end(); }

 private:
  static constexpr Duration kProblemLasts = std::chrono::hours(1);
  static constexpr Duration kRoomEvery = std::chrono::seconds(1);

  std::size_t cost(const std::string& key) const {
    return key.size() + sizeof(Series) + 96 + condition_.subjects.size() * sizeof(TimedValue);
  }

  template <typename Ended>
  void forget_if(Ended ended) {
    for (auto each = all_.begin(); each != all_.end();) {
      if (each->second.unreported || !ended(each->second)) {
        ++each;
        continue;
      }
      bytes_ -= cost(each->first);
      each = all_.erase(each);
    }
  }

  void note_crowding(std::int64_t now) {
    crowded_at_ = now;
    if (!problem_.empty()) return;
    std::vector<std::string_view> keys;
    for (const auto& each : all_) keys.push_back(each.first);
    const std::string tag = busiest_tag(keys);
    problem_ =
        condition_.subjects.at(0) + " has too many series, so the rule skips some new ones; " +
        (tag.empty() ? "their tags are too long" : "the tag " + tag + " has the most values");
  }

  // Forgets series that do not meet the comparison: the newcomers, and then others beyond half of
  // the table. A `missing` rule gets its room from drop_silent_newcomers().
  void make_room(std::int64_t now) {
    refused_ = false;
    room_made_at_ = now;
    note_crowding(now);
    const std::size_t idle_max = all_.size() / 2;
    std::size_t idle = 0;
    forget_if([&](const Series& series) {
      if (series.watch.firing() || series.watch.due()) return false;
      return !series.established || ++idle > idle_max;
    });
  }

  void drop_silent_newcomers(std::int64_t now) {
    std::size_t firing = 0, due = 0;
    const auto is_due = [&](const Series& series) {
      return !series.established && series.watch.due().value_or(now + 1) <= now;
    };
    for (const auto& each : all_) {
      if (!each.second.established && each.second.watch.firing()) ++firing;
      if (is_due(each.second)) ++due;
    }
    if (due == 0 || firing + due <= kSilentNewcomersMax) return;
    note_crowding(now);
    forget_if(
        [&](const Series& series) { return is_due(series) && ++firing > kSilentNewcomersMax; });
  }

  Condition condition_;
  std::size_t bytes_max_, bytes_ = 0;
  std::map<std::string, Series> all_;
  bool refused_ = false;
  std::int64_t crowded_at_ = 0, room_made_at_ = 0;
  std::string problem_;
};

}  // namespace dunlin::manage
