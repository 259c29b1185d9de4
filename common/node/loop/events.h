#pragma once

#include <optional>
#include <vector>

#include "common/base/telemetry/rate_limit.h"
#include "common/node/loop/core.h"

namespace dunlin::node {

// Tells a node's subscribers, its log and its status what the replica reports. Needs the turn.
class Events {
 public:
  explicit Events(Core& core) : core_(core) {}

  void on_event(OnEvent callback);
  void on_replicated(NodeView::OnReplicated callback) { on_replicated_ = std::move(callback); }
  void on_readings(NodeView::OnReadings callback) { on_readings_ = std::move(callback); }

  void publish(const Event& event);
  void report_notice(const Moment& now, const replication::Notice& notice);
  void report_replicated(const Moment& now, const replication::Replicated& replicated);
  // The first function sees each write, and the second reports the own readings among them.
  void note_own_readings(const replication::Write& write);
  void report_own_readings();

 private:
  Core& core_;
  OnEvent on_event_;
  std::optional<std::vector<Event>> early_events_{std::in_place};  // until the first on_event()
  NodeView::OnReplicated on_replicated_;
  NodeView::OnReadings on_readings_;
  // The earliest timestamp among this node's readings that are on their way to the disk.
  std::optional<UtcMicros> own_earliest_;
  RateLimit notices_;
};

}  // namespace dunlin::node
