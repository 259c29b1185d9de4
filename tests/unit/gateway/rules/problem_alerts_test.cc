#include "gateway/rules/problem_alerts.h"

#include <gmock/gmock.h>

#include "common/base/problems/problem_table.h"

namespace dunlin::gateway {
namespace {

// Two gateways share the table of deliveries. The fleet has one device, which is offline.
class ProblemAlertsTest : public testing::Test {
 protected:
  struct Gateway {
    ProblemAlerts alerts = {};
    LostServers servers = {};
    std::vector<Problem> problems = {};
    std::set<std::string> undecided = {};
    bool runs = true;
  };

  ProblemAlertsTest() {
    for (const char* const name : {"one", "two", "pond"}) {
      replication::NodeStatus& node = report_.nodes.emplace_back();
      node.node.bytes[0] = static_cast<std::uint8_t>(report_.nodes.size());
      node.name = name;
      node.role = node.name == "pond" ? Role::agent : Role::gateway;
    }
    report_.broker.configured = report_.broker.connected = true;
    report_.now.utc = kEarliestPlausibleUtc;
  }

  static Problem sink(const std::string& name, const std::string& error = "no answer") {
    return make_problem("sink_down", name + ": " + error, {.subject = "sink " + name});
  }
  // Lets time pass, and returns the titles of the messages to the channel "ops".
  std::string pass(int seconds) {
    std::string titles;
    for (; seconds > 0; seconds -= 5) {
      report_.now.mono += std::chrono::seconds(5);
      report_.now.utc += 5'000'000;
      for (std::size_t i = 0; i < 2; ++i)
        report_.nodes[i].state =
            gateways_[i].runs ? replication::PeerState::up : replication::PeerState::down;
      for (std::size_t i = 0; i < 2; ++i) titles += gateways_[i].runs ? deliver(i) : "";
    }
    return titles;
  }
  std::string deliver(std::size_t index) {
    Gateway& gateway = gateways_[index];
    report_.self = report_.nodes[index].node;
    gateway.servers.observe({report_.nodes[0].node, report_.nodes[1].node}, report_);
    gateway.alerts.observe(report_, gateway.problems, gateway.undecided, gateway.servers);
    const ProblemAlerts::Receiver ops{"default",
                                      "ops",
                                      {},
                                      [this](const Subject&) { return admits_; },
                                      [](const fleet::AlertKey&) { return false; }};
    std::string titles;
    for (const auto& [key, each] : gateway.alerts.notifications_for(ops, notified_)) {
      notified_[key] = each.alert;
      messages_.push_back(each.message);
      titles += each.message.title + "; ";
    }
    return titles;
  }

