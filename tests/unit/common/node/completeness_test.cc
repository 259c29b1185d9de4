#include "common/node/completeness.h"

#include <gmock/gmock.h>

#include <nlohmann/json.hpp>

#include "common/query/query.h"
#include "common/storage/logs/log_file.h"
#include "tests/support/fake_node.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::node {
namespace {

class AnswerCompleteness : public storage::fleet::FleetTest {
 protected:
  using State = replication::PeerState;
  static constexpr UtcMicros kStart = 1'767'268'800'000'000, kMinute = 60'000'000;

  // The device has the entries 1 to 3, which are ten minutes apart.
  AnswerCompleteness() : origin_(*store_, 1) {
    origin_.define(1, 1, {"air", {{"t", FieldType::int64, "Cel", 0}}});
    for (std::int64_t i = 0; i < 3; ++i) {
      origin_.append({storage::fleet::integers(1, {{kStart + 10 * i * kMinute, {i}}})});
      origin_.flush();
    }
    query::Reader reader = query::Reader::open(path_).value();
    EXPECT_TRUE(reader.query("SELECT * FROM air").ok());
    const LogId log = reader.catalog().logs().at(0).log;
    node_.told.now.utc = kStart + 60 * kMinute;
    node_.told.broker.connected = true;
    node_.told.nodes.push_back(
        {.node = log.node, .name = "pond", .state = State::up, .live = true});
    device().logs = {{.log = log.control(), .held_entries = 2},
                     {.log = log, .head = 3, .proven = 3}};
  }
  replication::NodeStatus& device() { return node_.told.nodes.front(); }

  nlohmann::json between(UtcMicros first_minute, UtcMicros last_minute) {
    query::Reader reader = query::Reader::open(path_).value();
    const series::Value range[] = {kStart + first_minute * kMinute, kStart + last_minute * kMinute};
    EXPECT_TRUE(reader.query("SELECT t FROM air WHERE time BETWEEN ? AND ?", range).ok());
    const auto missing = MissingReadingsWatch(node_, path_, Role::gateway).get();
    return nlohmann::json::parse(
        Completeness(*missing, reader.catalog(), reader.read_set()).to_json());
  }

