#pragma once

#include "common/fleet/fleet_tables.h"
#include "gateway/feature.h"
#include "gateway/renames/unfollowed.h"
#include "gateway/rules/backlogs.h"
#include "gateway/rules/notifier.h"
#include "gateway/rules/problem_alerts.h"
#include "gateway/rules/rule_manager.h"
#include "gateway/rules/rule_metrics.h"
#include "gateway/rules/wording.h"

namespace dunlin::gateway {

// Sends a message to the gateway's channels (webhooks, mail, MQTT) when a rule begins or ceases to
// fire, and records each delivery in the table fleet_alerts (docs/internals/rules.md). Its thread
// sleeps while the fleet has no rule.
class Alerts {
 public:
  // All arguments but `channels` must outlive this object.
  Alerts(LogDatabase& database, node::NodeView& node, SharedTables& tables, Controller& controller,
         const daemon::NodeConfig& config, const Channels& channels,
         RuleManager::OwnInputs own_inputs);

  // Takes the node's events, to learn of changed tables. Any thread may call it.
  void on_event(const Event& event);
  // Takes the node's news of readings; see Backlogs::note(). Any thread may call it.
  void on_readings(const NodeId& node, UtcMicros earliest) { backlogs_.note(node, earliest); }
  // Returns one row for each rule: where it fires, and what is wrong. Any thread may call it.
  Result<SqlResult> list();
  // Returns one row for each series that fires, or with `state=ended` for each series whose last
  // episode has ended. The newest come first. Any thread may call it.
  Result<SqlResult> list_series(const http::Request& request, const series::DeviceScope& scope);
  // Returns one row for each number with which a rule compares a field of the requested series. Any
  // thread may call it.
  Result<SqlResult> list_limits(const http::Request& request, const series::DeviceScope& scope);
  // Adds the firing rules. While they are being evaluated, it repeats the last answer instead of
  // waiting. Any thread may call it.
  void add_metrics(telemetry::MetricsPage& page);
  // Replaces the channels. A changed one takes over the messages that wait. Any thread may call it.
  void set_channels(const Channels& channels);
  // Takes the problems of the status; see ProblemAlerts::observe(). Any thread may call it.
  void observe_problems(const node::NodeReport& report, const std::vector<Problem>& problems,
                        std::set<std::string> undecided);
  // Calls `read` with the state of each rule, while the evaluation waits. Any thread may call it.
  void read_rules(const std::function<void(const ManagedRule&)>& read) {
    const std::lock_guard lock(work_mutex_);
    for (const auto& [name, rule] : manager_.rules()) read(rule);
  }
  // Returns the tags by which people now know what a silence selects. Any thread may call it.
  Tags present_tags_of(const rules::Silence& silence);
  // Returns the firing alerts that a channel with `resend` knows. Any thread may call it.
  std::vector<ResentAlert> list_resent();
  // Only the callback of read_rules() may use the result.
  const Wording& wording() const { return wording_; }

 private:
  void run(const std::stop_token& stop);
  // `changed` has the names of the tables that have changed; "" stands for all.
  Result<void> pass(const std::set<std::string>& changed);
  // Brings `wording_` up to date. Its errors stop no alert, and show in the status.
  void reread_wording();
  void withdraw_retired();
  // Brings `new_episodes_` up to date (rule_metrics.cc).
  void note_new_episodes();
  Result<void> reread_notified(Instant now);
  // Records since when each channel of this gateway has been a default channel.
  Result<void> note_default_channels();
  // Writes the deliveries of this gateway into the table.
  Result<void> record(Instant now);
  // Deletes the oldest rows about series that have ended, if the table has many of them.
  Result<void> prune();
  Notifier::Notifications notifications_for(const std::string& channel) const;
  Notifier::Notifications problems_for(const std::string& channel) const;
  // One series that a rule watches, or has watched.
  struct Watched {
    const ManagedRule& rule;
    const NodeId& node;
    const AlertInstance& instance;
    const std::string& series;

