// Rules of retention through the command line and InfluxQL, with real programs.
//
// check: medium -- RetentionCommand.AGateway*
#include <gmock/gmock.h>

#include <filesystem>

#include "common/base/time/wall_clock.h"
#include "common/client/node_client.h"
#include "tests/support/lone_gateway.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

using test::eventually;
using test::Member;
using testing::HasSubstr;

int write_points(const Member& gateway, const std::string& lines,
                 const std::string& path = "/write?db=home") {
  return test::http_post(gateway.http_port(), path, lines).value().status;
}

std::string ask_influxql(const Member& gateway, const std::string& statement,
                         const std::string& more = "") {
  const std::string path = "/query?db=home&epoch=ns&q=" + client::escaped(statement) + more;
  return test::http_post(gateway.http_port(), path, "").value().body;
}

bool comes_to_count(const Member& gateway, const std::string& stream, std::int64_t count) {
  const std::vector<SqlValues> wanted{{count}};
  return eventually([&] { return gateway.sql("SELECT count(*) FROM " + stream).rows == wanted; },
                    std::chrono::minutes(1));
}

bool comes_to_answer(const Member& gateway, const std::string& path, const std::string& part) {
  return eventually([&] { return gateway.get(path).body.find(part) != std::string::npos; },
                    std::chrono::minutes(1));
}

TEST(RetentionCommand, PreviewsExpiresAndSparesARenamedStream) {
  const test::TempDir folder;
  Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_EQ(write_points(gateway, "volts v=1 1000\nvolts v=2\nenergy v=3 1000"), 204);
  const auto set = [&](const char* streams, const char* raw, const char* flag) {
    return gateway.dunlin({"retention", "set", streams, "--raw", raw, "--strict", flag}).text;
  };
  EXPECT_THAT(set("volt*", "90d", "--dry-run"), HasSubstr("about 1 raw reading,"));
  EXPECT_THAT(set("vlot*", "90d", "--dry-run"), HasSubstr("No stream matches"));
  EXPECT_THAT(set("volt*", "6m", "--yes"), HasSubstr("such as 90d"));
  EXPECT_THAT(set("volt*", "90d", "--hourly=1d"), HasSubstr("at least as long"));
  EXPECT_THAT(gateway.dunlin({"retention", "list"}).text, HasSubstr("no rules"));

  EXPECT_THAT(set("volt*", "1s", "--yes"), HasSubstr("is set"));
  ASSERT_EQ(gateway.dunlin({"stream", "rename", "energy", "volt_hours", "--yes"}).code, 0);
  ASSERT_EQ(write_points(gateway, "volts v=4"), 204);
  EXPECT_TRUE(comes_to_count(gateway, "volts", 0));
  EXPECT_TRUE(comes_to_answer(gateway, "/v1/status", "retention_renamed"));
  EXPECT_TRUE(comes_to_count(gateway, "volt_hours", 1));
  EXPECT_THAT(gateway.dunlin({"stream", "list"}).text,
              HasSubstr("raw 1s (strict), hourly forever"));
  EXPECT_THAT(gateway.dunlin({"fleet", "gaps"}).text,
              testing::ContainsRegex("volts .* 3 +age +rollups"));
  EXPECT_TRUE(comes_to_answer(gateway, "/metrics", "dunlin_rolled_up_readings{reason=\"age\"} 3"));

  EXPECT_THAT(set("volt*", "1s", "--yes"), HasSubstr("volt_hours"));
  EXPECT_TRUE(comes_to_count(gateway, "volt_hours", 0));
  EXPECT_EQ(gateway.dunlin({"retention", "remove", "volt*", "--yes"}).code, 0);
  EXPECT_TRUE(comes_to_answer(gateway, "/v1/timeline?kind=retention", "removed"));
}

