#pragma once

#include <optional>

#include "common/base/shared_tables.h"
#include "common/fleet/plan.h"
#include "common/rules/alert_state.h"
#include "common/rules/silence.h"
#include "common/series/metadata.h"

// Reads and writes the tables of fleet_schema.h. No other code has SQL for them, except that
// queries read fleet_replacements, fleet_names, fleet_labels and fleet_metadata (common/series).

namespace dunlin::fleet {

// Reads the fleet's plan from tables.db in one transaction. Leaves out commands that expired before
// `expired_before`. Returns `backpressure` while the file is still being built from the logs.
Result<Plan> read_plan(const std::string& data_dir, UtcMicros expired_before);

// No device is in this scope of fleet_settings. It has a key without a value for each rule that
// Dunlin has ever added by itself.
inline constexpr char kDefaultRulesScope[] = "default_rules";
// A rule with this `notify` names no channels, and gateways choose them.
inline constexpr char kDefaultChannels[] = "*";

// Reads the table fleet_labels, the oldest row first.
Result<std::vector<Label>> read_labels(const std::string& data_dir);

struct AlertKey {
  std::string channel, rule, node;
  std::string series =
      {};  // see rules::series_key(); in the table, it follows the id in the column `node`
  auto operator<=>(const AlertKey&) const = default;
};
using NotifiedAlerts = std::map<AlertKey, rules::Alert>;
// Reads the table fleet_alerts. Call it only after read_plan() has succeeded.
Result<NotifiedAlerts> read_notified_alerts(const std::string& data_dir);
// Reads the table fleet_silences, including the silences that have expired. Devices have their
// present names.
Result<std::vector<rules::Silence>> read_silences(const std::string& data_dir);

// Returns the rule with this name, if there is one.
Result<std::optional<Plan::ScopedRule>> find_rule(SharedTables& tables, const std::string& name);
// Returns the value of a row of fleet_settings, if it has one.
Result<std::optional<std::string>> find_setting(SharedTables& tables, const std::string& scope,
                                                const std::string& key);

// Records that `gateway` has delivered an alert.
Result<void> record_alert(SharedTables& tables, const AlertKey& key, const rules::Alert& alert,
                          const std::string& gateway);
// Deletes the row about a series that has ended.
Result<void> forget_alert(SharedTables& tables, const AlertKey& key);
// Stops a rollout for a reason, unless it has stopped before. Returns whether it has done so.
Result<bool> halt_rollout(SharedTables& tables, const std::string& id, const std::string& reason);

// Lists the newest 50 commands, or the one with `id` unless that is empty.
Result<SqlResult> list_commands(SharedTables& tables, const std::string& id);
// Lists what a command wrote on each device where it has ended.
Result<SqlResult> list_outputs(SharedTables& tables, const std::string& id);

// Changes the plan for a user. Each function is one transaction, and has the errors of
// SharedTables::write(). The caller has checked the arguments.
struct PlanWriter {
  SharedTables& tables;
  std::string user;  // the tables record this name in `requested_by`
  UtcMicros now = 0;

  // Sets each key in each scope. A key without a value is removed.
  using Changes = std::map<std::string, std::optional<std::string>>;
  Result<void> set(const std::vector<std::string>& scopes, const Changes& settings) const;
  // Does the same with other settings for each scope. Both refuse readable passwords.
  Result<void> set(const std::map<std::string, Changes>& by_scope) const;
  // Attaches and removes labels. Ignores their times.
  Result<void> put_labels(const std::vector<Label>& labels) const;
  // Replaces a row of `present`, or deletes it if `row` is empty. After a rename, this may take
  // several transactions.
  Result<void> put_metadata(const series::Metadata& present, const series::Metadata::Key& key,
                            const series::Metadata::Row& row) const;
  // Returns the rule that had this name before, if any.
  Result<std::optional<Plan::ScopedRule>> put_rule(const Plan::ScopedRule& rule) const;
  // Adds a rule, and notes for good that Dunlin has added it (kDefaultRulesScope).
  Result<void> put_default_rule(const Plan::ScopedRule& rule) const;
  // Saves a computed value, which the caller has checked.
  Result<void> put_formula(const std::string& name, const std::string& formula) const;
  // Returns the removed formula, or `not_found`.
  Result<std::string> remove_formula(const std::string& name) const;
  // Returns the removed rule, or `not_found`.
  Result<Plan::ScopedRule> remove_rule(const std::string& name) const;
  // Replaces the silence or acknowledgement with the same rule, device and tags. Returns
  // `not_found` for an unknown rule.
  Result<void> put_silence(const rules::Silence& silence) const;
  // Ends the silences of a rule, and takes back its acknowledgements. Ends only those with the
  // same device and tags if `selection` has any. Returns how many there were, or `not_found`.
  // `former_names` are those of its device.
  Result<std::size_t> end_silences(const rules::Silence& selection,
                                   std::vector<std::string> former_names = {}) const;
  Result<void> add_command(const std::vector<std::string>& scopes, const Command& command) const;
  // With `dry_run`, only checks that this node may write the row.
  Result<void> add_rollout(const Plan::Rollout& rollout, bool dry_run) const;
  Result<void> stop_rollout(const std::string& id) const;
  // Pauses or resumes a rollout. Returns `not_found`, or `invalid_argument` if it has stopped.
  Result<void> pause_rollout(const std::string& id, bool paused) const;
  Result<void> replace_board(const NodeId& old_node, const NodeId& new_node,
                             const std::string& name) const;
  // Gives a node these names, one after the other. The last one is shown.
  Result<void> rename(const NodeId& node, const std::vector<std::string>& names) const;
  // Takes back the newest replacement in which a board took part. Returns the id of the board that
  // was replaced, or `not_found`.
  Result<std::string> undo_replacement(const NodeId& board) const;
};

// Returns a stored scope or state without the prefix that marks a query.
std::string without_query_mark(const std::string& text);

}  // namespace dunlin::fleet
