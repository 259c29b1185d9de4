#include "gateway/retention/rules.h"

#include <gtest/gtest.h>

#include "tests/support/temp_dir.h"

namespace dunlin::gateway::retention {
namespace {

using std::chrono::days;

std::string raw_of(const RetentionRules& rules, const char* stream,
                   std::optional<std::string_view> database = "", Track track = kSamplesTrack) {
  return series::keep_text(rules.keep(stream, database, track).raw);
}

TEST(RetentionRules, ASpecialCaseWinsAndElseTheLongerRule) {
  EXPECT_EQ(raw_of({}, "volts"), "forever");
  const RetentionRules rules{{{"*", "", {days(365)}},
                              {"volt*", "", {days(7)}},
                              {"volt_main", "", {}},
                              {"*_cellar", "", {days(30)}},
                              {"*", "home/short", {days(2)}},
                              {"*", "home/long", {days(900)}}}};
  EXPECT_EQ(raw_of(rules, "air"), "365d");
  EXPECT_EQ(raw_of(rules, "volt"), "7d");
  EXPECT_EQ(raw_of(rules, "volt_main"), "forever");
  EXPECT_EQ(raw_of(rules, "volt_cellar"), "30d");
  EXPECT_EQ(raw_of(rules, "air", "home/short"), "2d");
  EXPECT_EQ(raw_of(rules, "volts", "home/short"), "7d");
  EXPECT_EQ(raw_of(rules, "volts", std::nullopt), "900d");
  EXPECT_EQ(raw_of(rules, "@summary/volts"), "7d");
  EXPECT_EQ(raw_of(rules, "@reports"), "forever");
  EXPECT_EQ(rules.shortest(), days(2));
}

TEST(RetentionRules, TheFleetWinsOverAStreamAndAStreamOverATrack) {
  RetentionRules rules{local_rules({{.tracks = {{.age_max = days(10)}, {.name = "kept"}},
                                     .stream_tracks = {{"water_*", "kept"}}}})};
  EXPECT_EQ(rules.keep("air", "", kWithheldTrack), (Keep{days(10), {}, true}));
  EXPECT_EQ(raw_of(rules, "air", "", replication::track_of("kept")), "forever");
  EXPECT_EQ(raw_of(rules, "water_cold"), "forever");
  rules.rules.push_back({"*", "", {days(20)}});
  EXPECT_EQ(raw_of(rules, "air") + raw_of(rules, "water_cold"), "20d20d");
}

TEST(RetentionRules, NeitherARenameNorItsUndoNorATypoShortensALife) {
  auto db = storage::Connection::open(":memory:", SQLITE_OPEN_READWRITE).value();
  const auto after = [&](const char* sql) {
    EXPECT_TRUE(db.execute(sql).ok());
    return RetentionRules::read(db);
  };
  EXPECT_FALSE(after(R"sql(
CREATE TABLE dunlin_building AS SELECT 1;
CREATE TABLE fleet_retention(streams, db, raw, hourly, strict, policy, default_since, renames_until,
  requested_by, time);
CREATE TABLE fleet_corrections(id, time, action, streams, details);
INSERT INTO fleet_retention(streams, raw) VALUES ('v*', 5000000), ('a', '90d'), ('b', 90);
INSERT INTO fleet_corrections VALUES ('1', 1, 'rename_stream', '["kwh"]', '{"new_name": "v1"}'),
  ('2', 2, 'rename_stream', '["v1"]', '{"new_name": "v2"}'),
  ('3', 3, 'rename_stream', '["v3"]', '{"new_name": "gas"}'))sql")
                   .ok());
  RetentionRules rules = after("DELETE FROM dunlin_building").value();
  for (const char* stream : {"a", "b", "v2", "gas"}) EXPECT_EQ(raw_of(rules, stream), "forever");
  EXPECT_EQ(rules.shown_name("kwh"), "v2");
  EXPECT_EQ(raw_of(after("UPDATE fleet_retention SET renames_until = 3").value(), "v2"), "5s");
  rules = after("INSERT INTO fleet_corrections VALUES ('4', 4, 'undo', '[]', '3')").value();
  EXPECT_EQ(rules.shown_name("v3"), "v3");
  EXPECT_EQ(raw_of(rules, "v3"), "forever");
}

TEST(RetentionRules, WritesWaitForTheTablesOnlyIfAPolicyRedirectsThem) {
  const test::TempDir folder;
  const std::string log = folder.file("log.db");
  auto db = storage::Connection::open(log, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).value();
  ASSERT_TRUE(db.execute("CREATE TABLE meta(key PRIMARY KEY, value)").ok());
  series::RetentionWatch watch(log);
  EXPECT_TRUE(watch.get_policies().ok());
  ASSERT_TRUE(watch.note_redirection().ok());
  EXPECT_EQ(watch.get_policies().error().code, Errc::backpressure);
}

TEST(RetentionRules, AGatewayThatStartsOrIsCutOffWaitsForTheOthers) {
  node::NodeReport report;
  replication::NodeStatus& peer = report.nodes.emplace_back();
  peer.node.bytes[0] = 1;
  peer.role = Role::gateway;
  CatchUp catch_up;
  const auto waits_after = [&](Duration time) {
    report.now.mono += time;
    return !catch_up.awaited(report).empty();
  };
  EXPECT_TRUE(waits_after({}) && waits_after(days(1)));
  report.broker.connected = true;
  EXPECT_TRUE(waits_after({}) && waits_after(days(1)));
  peer.state = replication::PeerState::up;
  EXPECT_TRUE(waits_after({}));
  EXPECT_FALSE(waits_after(std::chrono::minutes(1)));

  EXPECT_FALSE(waits_after(days(30)));
  peer.state = replication::PeerState::down;
  EXPECT_TRUE(waits_after({}) && waits_after(days(6)));
  EXPECT_TRUE(catch_up.problems(catch_up.awaited(report), std::chrono::minutes(1)).empty());
  EXPECT_EQ(catch_up.problems(catch_up.awaited(report), days(6)).at(0).code, "gateway_missing");
  EXPECT_FALSE(waits_after(days(1)));
  EXPECT_EQ(catch_up.problems("", {}).at(0).code, "gateway_missing");

  peer.revoked = true;
  EXPECT_FALSE(waits_after({}) || waits_after(std::chrono::minutes(1)));
  EXPECT_TRUE(catch_up.problems("", {}).empty());
}

}  // namespace
}  // namespace dunlin::gateway::retention