TEST(RetentionCommand, AGatewayThatWasOffLearnsTheRulesBeforeItDeletes) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  Member& second = fleet.add_gateway({.name = "second"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_EQ(write_points(desk.gateway, "volts v=1 1000\nenergy v=3 1000"), 204);
  ASSERT_TRUE(comes_to_count(second, "energy", 1) && comes_to_count(second, "volts", 1));
  const test::Desk::Words spare{"retention", "set", "energy", "--raw", "forever", "--yes"};
  EXPECT_THAT(second.dunlin(spare).text, HasSubstr("no right to manage"));
  ASSERT_EQ(second.stop(), 0);
  ASSERT_TRUE(desk.does(spare));
  ASSERT_EQ(desk.gateway.stop(), 0);

  std::filesystem::remove(second.data_dir() + "/tables.db");
  second.configure([](Member::Options& options) { options.track_keys = "max_age = '1ms'\n"; });
  DUNLIN_ASSERT_OK(second.start());
  ASSERT_TRUE(comes_to_answer(second, "/metrics", "\ndunlin_compaction_pending 0"));
  EXPECT_TRUE(comes_to_count(second, "volts", 1));
  DUNLIN_ASSERT_OK(desk.gateway.start());
  EXPECT_TRUE(comes_to_count(second, "volts", 0));
  EXPECT_TRUE(comes_to_count(second, "energy", 1));
}

TEST(RetentionPolicies, KeepTheirPointsApartAndNeedAnOperator) {
  const test::TempDir folder;
  Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  const auto ask = [&](const std::string& statement) { return ask_influxql(gateway, statement); };
  ASSERT_EQ(write_points(gateway, "tank v=1 0"), 204);
  EXPECT_THAT(ask("CREATE DATABASE home WITH DURATION 1d"), HasSubstr("already exists"));
  EXPECT_THAT(ask("ALTER RETENTION POLICY typo ON home DEFAULT"), HasSubstr("not found"));
  EXPECT_THAT(ask("CREATE RETENTION POLICY month ON home DURATION 30d REPLICATION 1 DEFAULT;"
                  "SHOW RETENTION POLICIES"),
              HasSubstr(R"(1,false],["month","720h0m0s","168h0m0s",1,true])"));
  ASSERT_EQ(write_points(gateway, "tank v=2 0"), 204);
  ASSERT_EQ(write_points(gateway, "tank v=3 1000", "/api/v2/write?bucket=home/month"), 204);
  EXPECT_THAT(ask("SELECT v FROM tank"), HasSubstr("[[0,2],[1000,3]]"));
  EXPECT_THAT(ask("SELECT v FROM autogen.tank"), HasSubstr("[[0,1]]"));
  EXPECT_THAT(gateway.dunlin({"retention", "list", "-o", "csv"}).text,
              HasSubstr("*,home/month,30d,forever,1,fleet"));
  EXPECT_THAT(ask("ALTER RETENTION POLICY autogen ON home DEFAULT; SELECT v FROM tank"),
              HasSubstr("[[0,1]]"));
  EXPECT_THAT(ask("DROP RETENTION POLICY month ON home; SHOW RETENTION POLICIES"),
              testing::Not(HasSubstr("month")));
  EXPECT_TRUE(comes_to_count(gateway, "tank", 1));

  const auto import = [&](const std::string& policy) {
    const std::string file = folder.write(
        "old.lp",
        "# DML\n# CONTEXT-DATABASE:old\n# CONTEXT-RETENTION-POLICY:" + policy + "\nm v=7 0\n");
    return gateway.dunlin({"reading", "import", file, "--default-policy", policy}).text;
  };
  ask("CREATE RETENTION POLICY week ON old DURATION 7d DEFAULT");
  EXPECT_THAT(import("week"), HasSubstr("1 reading was stored"));
  EXPECT_THAT(import("year"), HasSubstr("would be merged"));
  for (const std::string source : {"old.week.m", "old..m"})
    EXPECT_THAT(ask("SELECT v FROM " + source), HasSubstr("[[0,7]]"));

  const std::string printed = gateway.dunlin({"token", "add", "ha", "--write"}).text;
  const std::size_t at = printed.find("dunlin_");
  ASSERT_NE(at, printed.npos) << printed;
  const std::string token = "&p=" + printed.substr(at, printed.find('\n', at) - at);
  gateway.configure([](Member::Options& options) { options.anonymous_writes = false; });
  DUNLIN_ASSERT_OK(gateway.reload());
  ASSERT_EQ(write_points(gateway, "tank v=4", "/write?db=home" + token), 204);
  EXPECT_THAT(ask_influxql(gateway, "CREATE DATABASE new WITH DURATION 1d", token),
              HasSubstr("error"));
  const auto listed = gateway.dunlin({"sql", "SELECT * FROM fleet_retention"});
  EXPECT_EQ(listed.code, 0);
  EXPECT_THAT(listed.text, testing::Not(HasSubstr("new")));
}

TEST(RetentionPolicies, TheStatusNamesRulesThatMissTheirReadings) {
  const test::TempDir folder;
  Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_EQ(write_points(gateway, "tank v=1 0"), 204);
  ASSERT_EQ(gateway.dunlin({"retention", "set", "volts", "--raw", "1s", "--yes"}).code, 0);
  EXPECT_TRUE(comes_to_answer(gateway, "/v1/status", "bad_configuration"));

  ask_influxql(gateway, "CREATE RETENTION POLICY month ON home DURATION 30d REPLICATION 1 DEFAULT");
  EXPECT_THAT(gateway.get("/v1/status").body, testing::Not(HasSubstr("no_effect")));
  // Points of the policy's first minute do not count.
  ASSERT_TRUE(gateway.say("volts,_db=home v=2 " + std::to_string(utc_now() + 120'000'000) + "\n"));
  EXPECT_TRUE(comes_to_answer(gateway, "/v1/status", "no_effect"));
  EXPECT_TRUE(eventually([&] {
    return gateway.get("/v1/status").body.find("bad_configuration") == std::string::npos;
  }));
}

TEST(RetentionPolicies, NoWriterRedirectsOrBlocksThem) {
  const test::TempDir folder;
  Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_EQ(write_points(gateway, "tank v=1 0"), 204);
  ASSERT_EQ(write_points(gateway, "", "/v1/imports?db=home&policy=short"), 200);
  ASSERT_EQ(write_points(gateway, R"({"stream":"plain","v":1})", "/v1/readings?stream=plain"), 200);
  ASSERT_TRUE(comes_to_count(gateway, "plain", 1));
  const std::string rest = " RETENTION POLICY short ON home DURATION 1h";
  EXPECT_THAT(ask_influxql(gateway, "ALTER" + rest), HasSubstr("not found"));
  EXPECT_THAT(ask_influxql(gateway, "CREATE" + rest), HasSubstr("stay in autogen"));
  EXPECT_THAT(gateway.dunlin({"retention", "list", "-o", "csv"}).text,
              HasSubstr("*,home/short,1h"));
  EXPECT_THAT(
      ask_influxql(gateway,
                   "CREATE DATABASE other WITH DURATION 30d; DROP RETENTION POLICY short ON home"),
      testing::Not(HasSubstr("error")));
}

}  // namespace
}  // namespace dunlin