    Wording::Series named() const {
      return {*rule.condition, node.to_string(), instance.device, series};
    }
  };
  // Returns the message that a channel has to get about a series. `notified` may be null.
  std::optional<rules::Alert> due_alert(const Watched& watched, const rules::AlertState& state,
                                        const rules::Alert* notified, Duration repeat) const;
  // Returns whether a message of a rule with default channels concerns a channel. That must hear
  // the end of each alert that it knows, but of no episode from before its time.
  bool suits_default(const Watched& watched, const std::string& channel, const rules::Alert& alert,
                     const rules::Alert* notified) const;
  bool selects(const rules::Silence& silence, const Watched& watched) const;
  // Returns whether the evaluator has forgotten a series whose last message was `notified`.
  bool is_forgotten(const Watched& watched, const rules::Alert& notified) const;
  // Returns whether the evaluator has tested the stored series again after a correction that may
  // have voided the episode of `notified`. See RuleManager::is_corrected().
  bool is_corrected(const Watched& watched, const rules::Alert& notified,
                    bool with_renames = false) const;
  // These functions return the silence that lasts beyond a time, or the acknowledgement of an
  // episode, or null.
  const rules::Silence* silence_of(const Watched& watched, UtcMicros time) const;
  const rules::Silence* acknowledgement_of(const Watched& watched,
                                           const rules::Episode& episode) const;
  // The next functions send the episodes of backlogs (backlog_alerts.cc).
  void follow_backlogs();
  using VisitWatched = std::function<void(const Watched&)>;
  // Visits the series of an entry of Backlogs::found(), if its rule still applies.
  void visit_backlog(const Backlogs::Key& key, const VisitWatched& visit) const;
  std::vector<PastEpisode> owed_episodes(const Watched& watched, const std::string& channel) const;
  void add_backlogs(const std::string& channel, Notifier::Notifications& notifications) const;
  SqlValues row_of(const ManagedRule& rule) const;
  SqlValues row_of(const Watched& watched, const rules::AlertState& state) const;
  // Leaves out the problems of the devices in `excused`.
  std::vector<std::string> problems_of(const ManagedRule& rule,
                                       const std::set<NodeId>& excused = {}) const;
  // Lists the firing rules, and the problems of rules, in the node's status.
  void show_problems(const Result<void>& last_pass);

  ProblemList& problems_;
  const bool is_further_server_;
  SharedTables& tables_;
  const LogDatabaseOptions& options_;
  const std::string self_;

  RuleMetrics metrics_;

  std::mutex work_mutex_;  // guards the members up to `mutex_`
  RuleManager manager_;
  Wording wording_;
  Backlogs backlogs_{options_.data_dir};
  NewEpisodes new_episodes_;
  bool metadata_changed_ = true;
  std::uint64_t worded_episodes_ = 0;  // a checksum of the episodes whose fields were last read
  Instant worded_at_{};                // the earliest time to read the fields again
  Result<void> last_wording_;
  std::map<std::string, Notifier> notifiers_;  // by channel
  fleet::NotifiedAlerts notified_;             // the last delivered alerts, including `unrecorded_`
  fleet::NotifiedAlerts unrecorded_;           // delivered alerts that are not in the table yet
  AlertNames names_;                           // of the rows of `notified_`
  std::size_t worded_renames_ = 0;             // the Lineage::version() of the metadata
  std::vector<rules::Silence> silences_;
  ProblemAlerts problem_alerts_;
  std::map<std::pair<std::string, NodeId>, Instant> unconfirmed_since_;  // by rule and device
  Instant offered_at_{};   // the time of the manager's state that the notifiers were last offered
  UtcMicros horizon_ = 0;  // see horizon_of()
  std::uint64_t connects_ = 0;
  Instant started_at_{}, connected_at_{}, prune_at_{};
  TableWait table_wait_{true};  // only gateways write the table fleet_alerts
  RateLimit warnings_;

  std::mutex mutex_;
  std::condition_variable_any wake_;
  std::set<std::string> changed_{std::string()};  // see pass(); guarded by mutex_
  bool delivered_ = false;                        // a notifier has ended a batch; guarded by mutex_
  std::jthread thread_;
};

}  // namespace dunlin::gateway
