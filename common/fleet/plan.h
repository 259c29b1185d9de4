#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/fleet/alert_report.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/report.h"
#include "common/series/device_labels.h"

namespace dunlin::fleet {

// Gives a row if there are readings of sensors, which a board would bring into the history of the
// device that it replaces. A new board has only those of the machine itself.
inline constexpr char kFindSensorReading[] =
    "SELECT 1 FROM (SELECT node, stream FROM latest('*', '*', 'stored')"  // finds rollups, too
    " UNION ALL SELECT node, stream FROM samples) WHERE stream NOT GLOB '@*'"
    " AND stream NOT IN ('host', 'host_disk', 'host_interface', 'thermal')";

// The command that makes a device report its configuration.
inline constexpr char kReportConfig[] = "report-config";

// No device is in this scope of fleet_settings. It has the grants of the shared tables.
inline constexpr char kTableGrantsScope[] = "table_grants";

using series::Label;
using series::Labels;
using series::labels_by_node;

// What a gateway knows about one agent.
struct Device {
  NodeId node;
  std::string name = {};
  // The next three members are empty unless the gateway has heard the agent since its own start.
  std::string cell = {}, device_class = {}, version = {};
  bool managed = false;    // the agent accepts a desired state
  bool up = false;         // the agent is connected to this gateway's broker
  bool sleeps = false;     // the agent disconnects between its sends, and keeps its schedule
  Duration silence_max{};  // how long it may be silent by its schedule

  bool replaced = false;  // other hardware has replaced this one, so no scope includes it
  // The scopes of its former names, and of the earlier hardware (boards) that it replaces.
  std::vector<std::string> inherited = {};

  // Only the device says that it has `device_class`. That tells which release fits its hardware,
  // but does not put it into the scope of the class.
  bool class_uncertified = false;

  struct Heard {
    Report report;
    UtcMicros logged = 0;  // when the device made the report, by its logical clock
    Instant at = {};       // when this gateway first read a report with this state and number
    // Of a rule: the device knows nothing about episodes with lower ids, because it began anew.
    std::int64_t first_episode = 0;
  };
  // The newest report for each pair of kind and subject.
  std::map<std::pair<std::string, std::string>, Heard> reports = {};

  struct SeriesAlert {
    rules::AlertState alert_state;
    UtcMicros logged = 0;
  };
  // The newest report of the kind "alert" for each pair of rule and series_key(), in at most 8 MiB.
  std::map<std::pair<std::string, std::string>, SeriesAlert> alerts = {};
  std::size_t alert_bytes = 0;
  bool alerts_refused = false;  // the last new series has found no room

  Labels labels = {};
  std::string inputs = {};  // the inputs_capability() of its Hello; empty if unknown
  bool has_budget = false;  // it pays for its link by the byte
  std::string target = {};  // the releases that it takes; empty if it has not said so

  // Returns the report of the device's present configuration, or null.
  const Report* configuration() const;
  // Returns the newest report of a kind and subject, or null.
  const Heard* heard(const std::string& kind, const std::string& subject = {}) const;
  // Keeps a report unless a newer one is known. `order` is series::Reading::logged. Keeps at most
  // 256 reports, and drops the output of commands.
  void hear(Report report, std::uint64_t order, const Moment& now);

  // Returns the alert states that the device has reported for the series with tags of a rule.
  rules::SeriesStates series_states(const Rule& rule) const;

  // Returns the scopes that include this device, from the widest to the narrowest: "fleet",
  // "class:NAME", "cell:NAME", each "label:NAME" by name, and then its own, which are equally
  // narrow: "device:NAME", the inherited scopes and "device:ID".
  std::vector<std::string> scopes() const;
  bool is_in(const std::string& scope) const;
};

// Returns a scope as people know it now: that of one device has its present name or id.
std::string present_scope(const std::string& scope, const series::Replacements& devices);

// Whether a rollout goes on.
struct RolloutState {
  enum class Kind { running, paused, stopped };
  Kind kind = Kind::running;
  std::string reason = {};  // why a gateway has stopped it; empty if a person did
  std::string user = {};    // who has paused, resumed or stopped it, if that is known

  // Decodes the column `stopped` of fleet_rollouts (management.md, "The plan").
  static RolloutState decode(const std::string& column);
  bool is_paused() const { return kind == Kind::paused; }
  bool has_stopped() const { return kind == Kind::stopped; }
  // Returns "resumed", "paused" or "stopped".
  std::string verb() const {
    return is_paused() ? "paused" : has_stopped() ? "stopped" : "resumed";
  }
  // Returns the reason, or a text such as "paused by ada". It is empty while the rollout runs.
  std::string text() const;
};

// The operator's wishes for the whole fleet: the rows of the tables whose names begin with fleet_.
struct Plan {
  struct Setting {
    std::string key;
    std::optional<std::string> value;  // nothing after the operator removed the setting
    UtcMicros time = 0;
  };
  struct ScopedRule {
    Rule rule;
    std::string scope;
    std::string notify;       // names of the gateways' channels, separated by commas
    UtcMicros time = 0;       // when the operator wrote the rule; 0 if unknown
    bool has_limits = false;  // rules::Condition::has_limits(); read_plan() sets it
    bool renamed = false;     // the condition has a name that a correction gives or takes away

    // Returns why a device cannot run the rule, or "" if it can.
    std::string obstacle() const;
  };
  struct Rollout {
    // `manifest` lists the releases as TARGET=HASH, separated by spaces. A rollout of 0.4.0 has
    // one hash without a target.
    Update update;
    std::string scope, device_class, version;
    double first_percent = 0;     // the share of the devices that tries the update first
    double failures_percent = 0;  // the rollout stops if more than this share fails
    RolloutState state = {};
    std::string requested_by = {};
    UtcMicros time = 0;

    struct Manifest {
      std::string version;
      bool downgrade = false;
    };
    // What the manifests say that this gateway has, by their hash. read_plan() leaves it empty.
    std::map<std::string, Manifest> manifests = {};

    // Returns the hash of each release's manifest, by target.
    std::map<std::string, std::string> releases() const;
    // Returns whether the device has the rollout's scope and class.
    bool applies_to(const Device& device) const;
    // Returns the update with the release that fits the device. An error says why none does.
    Result<Update> update_for(const Device& device) const;
  };

  std::multimap<std::string, Setting> settings;  // by scope
  std::vector<ScopedRule> rules;
  std::multimap<std::string, Command> commands;  // by scope
  std::vector<Rollout> rollouts;                 // the newest first
  std::vector<Label> labels = {};                // the oldest first

  bool empty() const;
  // Returns the newest rollout that applies to the device and has a release for it, or null.
  const Rollout* rollout_for(const Device& device) const;
  // Returns whether newer rollouts to the same scope and class cover all targets of one of ours.
  bool is_superseded(const Rollout& rollout) const;
  // Maps the key of each of the device's settings to the scope from which its value comes.
  std::map<std::string, std::string> scopes_of_settings(const Device& device) const;
  // Returns the device's desired state without its update, which plan_rollout() decides. Leaves out
  // commands that have expired, and commands whose result the device has reported. A replaced
  // board keeps the settings that it has reported, and gets nothing else.
  DesiredState desired_for(const Device& device, UtcMicros now) const;
  // Returns the settings of inputs that were saved for exactly this scope. A gateway takes those of
  // "device:ID", and no others.
  Settings inputs_of(const std::string& scope) const;
};

}  // namespace dunlin::fleet
