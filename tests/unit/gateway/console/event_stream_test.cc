#include "gateway/console/event_stream.h"

#include <gmock/gmock.h>

#include "tests/support/eventually.h"
#include "tests/support/fake_node.h"

namespace dunlin::gateway {
namespace {

class EventStreamTest : public testing::Test {
 protected:
  EventStreamTest() {
    node_.told.broker.connected = true;
    node_.told.nodes.push_back({.node = node_.told.self, .name = "gate"});
  }
  static std::string next(const http::Response& client) {
    std::string text;
    EXPECT_TRUE(test::eventually([&] { return !(text = client.more(false).value()).empty(); }));
    return text;
  }
  test::FakeNode node_;
  api::QuotaWatch quotas_{""};
  daemon::NodeConfig config_;
  feature::Context context_{{node_, config_, ""}};
  EventStream events_{context_, quotas_, [] {}};
};

TEST_F(EventStreamTest, SendsTheStatusAndThenChanges) {
  const http::Response client = events_.open({});
  EXPECT_THAT(next(client), testing::HasSubstr("\"complete\":true"));
  events_.readings_stored({}, 42);
  EXPECT_EQ(next(client), "event: readings\ndata: {\"" + NodeId{}.to_string() + "\":42}\n\n");
  events_.table_changed("stock");
  EXPECT_EQ(next(client), "event: tables\ndata: [\"stock\"]\n\n");
  {
    const std::lock_guard lock(node_.mutex);
    node_.told.nodes.push_back({.node = NodeId{{1}}, .name = "pump"});
  }
  EXPECT_THAT(next(client), testing::HasSubstr("\"complete\":false"));
  EXPECT_EQ(client.more(true), "event: alive\ndata: {}\n\n");
}

TEST_F(EventStreamTest, AClientThatMissedEventsStartsAgain) {
  const http::Response slow = events_.open({}), fast = events_.open({});
  next(slow);
  next(fast);
  for (const char letter : {'a', 'b'}) {
    events_.table_changed(std::string(100'000, letter));
    EXPECT_TRUE(next(fast).starts_with("event: tables"));
  }
  EXPECT_THAT(next(slow), testing::HasSubstr("\"complete\":true"));
}

}  // namespace
}  // namespace dunlin::gateway
