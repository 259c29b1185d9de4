// Feeds sparse streams, and summaries of withheld readings, to PostgreSQL and ClickHouse.
#include "gateway/sinks/batch.h"
#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/clickhouse.h"
#include "tests/support/postgres.h"

namespace dunlin::test {
namespace {

class SpecialStreamsInSink : public FedByGateway {
 protected:
  using Ask = std::function<std::string(const std::string&)>;

  void expect_both(const EngineServer& server, const Ask& sql) {
    fleet_.emplace(Fleet::secure().value());
    gateway_ = &fleet_->add_gateway({.manages = true, .more = sink_section(server)});
    agent_ = &fleet_->add_agent("north");
    DUNLIN_ASSERT_OK(fleet_->start());
    ASSERT_NO_FATAL_FAILURE(expect_sparse_stream(sql));
    ASSERT_NO_FATAL_FAILURE(expect_summaries(sql));
    const Member::Printed check = gateway_->dunlin({"sink", "check"});
    EXPECT_EQ(check.code, 0) << check.text;
  }

 private:
  // Each of 100 sensors has ten fields of its own. The field fN has the value N.
  void expect_sparse_stream(const Ask& sql) {
    std::string lines;
    for (int n = 0; n < 1000; ++n) {
      const std::string text = std::to_string(n);
      lines += n % 10 == 0 ? "wide,sensor=s" + text + " " : ",";
      lines += "f" + text + "=" + text + (n % 10 == 9 ? "i 1780272000000000000\n" : "i");
    }
    ASSERT_TRUE(write(lines));
    ASSERT_TRUE(eventually([&] { return reports("columns_per_device"); }));
    gateway_->configure(
        [](Member::Options& options) { options.more += "columns_per_device = 2000\n"; });
    DUNLIN_ASSERT_OK(gateway_->reload());
    EXPECT_SOON(sql("SELECT count(*) FROM dunlin.stream_wide"), "100");
    for (int n = 0; n < 1000; n += 111) {
      const std::string text = std::to_string(n);
      EXPECT_EQ(sql("SELECT sensor FROM dunlin.stream_wide WHERE f" + text + " = " + text),
                "s" + std::to_string(n - n % 10));
    }
    // This write of a stored point has another definition.
    ASSERT_TRUE(write("wide,sensor=s990 f999=1i,f0=7i 1780272000000000000\n"));
    EXPECT_SOON(sql("SELECT sum(f0) FROM dunlin.stream_wide"), "7");
    EXPECT_EQ(sql("SELECT sum(f998) FROM dunlin.stream_wide"), "998");
  }

  void expect_summaries(const Ask& sql) {
    constexpr int kReadings = 2000;
    // The spare bytes depend on the days that are left, so the month has just begun.
    const int day = std::min(std::stoi(utc_text(utc_now()).substr(8, 2)), 28);
    Member& pump = fleet_->add_agent(
        "pump",
        {.more = "[link]\nbudget = '500kB/month'\nbilling_day = " + std::to_string(day) + "\n"});
    DUNLIN_ASSERT_OK(fleet_->start());
    // Both batches have a summary of the same series and period. Neither replaces the other.
    std::mt19937_64 random(1);
    for (int n = 0; n < kReadings;) {
      std::string lines;
      for (const int end = n + kReadings / 2; n < end; ++n) {
        lines += "air,room=hall n=" + std::to_string(n) +
                 "i,noise=" + std::to_string(random() >> 4) + "i " +
                 std::to_string(hour_ago_ * 1'000'000 + n) + "000\n";
      }
      ASSERT_EQ(http_post(pump.http_port(), "/write?db=home", lines).value().status, 204);
      ASSERT_TRUE(eventually(
          [&] { return gateway_->dunlin({"command", "run", "pump", "flush"}).code == 0; }));
      EXPECT_SOON(
          std::to_string(gateway_->sql_integer("SELECT sum(count) FROM series('air', 'n', '1h')")),
          std::to_string(n));
    }
    for (const std::string field : {"n.count", "n.min", "n.max", "n.sum"}) {
      const std::int64_t sum =
          gateway_->sql_integer("SELECT sum(\"" + field + "\") FROM \"stream_@summary/air\"");
      EXPECT_GT(sum, 0);
      EXPECT_SOON(sql("SELECT sum(" + gateway::column_of_field(field) + ") FROM dunlin.stream_" +
                      gateway::identifier("@summary/air") + " WHERE room = 'hall'"),
                  std::to_string(sum));
    }
  }
};

TEST_F(SpecialStreamsInSink, ReachPostgres) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  ASSERT_NO_FATAL_FAILURE(
      expect_both(server, [&](const std::string& text) { return server.sql(text); }));
  EXPECT_EQ(server.sql("SELECT sum(f999) FROM dunlin.stream_wide"), "1");

  // A table of PostgreSQL has at most 1600 columns. It takes a second writer to exceed them.
  std::string lines;
  for (int n = 1000; n < 1600; ++n)
    lines += "wide,sensor=s" + std::to_string(n) + " f" + std::to_string(n) + "=1i\n";
  ASSERT_EQ(http_post(gateway_->http_port(), "/write?db=home", lines).value().status, 204);
  EXPECT_TRUE(eventually([&] { return reports("1600 columns"); }));
}

TEST_F(SpecialStreamsInSink, ReachClickHouse) {
  ClickHouseServers servers(ClickHouseServers::Shape::single);
  DUNLIN_START_ENGINE(servers);
  expect_both(servers, [&](const std::string& text) { return servers.sql(text); });
}

}  // namespace
}  // namespace dunlin::test
