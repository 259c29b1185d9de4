#pragma once

#include "gateway/feature.h"
#include "gateway/rules/alerts.h"
#include "gateway/timeline/store.h"

namespace dunlin::gateway {

// Derives the timeline's entries about what has happened. It compares the present nodes, problems
// and alerts with the states in the store, and reads the devices' reports. Not thread-safe.
class HappeningRecorder {
 public:
  // Both arguments must outlive the recorder. The context must have a Controller and Alerts.
  HappeningRecorder(TimelineStore& store, Context& context)
      : store_(store),
        context_(context),
        controller_(*context.find<Controller>()),
        alerts_(*context.find<Alerts>()) {}

  // Adds the entries since the last call. Returns how long to wait before the next call, which is
  // longer in a large fleet.
  Result<Duration> look();

 private:
  using Problems = std::map<NodeId, std::vector<Problem>>;

  // Returns the problems of the nodes whose problems this gateway knows at the moment.
  Problems look_at_nodes(const node::NodeReport& report);
  void note_presence(const replication::NodeStatus& node, bool offline);
  std::string return_text(const replication::NodeStatus& node) const;
  void note_problems(const Problems& problems);
  // Records what is new among the problems, or the notices, of one node with one code.
  void note_alike(const std::string& key, const NodeId& node,
                  const std::vector<const Problem*>& alike);
  void note_reports(const FleetView& view);
  void note_alert(const ManagedRule& managed, const NodeId& node, const std::string& series,
                  const rules::AlertState& state);
  // Returns how many series the rules watch.
  std::size_t note_alerts();
  // Returns whether the problem or alert with this key has been absent for long enough to end.
  bool has_ended(const std::string& key);

  TimelineStore& store_;
  Context& context_;
  Controller& controller_;
  Alerts& alerts_;
  Moment now_, connected_;
  std::optional<Instant> started_;
  Instant reports_read_{};
  std::uint64_t connects_ = 0;
  std::set<NodeId> heard_;                 // the nodes that were up since `connected_`
  std::set<NodeId> returned_;              // those of them that the store had as offline
  std::map<NodeId, Nonce> runs_;           // the run of each node when it was last online
  std::map<NodeId, Moment> silent_since_;  // the offline nodes that the store has as online
  // When each problem and alert was last present. It lacks those that only the store knows.
  std::map<std::string, Instant> present_at_;
  std::map<std::string, Instant>
      notice_due_;  // when the next change of each notice may be recorded
};

}  // namespace dunlin::gateway
