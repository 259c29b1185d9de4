#include <gtest/gtest.h>
#include <httplib.h>

#include "common/api/http_api.h"
#include "tests/support/served.h"
#include "tests/support/table_node.h"

namespace dunlin::api {
namespace {

class KeyValueEndpointsTest : public testing::Test, protected test::TableNode {
 protected:
  void SetUp() override {
    start();
    ASSERT_TRUE(tables_->write("DELETE FROM kv", {}).ok());  // waits until the tables are open
    serve(tables_.get());
  }
  void TearDown() override { served_.context.reset(); }
  void serve(SharedTables* tables) {
    served_.config.http_anonymous_writes = true;
    served_.prepare(*node_, folder_.file("log.db"), tables);
    served_.start();
    client_ = std::make_unique<httplib::Client>("127.0.0.1", served_.port);
  }
  httplib::Result get(const std::string& key) { return client_->Get("/v1/kv/" + key); }
  // Returns the HTTP status code.
  int put(const std::string& key, const std::string& value, const httplib::Headers& headers = {}) {
    return client_->Put("/v1/kv/" + key, headers, value, "text/plain")->status;
  }
  int del(const std::string& key, const httplib::Headers& headers = {}) {
    return client_->Delete("/v1/kv/" + key, headers)->status;
  }

  test::Served served_;
  std::unique_ptr<httplib::Client> client_;
};

TEST_F(KeyValueEndpointsTest, PutsGetsAndDeletes) {
  EXPECT_EQ(get("config/interval")->status, 404);
  EXPECT_EQ(put("config/interval", "10s"), 204);
  EXPECT_EQ(put("config/a%20%C3%A9", std::string("\0\xff", 2)), 204);
  EXPECT_EQ(get("config/interval")->body, "10s");
  EXPECT_EQ(get("config/interval")->get_header_value("Content-Type"), "text/plain; charset=utf-8");
  const auto bytes = get("config/a%20%C3%A9");
  EXPECT_EQ(bytes->body, std::string("\0\xff", 2));
  EXPECT_EQ(bytes->get_header_value("Content-Type"), "application/octet-stream");
  EXPECT_EQ(get("config/")->body,
            "{\"keys\":[\"config/a é\",\"config/interval\"],\"truncated\":false}\n");
  EXPECT_EQ(get("?after=config/b")->body, "{\"keys\":[\"config/interval\"],\"truncated\":false}\n");
  EXPECT_EQ(del("config/interval"), 204);
  EXPECT_EQ(del("config/interval"), 204);
  EXPECT_EQ(get("config/interval")->status, 404);
  EXPECT_EQ(put("config/", "10s"), 400);
  EXPECT_EQ(put("a", std::string(50'000, 'x')), 413);
}

TEST_F(KeyValueEndpointsTest, WritesOnlyOverTheValueThatTheClientKnows) {
  EXPECT_EQ(put("a", "1", {{"If-Match", "*"}}), 412);
  EXPECT_EQ(put("a", "1", {{"If-None-Match", "*"}}), 204);
  EXPECT_EQ(put("a", "2", {{"If-None-Match", "*"}}), 412);
  const std::string tag = get("a")->get_header_value("ETag");
  const httplib::Headers knows{{"If-Match", "\"0\", " + tag}};
  EXPECT_EQ(put("a", "2", knows), 204);
  EXPECT_EQ(put("a", "3", knows), 412);
  EXPECT_EQ(del("a", knows), 412);
  EXPECT_EQ(get("a")->body, "2");
  const auto written = client_->Put("/v1/kv/a", "4", "text/plain");
  EXPECT_EQ(del("a", {{"If-Match", written->get_header_value("ETag")}}), 204);
  EXPECT_EQ(get("a")->status, 404);
}

TEST_F(KeyValueEndpointsTest, RefusesForeignPages) {
  const httplib::Headers foreign{{"Origin", "http://page.example"}};
  EXPECT_EQ(put("a", "1", foreign), 403);
  EXPECT_EQ(put("a", "1"), 204);
  EXPECT_EQ(del("a", foreign), 403);
  EXPECT_EQ(get("a")->body, "1");
}

TEST_F(KeyValueEndpointsTest, SaysThatTheNodeKeepsNoTables) {
  serve(nullptr);
  EXPECT_NE(get("a")->body.find("no_tables"), std::string::npos);
  EXPECT_EQ(put("a", "1"), 404);
}

}  // namespace
}  // namespace dunlin::api
