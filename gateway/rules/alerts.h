#pragma once

#include "common/manage/fleet_tables.h"
#include "gateway/rules/notifier.h"
#include "gateway/rules/rule_manager.h"

namespace dunlin::gateway {

// Sends a message to the gateway's channels (webhooks, mail, MQTT) when a rule begins or ceases to
// fire, and records each delivery in the table fleet_alerts (docs/internals/rules.md). Its thread
// sleeps while the fleet has no rule.
class Alerts {
 public:
  // All arguments but `channels` must outlive this object.
  Alerts(Database& database, SharedTables& tables, Controller& controller,
         const daemon::NodeConfig& config, const Channels& channels);

  // Takes the node's events, to learn of changed tables. Any thread may call it.
  void on_event(const Event& event);
  // Returns one row for each rule: where it fires, and what is wrong. Any thread may call it.
  Result<SqlResult> list();

 private:
  void run(const std::stop_token& stop);
  Result<void> pass(bool rules_changed, bool notified_changed);
  Result<void> reread_notified(Instant now);
  // Writes the deliveries of this gateway into the table.
  Result<void> record(Instant now);
  // Deletes the oldest rows about series that have ended, if the table has many of them.
  Result<void> prune();
  Notifier::Notifications notifications_for(const std::string& channel) const;
  // Returns whether the evaluator has forgotten a series whose last message was `notified`.
  bool is_forgotten(const ManagedRule& rule, const AlertInstance& instance,
                    const manage::Alert& notified) const;
  std::vector<std::string> problems_of(const ManagedRule& rule) const;
  // Lists the firing rules, and the problems of rules, in the node's status.
  void show_problems(const Result<void>& last_pass);

  ProblemList& problems_;
  SharedTables& tables_;
  const DatabaseOptions& options_;
  const std::string self_;

  std::mutex work_mutex_;  // guards the members up to `mutex_`
  RuleManager manager_;
  std::map<std::string, Notifier> notifiers_;  // by channel
  manage::NotifiedAlerts notified_;            // the last delivered alerts, including `unrecorded_`
  manage::NotifiedAlerts unrecorded_;          // delivered alerts that are not in the table yet
  std::uint64_t connects_ = 0;
  Instant connected_at_{}, prune_at_{};
  TableWait table_wait_{true};  // only gateways write the table fleet_alerts
  RateLimit warnings_;

  std::mutex mutex_;
  std::condition_variable_any wake_;
  bool rules_changed_ = true, notified_changed_ = true;  // guarded by mutex_
  bool delivered_ = false;  // a notifier has ended a batch; guarded by mutex_
  std::jthread thread_;
};

}  // namespace dunlin::gateway
