#pragma once

#include <future>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "gateway/rules/backlog_search.h"
#include "gateway/rules/heard_episodes.h"
#include "gateway/rules/rule_manager.h"

namespace dunlin::gateway {

// Finds the episodes in readings that have come too late for the evaluators, and knows of which a
// channel has yet to hear (docs/internals/rules.md, "Backlogs"). It searches on a thread of its
// own. Only note() is thread-safe.
class Backlogs {
 public:
  // The ended episodes of one series.
  struct Found {
    std::string device, condition;
    std::vector<PastEpisode> episodes = {};
    Instant since{}, searched_at{};  // the first and the last search that has found them
    Duration slack{};                // the evaluator's times may differ by this much
  };
  struct Key {
    std::string rule;
    NodeId node;
    std::string series;
    auto operator<=>(const Key&) const = default;
  };
  using Rules = std::map<std::string, ManagedRule>;
  using Search = std::function<Result<BacklogEpisodes>(const BacklogSearch&, std::stop_token)>;

  // Reads the file `backlogs` of the folder. Only tests pass `search`.
  explicit Backlogs(std::string data_dir, Search search = {});
  ~Backlogs();  // stops the search, and writes the file

  // Notes that a node has new readings, the earliest with this time; 0 if that is unknown.
  void note(const NodeId& node, UtcMicros earliest);
  // Follows the messages of the channels, takes the result of a search, and starts the next one for
  // the rules that `notifies` accepts.
  void update(const Rules& rules, const std::function<bool(const ManagedRule&)>& notifies,
              const node::NodeReport& report, const fleet::NotifiedAlerts& notified);

  bool is_searching() const { return running_.valid(); }
  const std::map<Key, Found>& found() const { return found_; }
  void forget_if(const std::function<bool(const Key&, const Found&)>& is_done);
  // Offers each episode that is still open, and for which no evaluator fires, until `is_done`. One
  // that stays is a problem of its rule.
  void offer_open(const std::function<bool(const Key&, const Found&)>& is_done);
  // Returns whether no further part of the backlog is likely to change these episodes, and no open
  // one follows them.
  bool is_settled(const Key& key, Instant now) const;
  // Returns those episodes of an entry of found() that a channel has not heard of.
  std::vector<PastEpisode> unheard(const Key& key, const std::string& channel) const;
  // Returns the key under which fleet_alerts has the last message about a backlog of a series.
  static fleet::AlertKey alert_key(const Key& key, const std::string& channel);
  // Returns the series that the `series` of a key is about, whether or not alert_key() has made it.
  static std::string series_in(const std::string& series);
  // Gives the entries of found() the series that `present` returns.
  void rename(const std::function<std::string(const Key&)>& present);
  // Returns why a backlog of the last hour is untested, or which one ends in alarm, or "".
  std::string problem(const std::string& rule) const;

 private:
  struct Backlog {
    UtcMicros from = kLatestUtc;  // readings from this time on have to be searched
    Instant since{}, grown_at{};  // when the first and the last late readings have arrived
    Instant not_before{};
    bool awaits_reading = false;  // none has come since the last search began
    int failures = 0;
    UtcMicros saved_from = kLatestUtc;  // what the file has
    bool is_due(Instant now) const;
  };
  struct Job {
    std::map<NodeId, UtcMicros> nodes = {};  // each with the beginning of its backlog
    std::vector<BacklogSearch> searches = {};
    std::vector<Result<BacklogEpisodes>> results = {};
    Instant started{};
  };

  // note() has been called for the segments up to this id, and all others arrived after this time.
  struct Mark {
    std::int64_t segment = 0;
    UtcMicros time = 0;
  };

  void grow(const NodeId& node, UtcMicros from, Instant now);
  // Moves the mark to the present. If it is that of the last run, the late readings after it become
  // backlogs: nobody notes those of a stop, a crash or a start.
  Result<void> move_mark(const Moment& now);
  void take_arrivals(const node::NodeReport& report);
  void hear(const fleet::NotifiedAlerts& notified, UtcMicros now);
  std::map<NodeId, UtcMicros> take_due(Instant now);
  void start(const std::vector<const ManagedRule*>& rules, const Moment& now);
  void finish(const Rules& rules, const node::NodeReport& report);
  void keep(const ManagedRule& rule, const BacklogEpisodes& result, const node::NodeReport& report);
  // Returns the earliest time of each node that a restarted gateway has to search again.
  std::map<NodeId, UtcMicros> unfinished() const;
  Result<void> restore();
  void save(Instant now);

  const std::string data_dir_;
  const Search search_;
  std::map<NodeId, Backlog> backlogs_;
  std::map<Key, Found> found_;
  std::map<Key, Found> open_;  // each has one episode
  Instant updated_at_{};
  std::map<fleet::AlertKey, HeardEpisodes> heard_;
  std::map<std::string, std::pair<Instant, std::string>> problems_;  // by rule
  Job job_;  // the thread owns `results` while it runs
  std::stop_source stop_;
  std::future<void> running_;
  Mark mark_;
  bool has_marked_ = false;  // in this run
  Instant rests_until_{}, save_at_{}, mark_at_{};
  bool unsaved_ = false, urgent_ = false;
  bool in_use_ = false;  // without a rule to search for, the file is not needed

  std::mutex mutex_;
  std::map<NodeId, UtcMicros> arrived_;  // the earliest times since update(); guarded by mutex_
};

}  // namespace dunlin::gateway