  node::NodeReport report_;
  Gateway gateways_[2], &one_ = gateways_[0], &two_ = gateways_[1];
  fleet::NotifiedAlerts notified_;
  std::vector<Message> messages_;
  bool admits_ = true;
};

TEST_F(ProblemAlertsTest, SendsAProblemAndItsEndAfterTwoMinutesWhateverItsWords) {
  one_.problems = {sink("lake")};
  EXPECT_EQ(pass(100), "");
  one_.problems = {sink("lake", "refused")};
  EXPECT_EQ(pass(30), "PROBLEM on one; ");
  EXPECT_THAT(messages_.back().text, testing::HasSubstr("lake: refused. Check the sink's"));
  one_.problems = {sink("lake"), sink("pond")};
  EXPECT_EQ(pass(600), "PROBLEM on one; ");
  one_.problems = {sink("pond")};
  EXPECT_EQ(pass(110), "");
  EXPECT_EQ(pass(600), "RESOLVED on one; ");
  EXPECT_THAT(messages_.back().text, testing::StartsWith("RESOLVED on one: lake: refused. It"));
  const Message group = MessageFormat().compose(std::span(messages_).first(2));
  EXPECT_EQ(group.title, "PROBLEM (2)");
  EXPECT_EQ(group.text, messages_[0].text + " " + messages_[1].text);
}

TEST_F(ProblemAlertsTest, SendsNoShortProblemAndAFlappingOneOnce) {
  const auto flap = [&](int present, int absent) {
    std::string titles;
    for (int i = 0; i < 10; ++i) {
      one_.problems = {sink("lake")};
      titles += pass(present);
      one_.problems.clear();
      titles += pass(absent);
    }
    return titles;
  };
  EXPECT_EQ(flap(110, 130), "");
  EXPECT_EQ(flap(60, 60), "PROBLEM on one; ");
  EXPECT_EQ(pass(600), "RESOLVED on one; ");
}

TEST_F(ProblemAlertsTest, AMomentWithoutAServerDoesNotDateItsLaterOutage) {
  two_.runs = false;
  pass(5);
  two_.runs = true;
  pass(60);
  const UtcMicros before = report_.now.utc;
  two_.runs = false;
  EXPECT_EQ(pass(130), "PROBLEM on two; ");
  ASSERT_EQ(notified_.size(), 1U);
  EXPECT_EQ(notified_.begin()->second.episode.began, before + 5'000'000);
}

TEST_F(ProblemAlertsTest, SendsNeitherNoticesNorTheProblemsOfDevicesAndClients) {
  one_.problems = {make_notice("sink_problem", "a"), make_problem("password_guessing", "b"),
                   make_problem("rule_firing", "c"),
                   make_problem("disk_low", "d", {.node = report_.nodes[2].node}),
                   make_problem("rule_problem", "e", {.subject = "channel ops"})};
  EXPECT_EQ(pass(600), "");
}

TEST_F(ProblemAlertsTest, ARestartNeitherRepeatsNorEndsAProblem) {
  const Problem input = make_problem("input_failing", "no port", {.subject = "input meter"});
  one_.problems = {sink("lake"), input};
  EXPECT_EQ(pass(130), "PROBLEM on one; PROBLEM on one; ");
  one_ = {.undecided = {"input meter"}};
  EXPECT_EQ(pass(60), "");
  one_.problems = {sink("lake")};
  EXPECT_EQ(pass(3600), "");
  one_ = {};
  EXPECT_EQ(pass(130), "RESOLVED on one; RESOLVED on one; ");
}

TEST_F(ProblemAlertsTest, OnlyTheGatewayThatHasSentAProblemEndsIt) {
  const Problem rule = make_problem("rule_problem", "too slow", {.subject = "rule leak"});
  one_.problems = two_.problems = {rule};
  EXPECT_EQ(pass(600), "PROBLEM; ");
  two_.problems.clear();
  EXPECT_EQ(pass(600), "");
  two_.problems = {rule};
  one_.problems.clear();
  EXPECT_EQ(pass(600), "RESOLVED; PROBLEM; ");
}

TEST_F(ProblemAlertsTest, ALostServerIsSentWithTheUnwatchedDevices) {
  one_.runs = false;
  EXPECT_EQ(pass(600), "PROBLEM on one; ");
  EXPECT_THAT(messages_.back().text, testing::HasSubstr("has not heard 1 device since"));
  report_.broker.connected = false;
  EXPECT_EQ(pass(600), "");
  report_.broker.connected = true;
  one_ = {};
  EXPECT_EQ(pass(600), "RESOLVED on one; ");
}

TEST_F(ProblemAlertsTest, TheProblemsOfARevokedServerAreWithdrawn) {
  one_.problems = {sink("lake")};
  EXPECT_EQ(pass(600), "PROBLEM on one; ");
  one_.runs = false;
  EXPECT_EQ(pass(600), "PROBLEM on one; ");
  report_.nodes[0].revoked = true;
  EXPECT_THAT(pass(600), testing::MatchesRegex("(WITHDRAWN on [0-9a-f]+; ){2}"));
}

TEST_F(ProblemAlertsTest, AChannelThatAdmitsNoProblemsStillLearnsOfAnEnd) {
  one_.problems = {sink("lake")};
  EXPECT_EQ(pass(600), "PROBLEM on one; ");
  admits_ = false;
  one_.problems = {sink("pond")};
  EXPECT_EQ(pass(600), "RESOLVED on one; ");
}

}  // namespace
}  // namespace dunlin::gateway
