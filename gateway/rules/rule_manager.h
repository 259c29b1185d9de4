#pragma once

#include "common/fleet/fleet_tables.h"
#include "common/rules/state_file.h"
#include "common/series/follow/tail.h"
#include "gateway/manage/controller.h"
#include "gateway/rules/device_rules.h"
#include "gateway/rules/lost_servers.h"
#include "gateway/rules/query_rules.h"
#include "gateway/rules/wording.h"

namespace dunlin::gateway {

// The state of one rule on one device.
struct AlertInstance {
  std::string device;     // the name
  std::string evaluator;  // "device" or "gateway"
  // The key "" is always there. It is about the readings without tags, and has the rule's problem.
  rules::SeriesStates series = {};
  std::int64_t first_episode = 0;  // the device has forgotten all episodes with lower ids
  bool heard = false;  // this gateway hears the device itself, so it knows who has to evaluate
  bool knows_stored = false;  // the gateway evaluates, and has tested all stored series
  bool unconfirmed = false;   // the device has to evaluate, but has not reported the rule yet
  bool taken_over = false;    // the gateway evaluates because of a rename

  std::string& problem() { return series[""].problem; }
  const std::string& problem() const { return series.at("").problem; }
};

// Splits Plan::ScopedRule::notify.
std::vector<std::string> channels_in(const std::string& notify);

struct ManagedRule {
  fleet::Plan::ScopedRule row;
  Result<rules::Condition> condition;
  std::vector<std::string> channels = {};
  std::map<NodeId, AlertInstance> instances = {};
  std::set<NodeId> excluded = {};          // devices to which the rule certainly does not apply
  std::vector<std::string> problems = {};  // with the tables and fields that the condition names
  bool may_run_elsewhere = false;  // another gateway may evaluate it for devices that only it hears
  // These members are for a query, whose `condition` has no comparisons.
  std::optional<rules::QueryRule> query = {};
  std::map<NodeId, std::string> devices = {};  // the names of those in the scope
  bool has_run = false;                        // without an error, since the gateway has started
  bool failed = false;                         // the last run has given no result
  bool undecided = false;                      // it matches no series, or holds an alert back

  // Returns whether the rows of a device, or those of kNoDevice, count for a query.
  bool selects(const NodeId& node) const {
    return !excluded.contains(node) && (row.scope == "fleet" || devices.contains(node));
  }
  // Returns whether `channels` follow the other rules (default_channels.h).
  bool has_default_channels() const { return row.notify == fleet::kDefaultChannels; }
  const std::string& name() const { return row.rule.name; }
  const std::string& condition_text() const { return row.rule.condition; }
};

// Finds the state of every rule for every series. It takes a device's own alert state if the device
// runs the rule, and evaluates the readings itself otherwise. Not thread-safe.
class RuleManager {
 public:
  using OwnInputs = std::function<std::string()>;  // see feature::Context::inputs
  // All arguments must outlive this object.
  RuleManager(LogDatabase& database, node::NodeView& node, Controller& controller,
              const LogDatabaseOptions& options, OwnInputs own_inputs);

  // Makes the next update() read the limits of this table again; "" stands for all tables.
  void note_changed_table(const std::string& table);

  // Tells the next update() which channels this gateway has.
  void set_own_channels(std::set<std::string> names) { own_channels_ = std::move(names); }

  // Brings rules() and nodes() up to date. With `fresh`, reads the table of rules first.
  Result<void> update(bool fresh);
  const std::map<std::string, ManagedRule>& rules() const { return rules_; }  // by name
  const node::NodeReport& nodes() const { return nodes_; }  // see Node::Logs::with_gaps
  const LostServers& lost_servers() const { return lost_servers_; }
  const series::Replacements& devices() const { return replacements_; }
  // Returns the corrections of the last update().
  const series::Corrections& corrections() const { return *corrections_; }
  // Returns the names of series, as of the last update(). It is never null.
  const std::shared_ptr<const Lineage>& lineage() const { return lineage_; }
  // Takes the rows of fleet_alerts. A rule whose series are renamed stays with the gateways where
  // one of them has sent its messages, so that all agree on the evaluator. The rows also tell the
  // former default channels.
  void note_notified(const fleet::NotifiedAlerts& notified);
  // Returns whether the tables have a rename that the last update() did not know.
  bool lacks_rename();
  // Returns the name of the device that a board is or was part of.
  std::string name_of(const replication::NodeStatus& board) const;
  // Returns the limits that a rule takes from tables, or null.
  const LimitTables* limits_of(const ManagedRule& rule) const {
    const auto found = limits_.find(rule.condition_text());
    return found == limits_.end() ? nullptr : found->second.get();
  }
  // Returns whether a correction, or the undoing of one, may have voided an episode that began at
  // this time. A rename of whole series counts only `with_renames`.
  bool is_corrected(const rules::Condition& condition, const NodeId& node,
                    const std::string& series, UtcMicros began, bool with_renames = false) const;
  // Returns whether update() can wait, because only devices evaluate rules and none has reported.
  bool is_current();
  // Writes the engines to the file `alert_states` if that is due, or with `at_once` if they have
  // changed. last_save() has the outcome.
  void save(bool at_once);
  const Result<void>& last_save() const { return last_save_; }
  // Withdraws the episodes of some series until the next update().
  void withdraw(const std::function<bool(const Wording::Series&)>& ends);
  // See DeviceRules::begin_late(). Returns false unless this gateway has such an engine.
  bool begin_late(const ManagedRule& rule, const NodeId& node, const std::string& series,
                  const PastEpisode& open);
  // See DeviceRules::end_logged().
  UtcMicros end_logged(const ManagedRule& rule, const NodeId& node,
                       const std::string& series) const;

