#include "common/feature/context.h"

#include <gmock/gmock.h>

#include "tests/support/eventually.h"
#include "tests/support/fake_node.h"
#include "tests/support/http_client.h"
#include "tests/support/served.h"
#include "tests/support/table_node.h"

namespace dunlin::feature {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

class FeatureContext : public testing::Test, protected test::TableNode {
 protected:
  void SetUp() override {
    start();
    served_.prepare(fake_, folder_.file("log.db"), tables_.get());
  }
  Context& context() { return *served_.context; }

  test::FakeNode fake_;
  test::Served served_;
};

TEST_F(FeatureContext, EverySubscriberGetsEveryEventAndBeginsWithTheSchema) {
  std::atomic<int> schemas = 0, changes = 0, readings = 0;
  for (int i = 1; i <= 2; ++i) {
    context().on_event([&](const Event& event) {
      schemas += event.kind == Event::Kind::schema && event.subject.empty();
      changes += event.kind == Event::Kind::change && event.subject == "stock";
    });
    EXPECT_EQ(schemas, i);
    context().on_readings([&](const NodeId&, UtcMicros) { ++readings; });
  }
  fake_.readings({}, 0);
  EXPECT_EQ(readings, 2);
  EXPECT_TRUE(tables_->write("CREATE TABLE stock(id INTEGER PRIMARY KEY, n INTEGER)").ok());
  EXPECT_TRUE(tables_->write("INSERT INTO stock VALUES(1, 2)").ok());
  EXPECT_TRUE(test::eventually([&] { return changes >= 2; }));
  served_.context.reset();
}

TEST_F(FeatureContext, EndsTheSubscriptionsAndThenThePartsInReverseOrder) {
  struct Part {
    std::function<void()> at_end;
    ~Part() { at_end(); }
  };
  std::vector<std::string> ends;
  for (const std::string name : {"first", "second"}) {
    context().keep(std::make_unique<Part>()).at_end = [&, name, stop = context().stopping()] {
      ends.push_back(name + (fake_.readings || !stop.stop_requested() ? " too early" : ""));
    };
    context().on_readings([](const NodeId&, UtcMicros) {});
  }
  EXPECT_NE(context().find<Part>(), nullptr);
  EXPECT_EQ(context().find<int>(), nullptr);
  served_.context.reset();
  EXPECT_THAT(ends, ElementsAre("second", "first"));
}

TEST_F(FeatureContext, ARouteThatWritesRunsOnlyForAWriter) {
  for (const bool allowed : {false, true}) {
    served_.context.reset();
    served_.config.http_anonymous_writes = allowed;
    served_.prepare(fake_, folder_.file("log.db"));
    context().route("POST", "/v1/who", Permission::write, [](const http::Request& request) {
      return http::Response{.body = request.user};
    });
    served_.start();
    const auto reply = test::http_post(served_.port, "/v1/who", "{}").value();
    EXPECT_EQ(reply.status, allowed ? 200 : 403);
    EXPECT_THAT(reply.body, HasSubstr(allowed ? "anonymous" : "not_allowed"));
  }
}

TEST_F(FeatureContext, MetricsAndProblemsOfFeaturesReachTheirEndpoints) {
  fake_.told.nodes.emplace_back();  // this node
  context().on_metrics([](telemetry::MetricsPage& page) {
    page.counter("dunlin_greetings_total", "Greetings.").add(7, {{"language", "en"}});
  });
  context().on_status([](Status& status) {
    status.problems.push_back({Problem::Severity::warning, "lonely", "Nobody greets.", "Greet."});
    status.members["greetings"] = "[7]";
  });
  served_.start();
  EXPECT_THAT(test::http_get(served_.port, "/metrics")->body,
              HasSubstr("dunlin_greetings_total{language=\"en\"} 7"));
  const std::string status = test::http_get(served_.port, "/v1/status")->body;
  EXPECT_THAT(status, HasSubstr(R"("code":"lonely")"));
  EXPECT_THAT(status, HasSubstr(R"("greetings":[7])"));
}

}  // namespace
}  // namespace dunlin::feature
