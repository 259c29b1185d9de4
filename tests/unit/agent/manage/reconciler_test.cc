#include "agent/manage/reconciler.h"

#include "common/node/topics.h"
#include "common/security/keys.h"
#include "tests/unit/agent/manage/managed_device.h"

namespace dunlin::agent {
namespace {

class ReconcilerTest : public ManagedDevice, public Handler {
 protected:
  ReconcilerTest() { start(); }
  ~ReconcilerTest() override { device_->close(); }

  void desire(const fleet::DesiredMessage& desired) override {
    revisions_.push_back(desired.revision);
  }
  Duration work() override { return kIdle; }

  void start() {
    open();
    reconciler_.emplace(*device_, std::vector<Handler*>{this}).work();
  }
  NodeId self() { return NodeId::from_string(device_->database().node_id()).value(); }
  void receive(const NodeId& addressee, std::int64_t revision, const std::string& level) {
    const fleet::DesiredMessage message{
        addressee, revision, 1, {.settings = {{"log.level", level}}}};
    const LogDatabaseOptions& options = device_->config().node.database;
    device_->node().control_channel().deliver(node::topic_root(options.fleet, options.cells[0]) +
                                                  fleet::kDesiredTopic + self().to_string(),
                                              fleet::sign_message(message, *key_, {}).value());
    reconciler_->work();
  }

  const std::unique_ptr<security::NodeKey> key_ = security::NodeKey::generate().value();
  std::vector<std::int64_t> revisions_;  // of the states that the handler has got
  std::optional<Reconciler> reconciler_;
};

TEST_F(ReconcilerTest, PassesOnOnlyNewerStatesThatDiffer) {
  receive(self(), 5, "warn");
  receive(self(), 5, "error");
  receive(self(), 4, "error");
  receive(self(), 6, "warn");
  receive(self(), 7, "error");
  EXPECT_EQ(revisions_, (std::vector<std::int64_t>{5, 7}));
}

TEST_F(ReconcilerTest, RefusesAStateForAnotherDeviceOrFromTheFarFuture) {
  receive(NodeId{{9}}, 5, "warn");
  EXPECT_EQ(reported("received"), "refused");
  receive(self(), fleet::kRevisionMax, "warn");
  EXPECT_TRUE(revisions_.empty());
}

TEST_F(ReconcilerTest, KeepsTheStateAndItsRevisionAcrossARestart) {
  receive(self(), 5, "warn");
  boot();
  start();
  receive(self(), 4, "error");
  EXPECT_EQ(revisions_, (std::vector<std::int64_t>{5, 5}));
}

}  // namespace
}  // namespace dunlin::agent
