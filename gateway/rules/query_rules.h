#pragma once

#include <future>

#include "common/fleet/fleet_tables.h"
#include "common/node/missing_readings.h"
#include "common/query/query.h"
#include "common/rules/engine.h"
#include "common/rules/query_rule.h"
#include "common/rules/state_file.h"
#include "gateway/rules/lineage.h"

namespace dunlin::gateway {

struct ManagedRule;

// Alerts of rows that name no device belong to this id, so that all gateways agree on them.
inline constexpr NodeId kNoDevice{};

// The rows of a rule's query, each of which is an alert.
struct AlertRows {
  using Id = std::pair<NodeId, std::string>;  // the device or kNoDevice, and rules::series_key()
  std::map<Id, std::string> values;           // such as "litres = 600"
  std::set<Id> stale;                         // the query cannot tell whether these fire
  bool all_stale = false;                     // the query says that no series has a present value
  bool unmatched = false;                     // the query says that it matches no series
  std::map<NodeId, std::string> names;        // of the devices with readings
  std::vector<std::string> streams;           // those that the query has read

  std::map<NodeId, std::string> skipped;  // why some rows of a device are left out
  std::string doubt;                      // why the SQL may be wrong, or ""
  // The newest correction of these streams, and a number that changes with each one and each undo.
  UtcMicros corrected_at = 0;
  std::size_t corrections = 0;
  std::map<NodeId, UtcMicros> renamed_at;  // of devices; kNoDevice has the newest time
  // The Lineage::version_of() the names in the rows; nothing if they have changed during the run.
  std::optional<std::size_t> names_version;

  // Runs the query of a condition. Has the errors of Reader::query(), and `too_large` for over
  // 1,000 alerts without a device. A formula can be tested `at` a past time.
  static Result<AlertRows> read(query::Reader& reader, const std::string& condition,
                                std::optional<UtcMicros> at = {});
};

// Runs the rules that are queries, each on a thread of its own, and passes their rows to engines
// (docs/internals/rules.md, "Queries"). Not thread-safe.
class QueryRules {
 public:
  // `node` must outlive this object.
  QueryRules(node::NodeView& node, std::string log_path, std::string data_dir);
  ~QueryRules();  // stops the running queries

  // Takes the results that have come, starts the queries that are due, and gives each query of
  // `rules` its instances and problems. New queries take their engines out of `saved`.
  void update(std::map<std::string, ManagedRule>& rules, const node::NodeReport& nodes,
              rules::SavedStates& saved);
  // Moves each alert to the renamed key of its series. Call it before update().
  void follow(std::shared_ptr<const Lineage> lineage, UtcMicros now);
  bool empty() const { return hosted_.empty(); }
  // Returns the most important change since the last call.
  rules::Engine::Change take_change();
  void save(rules::SavedStates& states) const;

 private:
  struct Run {
    Result<AlertRows> rows;
    std::set<AlertRows::Id> notified = {};      // channels know that these alerts fire
    std::set<NodeId> silent = {}, behind = {};  // some of their readings have yet to arrive
    std::set<NodeId> scheduled = {};            // their next send is not overdue
    bool in_doubt = false;                      // any other node may be behind
    bool incomplete = false;                    // the query has asked for such readings
    Duration took{};                            // processor time
  };
  struct Hosted {
    std::string condition;
    rules::QueryRule query;
    std::map<NodeId, rules::Engine> engines = {};
    std::map<NodeId, std::string> names = {};
    std::vector<std::string> streams = {};
    std::map<NodeId, std::string> skipped = {};        // see AlertRows
    std::string doubt = {};                            // the same
    std::optional<std::size_t> corrections = {};       // of the last run; see AlertRows
    std::optional<expression::Hours> hours = {};       // of a formula
    std::map<AlertRows::Id, Instant> held_since = {};  // the changes that wait for readings
    std::optional<Error> failure = {};                 // of the last run
    bool has_run = false;                              // without an error, and since the start
    bool unmatched = false, all_stale = false;         // see AlertRows
    bool holds_back = false;                           // an alert would begin, but has to wait
    UtcMicros time = 0;                                // for which the last run was due
    Instant started{}, rests_until{};
    std::stop_source stop = {};
    std::future<Run> running = {};
    std::map<NodeId, UtcMicros> renamed_at = {};  // of the last run; see AlertRows
  };

  Hosted& host(const ManagedRule& rule, rules::SavedStates& saved, UtcMicros now);
  void retire(Hosted& hosted);
  // Moves the series of all engines to the keys that `present` gives for a node and a key.
  void move_all(Hosted& hosted, UtcMicros now,
                const std::function<Lineage::Keys(const NodeId&, const std::string&)>& present);
  // Returns the present key of an alert, by the rows of a run. `keys` are those that it may have.
  static std::string key_in(const AlertRows& rows, const AlertRows::Id& id,
                            const Lineage::Keys& keys);
  void start_due(const std::map<std::string, ManagedRule>& rules, const Moment& now);
  Run run(const std::string& rule, const std::string& condition, bool notifies,
          std::stop_token stop);
  void take(Hosted& hosted, const ManagedRule& rule, const Run& run, const node::NodeReport& nodes);
  static rules::Engine& engine_of(Hosted& hosted, const NodeId& node, UtcMicros now);
  static void show(const Hosted& hosted, ManagedRule& rule, const Moment& now);

  const std::string log_path_, data_dir_;
  node::MissingReadingsWatch missing_;
  std::map<std::string, Hosted> hosted_;   // by the rule's name
  std::vector<std::future<Run>> stopped_;  // the runs of removed rules, until they have ended
  std::shared_ptr<const Lineage> lineage_ = std::make_shared<const Lineage>();
  bool removed_ = false;  // an engine is gone since take_change()
};

}  // namespace dunlin::gateway
