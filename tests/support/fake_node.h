#pragma once

#include <mutex>
#include <set>

#include "common/node/node_view.h"

namespace dunlin::test {

// A node that reports whatever a test puts into its fields.
class FakeNode final : public node::NodeView {
 public:
  node::NodeReport report() override {
    const std::lock_guard lock(mutex);
    return told;
  }
  node::NodeReport brief_report() override { return report(); }
  bool revoked(const NodeId& who) override { return out.contains(who); }
  bool keeps_other_cells() override { return others; }
  node::BrokerState broker() const override { return {.connected = true}; }
  node::DiskState disk_state() const override { return {}; }
  ProblemList& problems() override { return listed; }
  void announce(const std::string&, const std::string&) override {}
  void grant_tables(const replication::TableGrants&) override {}
  bool hears_of_customers() override { return false; }
  std::set<NodeId> refused_tables() override { return {}; }
  void on_replicated(OnReplicated) override {}
  void on_readings(OnReadings callback) override { readings = std::move(callback); }

  // Lock this mutex to change the fake report while another thread may read it.
  std::mutex mutex;
  node::NodeReport told;
  std::set<NodeId> out;  // revoked members
  bool others = false;
  ProblemList listed;
  OnReadings readings;
};

}  // namespace dunlin::test
