#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/base/shared_tables.h"
#include "common/daemon/node_config.h"
#include "common/fleet/rollout.h"
#include "common/node/node.h"
#include "common/series/corrections/correction.h"
#include "common/series/follow/tail.h"
#include "gateway/manage/lost_changes.h"

namespace dunlin::gateway {

// What the operator wants, and what the devices report.
struct FleetView {
  bool manages = false;       // this gateway has the right to publish desired states
  std::uint64_t version = 0;  // grows whenever the view may have changed
  fleet::Plan plan;
  series::Replacements replacements;
  std::shared_ptr<const series::Corrections> corrections =
      std::make_shared<const series::Corrections>();
  std::map<NodeId, fleet::Device> devices;  // all agents that are not revoked
  // The gateways and peers with readings or inputs. They take no orders, but rules watch them.
  std::map<NodeId, fleet::Device> gateways;
  std::map<std::string, fleet::RolloutStep> rollouts;  // by id
  std::map<NodeId, std::string> unsent;                // why a desired state cannot be published

  void plan_rollouts(const Moment& now);  // computes `rollouts` anew
  fleet::DesiredState desired_for(const fleet::Device& device, UtcMicros now) const;
  // Returns what needs a person: refused settings, failed updates and stopped rollouts.
  std::vector<Problem> problems(const Moment& now) const;
};

// Tells a gateway to wait while it knows of changes to the replicated tables that it has not
// received yet. That keeps the gateway from acting on outdated rows.
class TableWait {
 public:
  // With `gateways_only`, the changes of agents do not count.
  explicit TableWait(bool gateways_only) : gateways_only_(gateways_only) {}
  // Returns whether to wait. One wait lasts at most a minute, even if further changes go missing.
  bool lasts(const node::NodeReport& report);

 private:
  const bool gateways_only_;
  std::optional<Instant> since_;
};

// Keeps a FleetView, and publishes the desired state of each device in the gateway's cells.
//
// Gateways need no leader for this. They read the same replicated rows, so they publish the same
// state. The controller has one thread.
class Controller {
 public:
  // Gets the settings of the gateway's own inputs, on the controller's thread.
  using OnOwnInputs = std::function<void(const fleet::Settings&)>;

  // `node`, `channel` and `tables` must outlive the controller.
  static Result<std::unique_ptr<Controller>> start(node::NodeView& node,
                                                   node::ControlChannel& channel,
                                                   SharedTables& tables,
                                                   const daemon::NodeConfig& config,
                                                   OnOwnInputs on_own_inputs,
                                                   std::function<bool()> has_own_inputs);

  // Takes the node's events, to learn of changed tables and of peers. Any thread may call it.
  void on_event(const Event& event);
  // Calls `read` with the present view, while the controller waits. Any thread may call it. With
  // `fresh`, reads the tables first, so that a client sees the rows that it has just written. The
  // view lists no devices until the controller has seen a report, or a plan that is not empty.
  Result<void> read_view(const std::function<void(const FleetView&)>& read, bool fresh = false);
  // Like read_view() with `fresh`, but lists the devices even before that.
  Result<void> read_devices(const std::function<void(const FleetView&)>& read);

 private:
  struct Published {
    std::string digest;
    std::int64_t revision = 0;
    Instant at{};
    Duration timeout{};  // how long to wait for the device's confirmation
  };
  Controller(node::NodeView& node, node::ControlChannel& channel, SharedTables& tables,
             const daemon::NodeConfig& config);

  void reread_plan();
  void run(const std::stop_token& stop);
  // Brings the view up to date. Returns whether it has changed.
  Result<bool> refresh(const Moment& now, bool fresh = false);
  bool idle() const { return !had_plan_ && !devices_wanted_ && view_.devices.empty(); }
  bool may_be_outdated(const Moment& now) const;
  void read_nodes(const Moment& now);
  bool read_reports(const Moment& now);
  Result<void> stop_rollouts();
  Result<void> publish_all(const Moment& now);
  bool is_due(const fleet::Device& device, const fleet::DesiredState& state, const Moment& now);
  Result<void> publish(const fleet::Device& device, fleet::DesiredState state, const Moment& now);

  node::NodeView& node_;
  node::ControlChannel& channel_;
  const std::string log_path_;
  SharedTables& tables_;
  const LogDatabaseOptions options_;
  std::unique_ptr<Signer> signer_;
  Bytes certificate_;
  OnOwnInputs on_own_inputs_;
  std::function<bool()> has_own_inputs_;

  std::mutex view_mutex_;  // guards the members up to `mutex_`
  FleetView view_;
  std::optional<fleet::Settings> own_inputs_;  // for `on_own_inputs_`, after a change of the plan
  series::CorrectionWatch corrections_;
  LostChanges lost_changes_{options_.data_dir};
  TableWait table_wait_{false};
  std::shared_ptr<series::Tail> reports_;
  std::map<NodeId, Published> published_;
  std::uint64_t connects_ = 0;
  Instant connected_at_{}, nodes_at_{};
  bool had_plan_ = false;        // the plan has had a row since the start
  bool devices_wanted_ = false;  // somebody has called read_devices()
  bool tables_behind_ = false;   // changes of the tables are still on their way to this gateway
  bool is_server_ = false;
  // Whether a server has heard another gateway since its start, and when it last had not.
  enum class Others { none, unheard, heard } other_gateways_ = Others::none;
  Instant unheard_at_{};
  bool unfinished_ = false;  // publish_all() has to run again
  NodeId resume_at_;         // publish_all() was interrupted at this device
  RateLimit warnings_;

  std::mutex mutex_;
  std::condition_variable_any wake_;
  bool plan_changed_ = true, peers_changed_ = true, woken_ = false;  // guarded by mutex_
  std::jthread thread_;
};

}  // namespace dunlin::gateway
