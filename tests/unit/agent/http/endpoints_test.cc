#include "agent/http/endpoints.h"

#include <gmock/gmock.h>
#include <httplib.h>

#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "common/api/auth/guard.h"
#include "common/api/read/queries.h"
#include "tests/support/fake_node.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::agent {
namespace {

using nlohmann::json;
using testing::HasSubstr;
using testing::Not;

class AgentEndpoints : public storage::fleet::FleetTest {
 protected:
  void start() {
    context_.reset();
    config_.database.data_dir = std::filesystem::path(path_).parent_path();
    context_.emplace(feature::Context::Parts{node_, config_, path_});
    api_ = start_http_api(*context_).value();
    ASSERT_TRUE(api_->listen("127.0.0.1:0").ok());
  }
  std::string data_file(const char* name) const {
    return std::filesystem::path(path_).replace_filename(name);
  }
  httplib::Client client(const std::string& token = "") const {
    httplib::Client made("127.0.0.1", api_->port());
    made.set_read_timeout(std::chrono::minutes(2));
    if (!token.empty()) made.set_bearer_token_auth(token);
    return made;
  }
  json query(const std::string& text, const std::string& token = "") const {
    return json::parse(client(token).Post("/query", httplib::Params{{"q", text}})->body);
  }
  void store_point(const std::string& database) {
    storage::fleet::Origin origin(*store_, 1);
    origin.define(
        1, 1,
        {"air", {{"_db", FieldType::tag}, {"room", FieldType::tag}, {"t", FieldType::int64}}});
    Samples samples{.stream = 1, .boot = {}, .base = 1'767'268'800'000'000, .rows = Rows(3)};
    samples.rows.begin_row(samples.base);
    samples.rows.add_text(database);
    samples.rows.add_text("hall");
    samples.rows.add_integer(21);
    origin.append({samples});
    origin.flush();
  }

  test::FakeNode node_;
  daemon::NodeConfig config_;
  std::optional<feature::Context> context_;
  api::HttpApi* api_ = nullptr;
};

TEST_F(AgentEndpoints, SayWhereToFindWhatOnlyAGatewayHas) {
  store_point("home");
  config_.http_anonymous_writes = true;
  start();
  for (const char* path : {"/", "/v1/session", "/v1/corrections", "/query?q=SELECT+*+FROM+air"})
    EXPECT_THAT(client().Get(path)->body, HasSubstr("runs `dunlin-gateway`")) << path;
  EXPECT_THAT(client().Post("/v1/inputs")->body, HasSubstr("runs `dunlin-gateway`"));
  const auto sql = [&](const char* text) {
    return client().Post("/v1/sql", json{{"sql", text}}.dump(), "application/json")->body;
  };
  EXPECT_THAT(sql("DELETE FROM air"), HasSubstr("an agent does not correct readings"));
  EXPECT_THAT(sql("DELETE FROM stock"), HasSubstr("no_tables"));
}

TEST_F(AgentEndpoints, AnAgentThatHadUsersStaysClosed) {
  start();
  EXPECT_EQ(client().Get("/v1/nodes")->status, 200);
  for (const char* text : {R"({"users": []})", "damaged"}) {
    std::ofstream(data_file("users.json")) << text;
    start();
    for (const char* token : {"", "dunlin-session_0123"}) {
      for (const char* path : {"/v1/nodes", "/metrics", "/", "/query?q=SELECT+1"}) {
        const auto refused = client(token).Get(path);
        EXPECT_EQ(refused->status, 401) << path;
        EXPECT_THAT(refused->body, HasSubstr("`dunlin token add NAME --read`"));
        EXPECT_THAT(refused->body, Not(HasSubstr("dunlin-gateway"))) << "this may be an address";
      }
      EXPECT_EQ(client(token).Post("/write?db=home", "air t=1", "text/plain")->status, 401);
    }
  }
}

TEST_F(AgentEndpoints, DoNotAdviseToDeleteTheFileThatKeepsThemClosed) {
  std::ofstream(data_file("users.json")) << "damaged";
  start();
  const auto problems = context_->status().problems;
  const auto damaged = std::ranges::find(problems, "file_damaged", &Problem::code);
  ASSERT_NE(damaged, problems.end());
  EXPECT_THAT(damaged->advice, HasSubstr(R"(write {"users": []} into it)"));
}

TEST_F(AgentEndpoints, TakeTheTokensOfFormerUsersUnlessTheseHadLostTheirRights) {
  std::ofstream(data_file("users.json"))
      << R"({"users": [{"name": "ada", "role": "administrator", "generation": "2"}]})";
  start();
  const auto status_with = [&](const char* name, const char* by, const char* generation) {
    const api::AccessToken token{.name = name, .read = true, .by = by, .generation = generation};
    return client(api_->guard().tokens().add(token).value()).Get("/v1/nodes")->status;
  };
  EXPECT_EQ(status_with("of-the-socket", "root", ""), 200);
  EXPECT_EQ(status_with("of-a-user", "ada", "2"), 200);
  EXPECT_EQ(status_with("of-a-demoted-user", "ada", "1"), 401);
  EXPECT_EQ(status_with("of-a-removed-user", "eve", "2"), 401);
}

TEST_F(AgentEndpoints, AnswerWhatWritersOfInfluxDbAskAtTheirStart) {
  store_point("stored/weekly");
  start();
  const std::string writer = api_->guard().tokens().add({"telegraf", false, true}).value();
  const std::string both = api_->guard().tokens().add({"iobroker", true, true}).value();
  for (const char* text : {R"(CREATE DATABASE "a \"b")", " create  database Home; "})
    EXPECT_EQ(query(text, both), json::parse(R"({"results":[{"statement_id":0}]})")) << text;
  EXPECT_FALSE(query("CREATE DATABASE cpu", writer)["results"][0].contains("error"));
  const auto values = [&](const char* text, const std::string& token) {
    return query(text, token)["results"][0]["series"][0]["values"].dump();
  };
  EXPECT_EQ(values("show databases", both), R"([["Home"],["a \"b"],["stored"]])");
  EXPECT_EQ(values("SHOW DATABASES;", writer), R"([["cpu"],["stored"]])");
  EXPECT_EQ(values(R"(show retention policies on "Home")", both),
            R"([["autogen","0s","168h0m0s",1,true]])");
  EXPECT_THAT(client(writer).Get("/api/v2/buckets?name=boat")->body, HasSubstr(R"("name":"boat")"));
  const auto keys = [&](const std::string& function) {
    const json flux{{"query", "import \"influxdata/influxdb/schema\" schema." + function +
                                  "(bucket: \"stored\")"}};
    return client(both).Post("/api/v2/query", flux.dump(), "application/json")->body;
  };
  EXPECT_THAT(keys("tagKeys"), testing::EndsWith("_value\r\n,,0,\"room\"\r\n\r\n"));
  EXPECT_THAT(keys("fieldKeys"), testing::EndsWith("_value\r\n,,0,\"t\"\r\n\r\n"));
}

TEST_F(AgentEndpoints, RefuseAllOtherInfluxQlAsAWhole) {
  start();
  for (const char* text :
       {"CREATE DATABASE a; SELECT * FROM b", "CREATE DATABASE a WITH DURATION 1d",
        "CREATE DATABASE", "CREATE DATABASE \"a", "CREATE DATABASE \"a\\", "CREATE DATABASE a-b",
        "CREATE DATABASEa", "SHOW DATABASES LIMIT 1", "SHOW MEASUREMENTS", "DROP DATABASE a"})
    EXPECT_THAT(query(text).value("error", ""), HasSubstr("no InfluxQL")) << text;
  EXPECT_EQ(query("SHOW DATABASES")["results"][0]["series"][0]["values"].dump(), R"([["dunlin"]])");
}

}  // namespace
}  // namespace dunlin::agent