 private:
  struct Checked {
    std::int64_t episode = 0;
    bool is_void = false;
  };

  // Lists the rules and their instances, with the names that the view's corrections leave. Returns
  // these corrections.
  Result<std::shared_ptr<const series::Corrections>> list_rules(const Moment& now, bool fresh);
  // Returns whether gateways evaluate a rule for a device because of the names of its series.
  bool needs_lineage(const ManagedRule& rule, const std::string& node) const;
  Result<void> read_lineage(series::Corrections corrections);
  // Returns what gives the present keys for those that a rule's series of a node had at a time.
  PresentKeys keys_since(const ManagedRule& rule, const NodeId& node, UtcMicros time) const;
  // Moves the engines to the present names. Restarts those that cannot simply go on.
  void follow_renames(const Moment& now);
  // Restarts the evaluation of the conditions whose other corrections have changed.
  void follow_corrections(const std::shared_ptr<const series::Corrections>& corrections,
                          const Moment& now);
  void follow_limits();
  void follow_channels();
  // Withdraws the episodes that devices report, if the corrected readings do not bear them out.
  void check_reported_episodes(ManagedRule& rule, const Moment& now);
  void observe_broker();
  void list_instances(const FleetView& view, const Moment& now);
  // Makes `readings_` follow the devices that have an evaluator.
  Result<void> follow_evaluated(Instant now);
  // Returns whether it has read all stored readings.
  Result<bool> read_readings();
  void report_missed(UtcMicros now);
  Result<void> read_streams(bool has_new);
  // Gives the engines of a condition the stored readings, and the episodes that channels know.
  void read_stored(query::Reader& reader, const std::string& text, rules::CatchUp& request,
                   const fleet::NotifiedAlerts& notified);
  // Returns whether a channel has yet to hear of a state that this gateway has evaluated.
  bool is_owed(const std::string& node, const std::string& series, const rules::AlertState& state,
               const fleet::NotifiedAlerts& notified) const;
  // Returns the keys of the rules' engines in the file, without the node, by condition.
  std::map<std::string, std::string> saved_keys() const;
  void restore(const Moment& now);
  void limit_series();
  void update_queries();
  Result<void> evaluate(const Moment& now);

  LogDatabase& database_;
  node::NodeView& node_;
  Controller& controller_;
  const LogDatabaseOptions& options_;
  const OwnInputs own_inputs_;
  std::map<std::string, ManagedRule> rules_;
  std::set<std::string> own_channels_;
  std::set<std::string> default_channels_;  // those with a row of default_since_key()
  std::uint64_t view_version_ = 0;
  node::NodeReport nodes_;
  series::Replacements replacements_;
  std::map<NodeId, DeviceRules> evaluators_;
  QueryRules queries_;
  // The saved engines whose devices the gateway has not listed since its start.
  Result<rules::SavedStates> unclaimed_;
  rules::Engine::Change unsaved_ = rules::Engine::Change::none;
  std::size_t saved_count_ = 0;  // the number of engines in the file
  Instant save_at_{};            // the earliest time to write the file again
  Result<void> last_save_;
  // Null while the fleet has no rule. A device's first readings may arrive before its evaluator
  // exists.
  std::shared_ptr<series::Tail> readings_;
  std::map<std::string, UtcMicros> missed_;  // see Tail::take_missed()
  Instant streams_at_{};                     // when to ask again which devices have which streams
  std::map<std::pair<NodeId, std::string>, Instant> defined_at_;  // of streams that may be imported
  Instant skip_at_{};  // when to skip the readings that wait for an evaluator in vain
  const Instant started_at_;
  std::uint64_t connects_ = 0;
  Instant listening_since_;  // since when the link to the broker has been up
  bool stayed_ = false;      // the link has been up since the previous update
  std::vector<NodeId> servers_;
  Instant servers_at_{};  // when to read `servers_` again
  LostServers lost_servers_;

  // These two maps are by condition.
  std::map<std::string, std::shared_ptr<const LimitTables>> limits_;
  std::map<std::string, std::string> unmatched_;  // why it names fields that no series has
  std::set<std::string> changed_tables_;

  std::shared_ptr<const series::Corrections> corrections_;  // null before the first update
  std::map<std::string, UtcMicros> undone_at_;              // by id; only since the start
  // The reported episodes that a correction may have voided, by rule, node and series.
  std::map<std::string, std::map<std::pair<NodeId, std::string>, Checked>> checked_;
  Instant check_at_{};  // when to check the void episodes again
  RateLimit warnings_;

  std::shared_ptr<const Lineage> lineage_ = std::make_shared<const Lineage>();
  std::shared_ptr<const Lineage> followed_ = lineage_;  // the engines have its present names
  Instant lineage_at_{};                                // when to look for new series again
  // When a gateway has last sent a message as the evaluator, by rule and node.
  std::map<std::pair<std::string, std::string>, UtcMicros> evaluated_at_;
  series::CorrectionWatch watch_{database_.path()};
};

}  // namespace dunlin::gateway
