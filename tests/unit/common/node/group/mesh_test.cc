// Tests the links of a group on loopback, without replicas.
#include "common/node/group/mesh.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/core/log/admission.h"
#include "common/node/topics.h"
#include "tests/support/eventually.h"

namespace dunlin::group {
namespace {

using replication::TopicClass;
using test::eventually;
using testing::ElementsAre;
using testing::HasSubstr;

// 127.0.0.2 is no address of an interface, so a mesh there hears and sends no announcements.
constexpr char kHidden[] = "127.0.0.2";

// A mesh that records the messages of each sender.
class Member : TransportEvents {
 public:
  Member(const std::string& key, std::uint8_t id, std::string host = kHidden,
         std::vector<std::string> peers = {})
      : id_{{id}}, host_(std::move(host)) {
    mesh_ = *Mesh::make({key, host_ + ":0", std::move(peers)}, "f", id_);
    publish(TopicClass::gate, "hello", true);
    EXPECT_TRUE(mesh_->start(*this, {}, {"", Bytes{'w', 'i', 'l', 'l'}}).ok());
  }
  ~Member() override { mesh_->stop(false); }

  void publish(TopicClass topic, std::string_view text, bool retain = false, NodeId reader = {}) {
    const std::string name = node::topic_name("f", kBackboneName, topic, id_, reader);
    EXPECT_TRUE(mesh_->publish(name, as_bytes(text), {.retain = retain}).ok());
  }
  std::vector<std::string> heard_from(std::uint8_t id) {
    const std::lock_guard lock(mutex_);
    return heard_[NodeId{{id}}];
  }
  State state() const { return mesh_->state(); }
  std::string address() const { return host_ + ":" + std::to_string(state().port); }

 private:
  void on_connected() override {}
  void on_disconnected(const Error&) override { ADD_FAILURE() << "a mesh stays connected"; }
  void on_message(std::string_view topic, ByteView payload, bool retained) override {
    const std::lock_guard lock(mutex_);
    heard_[node::parse_topic("f", topic)->node].push_back((retained ? "old " : "") +
                                                          std::string(as_text(payload)));
  }

  const NodeId id_;
  const std::string host_;
  std::mutex mutex_;
  std::map<NodeId, std::vector<std::string>> heard_;
  std::unique_ptr<Mesh> mesh_;
};

TEST(Mesh, BringsTheHelloThenMessagesInOrderAndLastTheWill) {
  const std::string key = make_group_key(), large(900'000, 'x');
  Member b(key, 2), c(key, 3, kHidden, {b.address()});
  {
    Member a(key, 1, kHidden, {"localhost:1", b.address()});
    ASSERT_TRUE(eventually([&] { return !a.heard_from(2).empty() && !a.heard_from(3).empty(); }));
    a.publish(TopicClass::live, "for all");
    a.publish(TopicClass::inbox, large, false, NodeId{{2}});
    ASSERT_TRUE(eventually([&] { return b.heard_from(1).size() == 3; }));
    a.publish(TopicClass::gossip, "last");
  }
  ASSERT_TRUE(eventually([&] { return b.heard_from(1).size() + c.heard_from(1).size() == 9; }));
  EXPECT_TRUE(b.heard_from(1) ==
              (std::vector<std::string>{"old hello", "for all", large, "last", "will"}));
  EXPECT_THAT(c.heard_from(1), ElementsAre("old hello", "for all", "last", "will"));
}

// All announce themselves at once, so they also call each other at once.
TEST(Mesh, FindsItsGroupByBroadcastWithOneLinkEachAndIgnoresAnotherGroup) {
  const std::string keys[] = {make_group_key(), make_group_key()};
  std::deque<Member> all;
  for (std::uint8_t id = 1; id <= 8; ++id) all.emplace_back(keys[id % 2], id, "127.0.0.1");
  for (std::uint8_t id = 1; id <= 8; ++id) {
    Member& member = all[id - 1U];
    for (std::uint8_t other = 1; other <= 8; ++other) {
      const bool mate = other != id && other % 2 == id % 2;
      EXPECT_TRUE(eventually([&] { return member.heard_from(other).size() == (mate ? 1U : 0U); }));
    }
    EXPECT_TRUE(eventually([&] { return member.state().links == 3; }));
  }
}

TEST(Mesh, SaysWhyItCannotLinkWithANamedPeer) {
  Member other(make_group_key(), 1);
  Member caller(make_group_key(), 2, kHidden, {other.address(), "127.0.0.2:1"});
  ASSERT_TRUE(eventually([&] { return caller.state().unreachable.size() == 2; }));
  EXPECT_THAT(caller.state().unreachable, ElementsAre(other.address() + ": it has another key",
                                                      HasSubstr("Connection refused")));
  EXPECT_EQ(other.state().links + caller.state().links, 0U);
  EXPECT_EQ(other.state().bytes_sent % 16, 0U) << "a stranger gets only challenges";
}

TEST(Mesh, NoticesACopyOfItselfOnBothSides) {
  const std::string key = make_group_key();
  Member original(key, 1), copy(key, 1, kHidden, {original.address()});
  EXPECT_TRUE(eventually([&] { return original.state().cloned && copy.state().cloned; }));
  EXPECT_EQ(original.state().links, 0U);
}

TEST(Mesh, KeepsTo32LinksAndShutsNobodyOut) {
  const std::string key = make_group_key();
  std::deque<Member> all;
  all.emplace_back(key, 1);
  const auto add = [&] {
    all.emplace_back(key, all.size() + 1, kHidden, std::vector{all.front().address()});
  };
  const auto all_have = [&](std::size_t links) {
    return std::ranges::all_of(all, [&](const Member& each) {
      EXPECT_LE(each.state().links, Mesh::kLinksMax);
      return each.state().links >= links;
    });
  };
  while (all.size() <= Mesh::kLinksMax) add();
  ASSERT_TRUE(test::after_replication([&] { return all_have(Mesh::kLinksMax); }));
  add();
  add();
  EXPECT_TRUE(eventually([&] { return all_have(4); }));
}

}  // namespace
}  // namespace dunlin::group
