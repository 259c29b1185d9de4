#pragma once

#include "common/query/tail.h"
#include "gateway/manage/controller.h"
#include "gateway/rules/rule_evaluator.h"

namespace dunlin::gateway {

// The state of one rule on one device.
struct AlertInstance {
  std::string device;     // the name
  std::string evaluator;  // "device" or "gateway"
  // The key "" is always there. It is about the readings without tags, and has the rule's problem.
  manage::SeriesStates series = {};
  std::int64_t first_episode = 0;  // the device has forgotten all episodes with lower ids
  bool heard = false;  // this gateway hears the device itself, so it knows who has to evaluate

  std::string& problem() { return series[""].problem; }
  const std::string& problem() const { return series.at("").problem; }
};

struct ManagedRule {
  manage::Plan::ScopedRule rule;
  Result<manage::Condition> condition;
  std::vector<std::string> channels = {};
  std::map<NodeId, AlertInstance> instances = {};
  std::set<NodeId> excluded = {};  // devices to which the rule certainly does not apply
};

// Finds the state of every rule for every series. It takes a device's own alert state if the device
// runs the rule, and evaluates the readings itself otherwise. Not thread-safe.
class RuleManager {
 public:
  RuleManager(Database& database, Controller& controller)
      : database_(database), controller_(controller) {}

  // Brings rules() and nodes() up to date. With `fresh`, reads the table of rules first.
  Result<void> update(bool fresh);
  const std::map<std::string, ManagedRule>& rules() const { return rules_; }  // by name
  const node::NodeReport& nodes() const { return nodes_; }
  // Returns the name of the device that a board is or was part of.
  std::string name_of(const replication::NodeStatus& board) const;

 private:
  void list_instances(const FleetView& view, const Moment& now);
  // Makes `readings_` follow the devices that have an evaluator.
  Result<void> follow_evaluated(Instant now);
  // Returns whether it has read all stored readings.
  Result<bool> read_readings();
  Result<void> read_streams();
  // Tells `missing` conditions which series a stream has had of late. Maps devices to conditions.
  using Beginners = std::map<NodeId, std::vector<std::string>>;
  Result<void> read_series(const std::string& stream, const Beginners& beginners);
  void limit_series();
  Result<void> evaluate(const Moment& now);

  Database& database_;
  Controller& controller_;
  std::map<std::string, ManagedRule> rules_;
  node::NodeReport nodes_;
  query::Replacements replacements_;
  std::map<NodeId, RuleEvaluator> evaluators_;
  std::map<NodeId, Duration> skews_;
  // Null while the fleet has no rule. A device's first readings may arrive before its evaluator
  // exists.
  std::shared_ptr<query::Tail> readings_;
  Instant streams_at_{};  // when to ask again which devices have which streams
  Instant skip_at_{};     // when to skip the readings that wait for an evaluator in vain
  std::optional<std::uint64_t> connects_;
  RateLimit warnings_;
};

}  // namespace dunlin::gateway
