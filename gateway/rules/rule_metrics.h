#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/telemetry/metrics_page.h"
#include "common/base/time/time.h"

namespace dunlin::gateway {

// The firing rules in /metrics. It keeps a copy of them, so that a scrape never waits for their
// evaluation. Thread-safe.
class RuleMetrics {
 public:
  // Counts the firing series of one rule on one device.
  struct Firing {
    std::string rule;
    std::string node;  // empty if the rule is about no device
    std::size_t series = 0, silenced = 0, acknowledged = 0;
    bool fired = false;  // see NewEpisodes
  };

  // Replaces all rows. Beyond `rows_max`, the rules that fire on most devices lose rows.
  void set(std::vector<Firing> rows, std::size_t rows_max = 2000);
  void add_to(telemetry::MetricsPage& page) const;

 private:
  mutable std::mutex mutex_;
  std::vector<Firing> rows_;
  std::size_t unlisted_ = 0;
};

// Remembers new episodes until a scrape has surely seen them, even if they have ended long before.
// It goes by ids and not by series, so a rename makes no episode new. Not thread-safe.
class NewEpisodes {
 public:
  using Key = std::pair<std::string, NodeId>;  // a rule and a device
  // Prometheus needs a scrape in this time anyway.
  static constexpr Duration kShownFor = std::chrono::minutes(5);
  // The episode with the highest id among the series of a key. Its id is 0 if there is none.
  struct Newest {
    std::int64_t id = 0;
    bool is_due = true;           // no silence or the like excuses it
    bool is_of_this_run = false;  // it has fired since the gateway has started
  };

  // The first episode that a key comes with is new only if it is of this run.
  void observe(const Key& key, const Newest& newest, Instant now);
  // Notes a new episode that no evaluator has.
  void add(const Key& key, Instant found_at);
  void forget_rules(const std::function<bool(const std::string&)>& is_gone);
  std::vector<Key> shown(Instant now) const;

 private:
  std::map<Key, std::int64_t> ids_;
  std::map<Key, Instant> shown_until_;
};

}  // namespace dunlin::gateway