  storage::fleet::Origin origin_;
  test::FakeNode node_;
};

TEST_F(AnswerCompleteness, MissingEntriesLieBetweenTheirNeighbours) {
  EXPECT_EQ(between(0, 60)["complete"], true);
  device().logs[1].missing.insert(Interval{2, 2});
  EXPECT_EQ(between(5, 6)["behind"], 1);
  EXPECT_EQ(between(5, 6)["may_change_from_us"], kStart);
  EXPECT_EQ(between(-10, 0)["complete"], true);
  EXPECT_EQ(between(20, 60)["complete"], true);
  device().revoked = true;
  EXPECT_EQ(between(5, 6)["complete"], true);
}

TEST_F(AnswerCompleteness, TheDestroyedEndOfALogLiesBeforeItsSeal) {
  origin_.set_epoch(2);
  origin_.clock_ms = (kStart + 40 * kMinute) / 1000;
  origin_.append(kControlTrack, {Seal{Epoch{1}, kSamplesTrack, 5, {}}});
  origin_.flush(kControlTrack);
  replication::LogStatus& log = device().logs[1];
  log.head = log.proven = 5;
  for (const Seq first : {Seq{4}, Seq{1}}) {
    log.missing.insert(Interval{first, 4});
    log.sealed = false;
    EXPECT_EQ(between(41, 60)["behind"], 1);
    log.sealed = true;
    EXPECT_EQ(between(25, 35)["behind"], 1);
    EXPECT_EQ(between(41, 60)["complete"], true);
  }
}

TEST_F(AnswerCompleteness, CountsEachIncrementalLossOnce) {
  for (const Interval each : {Interval{20, 29}, {3, 6}, {5, 8}, {5, 8}})
    origin_.append(kControlTrack,
                   {Lost{Epoch{1}, kSamplesTrack, {{each.first, each.last, {}, {}, each.size()}}}});
  origin_.flush(kControlTrack);
  device().logs[1].lost_readings = 1;  // makes the watch read the declarations
  EXPECT_EQ(between(0, 60)["lost_readings"], 15);
}

TEST_F(AnswerCompleteness, ALossThatNoReadingFollowsEndsWithItsDeclaration) {
  // The last reading is of 2020, and the fixture writes its entries in 2023.
  origin_.append({storage::fleet::integers(1, {{1'600'000'000'000'000, {7}}})});
  origin_.flush();
  origin_.append(kControlTrack, {Lost{Epoch{1}, kSamplesTrack, {{5, 6, {}, {}, 2}}}});
  origin_.flush(kControlTrack);
  device().logs[1].lost_readings = 2;
  EXPECT_EQ(between(-4 * 365 * 24 * 60, 60)["lost_readings"], 2);
  EXPECT_EQ(between(0, 60)["complete"], true);
}

TEST_F(AnswerCompleteness, ReadingsMayWaitForTheirDefinitions) {
  device().logs[0].proven = 2;
  device().logs[0].head = 3;
  EXPECT_EQ(between(0, 60)["behind"], 1);
  EXPECT_EQ(between(0, 20)["complete"], true);
}

TEST_F(AnswerCompleteness, NamesNoOtherNodeToALimitedClient) {
  const MissingReadings missing{{{.node = "other", .name = "butcher", .any_stream = true}},
                                "Changes of tables from butcher have not all arrived."};
  series::ReadSet everything;
  everything.add({{}, {}, 0, kStart});
  storage::Connection db = storage::open_log_file(path_).value();
  const auto said = [&](const series::DeviceScope& scope) {
    const auto catalog = series::Catalog::load(db, {}, {}, nullptr, scope);
    return Completeness(missing, **catalog, everything).to_json();
  };
  EXPECT_THAT(said({}), testing::HasSubstr("butcher is behind"));
  EXPECT_THAT(said(series::DeviceScope(std::set{device().node.to_string()})),
              testing::Not(testing::HasSubstr("butcher")));
}

TEST_F(AnswerCompleteness, ARetainedAnnouncementProvesNothing) {
  device().live = false;
  EXPECT_EQ(between(0, 60)["silent"], 1);
  EXPECT_EQ(between(0, 60)["may_change_from_us"], kStart + 20 * kMinute);
  EXPECT_EQ(between(0, 20)["complete"], true);
}

TEST_F(AnswerCompleteness, ASilentDeviceCostsNoScanOfOtherLogs) {
  open_as_gateway();
  device().live = false;
  // The watch has its own connection, which only an extension can observe.
  static int scanned_rows = 0, statements = 0;
  const auto observe = +[](sqlite3* db, char**, const sqlite3_api_routines*) {
    const auto count = [](unsigned, void*, void* ended, void*) {
      auto* const statement = static_cast<sqlite3_stmt*>(ended);
      if (std::string_view(sqlite3_sql(statement)).find("log_spans") == std::string::npos) return 0;
      statements += 1;
      scanned_rows += sqlite3_stmt_status(statement, SQLITE_STMTSTATUS_FULLSCAN_STEP, 1);
      return 0;
    };
    return sqlite3_trace_v2(db, SQLITE_TRACE_PROFILE, count, nullptr);
  };
  sqlite3_auto_extension(reinterpret_cast<void (*)()>(observe));
  const auto missing = MissingReadingsWatch(node_, path_, Role::gateway).get();
  sqlite3_cancel_auto_extension(reinterpret_cast<void (*)()>(observe));
  EXPECT_EQ(missing->gaps.at(0).after, kStart + 20 * kMinute);
  EXPECT_GT(statements, 0);
  EXPECT_EQ(scanned_rows, 0);
}

TEST_F(AnswerCompleteness, AClockThatIsBehindHidesNoOutage) {
  device().state = State::down;
  device().last_live = kStart + 55 * kMinute;
  EXPECT_EQ(between(25, 30)["complete"], true);
  device().skew = -std::chrono::minutes(35);
  EXPECT_EQ(between(25, 30)["silent"], 1);
}

TEST_F(AnswerCompleteness, AForecastHidesNoOutage) {
  device().state = State::down;
  replication::LogStatus& log = device().logs[1];
  log.complete_until = kStart + 21 * kMinute;
  // The time of the first forecast has come by now.
  for (const UtcMicros minute : {50, 1440}) {
    origin_.append({storage::fleet::integers(1, {{kStart + minute * kMinute, {0}}})});
    origin_.flush();
    log.head = log.proven += 1;
    EXPECT_EQ(between(25, 30)["silent"], 1);
    EXPECT_EQ(between(0, 20)["complete"], true);
  }
  device().state = State::up;
  log.missing.insert(Interval{6, 9});
  EXPECT_EQ(between(25, 30)["behind"], 1);
}

TEST_F(AnswerCompleteness, ADeviceWithAScheduleIsNeitherSilentNorUpToDate) {
  device().silence_max = std::chrono::hours(1);
  for (const State state : {State::up, State::asleep}) {
    device().state = state;
    EXPECT_EQ(between(0, 60)["silent"], 0);
    EXPECT_EQ(between(0, 60)["gaps"][0]["kind"], "scheduled");
    EXPECT_EQ(between(0, 60)["may_change_from_us"], kStart + 20 * kMinute);
    EXPECT_EQ(between(0, 20)["complete"], true);
  }
}

TEST_F(AnswerCompleteness, AMicrocontrollerIsCompleteWhileItKeepsItsSchedule) {
  replication::NodeStatus::Protocol micro;
  micro.capabilities = {"micro"};
  device().speaks = std::make_shared<replication::NodeStatus::Protocol>(micro);
  device().silence_max = std::chrono::hours(1);
  for (const State state : {State::up, State::asleep}) {
    device().state = state;
    EXPECT_EQ(between(0, 60)["complete"], true);
  }
  device().state = State::down;
  EXPECT_EQ(between(0, 60)["coded_warnings"][0]["code"], "incomplete");
}

TEST_F(AnswerCompleteness, ListsOnlyAFewOfManyDevices) {
  for (unsigned i = 1; i < 10'000; ++i) {
    NodeId id;
    id.bytes[0] = static_cast<std::uint8_t>(i);
    id.bytes[1] = static_cast<std::uint8_t>(i >> 8);
    node_.told.nodes.push_back({.node = id, .name = "d" + std::to_string(i)});
  }
  const nlohmann::json said = between(0, 60);
  EXPECT_EQ(said["gaps"].size(), 20U);
  EXPECT_EQ(said["note"],
            "The answer is complete for 1 of 10000 devices. d1 is silent. d2 is silent. d3 is "
            "silent. 9996 more devices are silent. Readings of any time may still arrive.");
}

TEST_F(AnswerCompleteness, MissingChangesOfAGatewayMayBeCorrections) {
  device().logs.push_back({.log = {device().node, Epoch{1}, kTablesTrack}});
  device().logs.back().missing.insert(Interval{1, 1});
  EXPECT_EQ(between(0, 60)["complete"], true);
  device().role = Role::gateway;
  device().state = State::down;
  EXPECT_NE(between(0, 5)["note"].dump().find("may lack corrections"), std::string::npos);
}

TEST_F(AnswerCompleteness, NobodyAwaitsTheBacklogThatARevokedDeviceNeverSent) {
  device().revoked = true;
  device().logs[1].missing.insert(Interval{1, 2});
  node_.told.nodes.push_back({.node = NodeId{{77}}, .name = "second", .role = Role::gateway});
  const Revoke revoke{device().node,
                      {{Epoch{1}, kSamplesTrack, 3, {}}, {Epoch{1}, kSamplesTrack, 0, {}}}};
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc{1}, revoke}}}).ok());
  EXPECT_EQ(between(0, 60)["behind"], 0);
}

TEST_F(AnswerCompleteness, ARevocationTellsWhichEntriesAreStillToCome) {
  device().revoked = true;
  NodeId peer;
  peer.bytes[0] = 77;
  node_.told.nodes.push_back({.node = peer, .name = "second", .role = Role::gateway});
  const Revoke revoke{device().node,
                      {{Epoch{1}, kSamplesTrack, 5, {}}, {Epoch{1}, kSamplesTrack, 1, {}}}};
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc{1}, revoke}}}).ok());
  EXPECT_EQ(between(0, 60)["behind"], 1);
  EXPECT_EQ(between(0, 20)["behind"], 0);
  replication::LogStatus& log = device().logs[1];
  log.head = 9;
  log.missing.insert(Interval{6, 9});  // invalid
  log.missing.insert(Interval{2, 2});  // no gateway has it
  EXPECT_EQ(between(0, 60)["behind"], 0);
  log.missing.insert(Interval{4, 4});
  EXPECT_EQ(between(0, 60)["behind"], 1);
}

}  // namespace
}  // namespace dunlin::node
