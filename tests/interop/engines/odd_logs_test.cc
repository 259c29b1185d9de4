// Runs a sink in this process, on logs that real agents seldom or never write.
#include <gmock/gmock.h>

#include "gateway/sinks/sink.h"
#include "tests/interop/engines/feeding.h"
#include "tests/support/intervals.h"
#include "tests/support/postgres.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage::fleet {
namespace {

class OddLogs : public FleetTest {
 protected:
  void SetUp() override {
    DUNLIN_START_ENGINE(server_);
    auto document = config::Document::parse(test::sink_section(server_), "g.toml", {}).value();
    config_ = gateway::read_sinks(document.root()).at(0);
    sink_.emplace(config_, LogDatabaseOptions{{.data_dir = folder_.path()}});
    origin_.define(1, 1, {"air", {{"n", FieldType::int64}}});
  }
  void run_sink() {
    thread_ = std::jthread([this](const std::stop_token& stop) { sink_->run("gateway", stop); });
  }
  void add(std::int64_t n) {
    origin_.append({integers(1, {{kStart, {n}}})});
    origin_.flush();
  }
  // Repeats the query until it returns `wanted` or the time is up. Returns the last answer.
  std::string await_rows(const std::string& wanted, const std::string& sql = kNumbers) {
    std::string answer;
    test::eventually([&] { return (answer = server_.sql(sql)) == wanted; });
    return answer;
  }

  static constexpr char kNumbers[] =
      "SELECT string_agg(n::text, ' ' ORDER BY seq) FROM dunlin.stream_air";
  test::PostgresServer server_;
  Origin origin_{*store_, ~std::uint64_t{0}};
  gateway::SinkConfig config_;
  std::optional<gateway::Sink> sink_;
  std::jthread thread_;
};

TEST_F(OddLogs, DeletesRowsOfALosingBranchAndOfARevokedDevice) {
  add(1);
  add(2);
  add(3);
  run_sink();
  ASSERT_EQ(await_rows("1 2 3"), "1 2 3");
  origin_.roll_back(1);
  add(20);
  ASSERT_EQ(await_rows("1 20"), "1 20");
  const auto first = store_->oldest(origin_.log(), 1, 1).value();
  const Revoke revoke{origin_.log().node,
                      {{origin_.log().epoch, kSamplesTrack, 1, first.at(0).release.after}}};
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc::of(1, 0), revoke}}}).ok());
  EXPECT_EQ(await_rows("1"), "1");
}

TEST_F(OddLogs, ReadingsWaitForTheirTimeAndTheirStream) {
  Samples provisional = integers(1, {{5 * kSecond, {1}}});
  provisional.boot = 3;
  origin_.append({provisional});
  origin_.flush();
  origin_.append({integers(2, {{kStart, {2}}})});
  origin_.flush();
  add(3);
  run_sink();
  ASSERT_EQ(await_rows("3"), "3");
  origin_.append(kControlTrack, {TimeAnchor{3, "boot", 0, kStart, 0}});
  origin_.define(2, 2, {"air", {{"n", FieldType::int64}, {"unused", FieldType::text}}});
  ASSERT_EQ(await_rows("1 2 3"), "1 2 3");
  EXPECT_EQ(server_.sql("SELECT time FROM dunlin.stream_air WHERE n = 1"),
            "2023-11-14 22:13:25+00");
}

TEST_F(OddLogs, NamesAndValuesOfAHostileDeviceStopNothing) {
  origin_.define(2, 1,
                 {"x\"; DROP SCHEMA dunlin; --",
                  {{"it's\\", FieldType::float64, "'"}, {"value", FieldType::decimal, "", 18}}});
  Samples samples{.stream = 2, .base = 0, .rows = Rows(2)};
  for (const double value : {-std::nan(""), -HUGE_VAL, 5e-324}) {
    samples.rows.begin_row(0);
    samples.rows.add_real(value);
    samples.rows.add_integer(value > 0 ? std::numeric_limits<std::int64_t>::min() : -1);
  }
  origin_.append({samples});
  add(1);
  run_sink();
  ASSERT_EQ(await_rows("1"), "1") << sink_->state().error << sink_->state().problem;
  EXPECT_EQ(
      server_.sql("SELECT \"" + gateway::column_of_field("it's\\") +
                  "\", value FROM dunlin.\"stream_" +
                  gateway::identifier("x\"; DROP SCHEMA dunlin; --") + "\" ORDER BY \"row\""),
      "NaN|-0.000000000000000001\n-Infinity|-0.000000000000000001\n5e-324|-9.223372036854775808");
}

TEST_F(OddLogs, NeitherATakenNameNorAFailingEraseStopsTheSink) {
  add(1);
  run_sink();
  ASSERT_EQ(await_rows("1"), "1");
  server_.sql(
      "CREATE VIEW dunlin.stream_taken AS SELECT 1 AS x; REVOKE DELETE ON dunlin.stream_air FROM "
      "dunlin;"
      " ALTER VIEW dunlin.stream_taken OWNER TO dunlin");
  Origin other(*store_, 1);
  other.define(1, 1, {"taken", {{"n", FieldType::int64}}});
  other.append({integers(1, {{kStart, {7}}})});
  other.flush();
  const auto reports = [&](const char* text) {
    return test::eventually([&] { return sink_->state().problem.find(text) != std::string::npos; });
  };
  EXPECT_TRUE(reports("readings of node wait"));
  ASSERT_TRUE(sink_->replay({{origin_.log(), test::set_of({{1, 1}})}}, true).ok());
  EXPECT_TRUE(reports("cannot delete"));
  add(2);
  EXPECT_EQ(await_rows("1 2"), "1 2");
}

TEST_F(OddLogs, ADamagedSegmentIsReportedAndPassedOver) {
  add(1);
  add(2);
  add(3);
  tamper("UPDATE segments SET body = x'00' WHERE first = 2 AND readings = 1");
  run_sink();
  EXPECT_EQ(await_rows("1 3"), "1 3");
  EXPECT_THAT(sink_->state().problem, testing::HasSubstr("cannot read segment 2..2"));
}

TEST_F(OddLogs, PostgresRefusesABatchWithEntriesThatItHas) {
  const auto logs = gateway::StoredLogs::open(path_, {}).value();
  const auto write_all = [&](const std::string& writer) {
    const auto engine = config_.output.connect({.writer = writer}).value();
    const gateway::StoredLog log = logs->changed(true).value().at(0);
    gateway::Batch batch;
    EXPECT_TRUE(engine->heartbeat(false).ok() && logs->collect({log, log.held}, batch).ok());
    const auto written = engine->write(batch);
    return written.ok() ? "stored" : to_string(written.error().code);
  };
  add(1);
  EXPECT_EQ(write_all("one"), "stored");
  add(2);
  EXPECT_EQ(write_all("other"), "exists");
  EXPECT_EQ(server_.sql(kNumbers), "1");
}

}  // namespace
}  // namespace dunlin::storage::fleet
