// Writes points again and again, and lets the first writes reach the output last.
#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/clickhouse.h"
#include "tests/support/postgres.h"

namespace dunlin::test {
namespace {

class PointsInSink : public FedByGateway {
 protected:
  static constexpr std::int64_t kFirstSecond = 1'780'272'000;  // 2026-06-01

  // Writes random points, of which most have the series and time of an earlier one.
  void write_points(int count) {
    std::map<std::string, std::string> lines;  // by database
    for (int i = 0; i < count; ++i) {
      const std::string database = pick(2) == 0 ? "home" : "shop";
      const std::string series =
          "air,_db=" + database + (pick(2) == 0 ? "" : ",room=r" + std::to_string(pick(2)));
      const int second = pick(5), nanos = pick(2) * 7, fields = 1 + pick(3);
      std::string values;
      for (const int field : {0, 1}) {
        if ((fields >> field & 1) == 0) continue;
        const std::string name = field == 0 ? "t" : "h";
        const int value = pick(1000);
        values += "," + name + "=" + std::to_string(value) + "i";
        values_[name][series + " " + std::to_string(second * 1000 + nanos)] = value;
      }
      lines[database] += series + " " + values.substr(1) + " " +
                         std::to_string(kFirstSecond + second) + "00000000" +
                         std::to_string(nanos) + "\n";
    }
    for (const auto& [database, text] : lines)
      ASSERT_EQ(http_post(agent_->http_port(), "/write?db=" + database, text).value().status, 204);
    // Readings that are not points all stay.
    post({{"stream", "air"},
          {"columns", {"time", "t"}},
          {"rows", nlohmann::json::array({{kFirstSecond * 1'000'000, 1}})}});
    values_["t"][std::to_string(writes_)] = 1;
    writes_ += count + 1;
  }

  // Returns the number and the sum of a field's values.
  std::string expected(const std::string& field) {
    int sum = 0;
    for (const auto& [point, value] : values_[field]) sum += value;
    return std::to_string(values_[field].size()) + "|" + std::to_string(sum);
  }

  void restart_gateway(const std::function<void(Member::Options&)>& change) {
    ASSERT_EQ(gateway_->stop(), 0);
    gateway_->configure(change);
    DUNLIN_ASSERT_OK(gateway_->start());
    ASSERT_TRUE(await_metric("up", 1));
  }

  // The sink begins after the first writes, and gets them last through a replay.
  void feed(const EngineServer& server) {
    auto broker = Mosquitto::start();
    ASSERT_TRUE(broker.ok()) << broker.error().message();
    fleet_.emplace(*std::move(broker));
    gateway_ = &fleet_->add_gateway();
    agent_ = &fleet_->add_agent("north");
    DUNLIN_ASSERT_OK(fleet_->start());
    write_points(100);
    ASSERT_TRUE(eventually([&] { return gateway_->readings() > 0; }));
    ASSERT_EQ(fleet_->converge(), "");
    restart_gateway([&](Member::Options& options) { options.more = sink_section(server); });
    write_points(40);
    ASSERT_TRUE(await_metric("readings_total", 41));
    write_points(40);
    ASSERT_TRUE(await_metric("readings_total", 82));
    ASSERT_EQ(gateway_->dunlin({"sink", "replay", "store", "--from", "2020-01-01"}).code, 0);
    ASSERT_TRUE(await_metric("readings_total", writes_));
  }

  void expect_history() {
    EXPECT_EQ(gateway_->dunlin({"sink", "check"}).code, 0)
        << gateway_->dunlin({"sink", "check"}).text;
    restart_gateway([](Member::Options& options) { options.track_keys = "max_age = \"1s\"\n"; });
    ASSERT_TRUE(eventually([&] { return gateway_->readings() == 0; }, std::chrono::seconds(60)));
    const nlohmann::json answer =
        gateway_->get_json("/v1/series?stream=air&bucket=1m&values=count,sum&group_by=");
    std::map<std::string, std::string> found;
    for (const nlohmann::json& row : answer.value("rows", nlohmann::json::array()))
      found[row[3]] = row[4].dump() + "|" + std::to_string(row[5].get<int>());
    EXPECT_EQ(found, (decltype(found){{"h", expected("h")}, {"t", expected("t")}})) << answer;
  }

  int writes_ = 0;

 private:
  int pick(std::uint32_t choices) { return static_cast<int>(random_() % choices); }

  std::mt19937 random_{1};
  std::map<std::string, std::map<std::string, int>> values_;  // by field and point
};

TEST_F(PointsInSink, PostgresKeepsTheLastValueOfEachField) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  ASSERT_NO_FATAL_FAILURE(feed(server));
  EXPECT_EQ(server.sql("SELECT count(t), sum(t) FROM dunlin.stream_air"), expected("t"));
  EXPECT_EQ(server.sql("SELECT count(h), sum(h) FROM dunlin.stream_air"), expected("h"));
  EXPECT_EQ(server.sql("SELECT count(*) FROM dunlin.stream_air WHERE num_nonnulls(t, h) = 0"), "0");
  ASSERT_EQ(gateway_->dunlin({"sink", "replay", "store", "--from", "2020-01-01", "--again"}).code,
            0);
  ASSERT_TRUE(await_metric("readings_total", 2 * writes_));
  EXPECT_EQ(server.sql("SELECT count(t), sum(t) FROM dunlin.stream_air"), expected("t"));
  expect_history();
}

TEST_F(PointsInSink, ClickHouseAnswersWithTheLastValueOfEachField) {
  ClickHouseServers servers(ClickHouseServers::Shape::two_shards, "settle = \"2s\"\n");
  DUNLIN_START_ENGINE(servers);
  ASSERT_NO_FATAL_FAILURE(feed(servers));
  // The inner query is that of docs/reference/sinks.md.
  EXPECT_EQ(servers.sql("SELECT concat(toString(count()), '|', toString(sum(last_t))) FROM ("
                        "SELECT time__us, argMax(h, (assumeNotNull(dunlin__logged), seq, row))"
                        " AS last_t FROM dunlin.stream_air WHERE isNotNull(h)"
                        " GROUP BY node, time__us, field___db__, room, field___ns__)"),
            expected("h"));
  expect_history();
}

TEST_F(PointsInSink, TheStatusNamesOutputsThatKeepAReplacedValue) {
  const TempDir folder;
  const auto files = [&](const std::string& name) {
    return "type = 'files'\nfolder = '" + folder.file(name) + "'\n";
  };
  // Only `store` and `samples` have the stream and cannot replace. The servers need not exist.
  ASSERT_NO_FATAL_FAILURE(start_fleet(
      files("store") + "[[sink]]\nname = 'narrow'\nstreams = 'sea'\n" + files("narrow") +
      "[[sink]]\nname = 'samples'\ntype = 'prometheus'\nurl = 'http://127.0.0.1:1'\n"
      "[[sink]]\nname = 'rows'\ntype = 'postgresql'\nurl = 'postgresql://127.0.0.1:1/x'\n"));
  restart_gateway([&](Member::Options& options) {
    options.environment = {"DUNLIN_TEST_PACK_FILE=" + folder.file("pack")};
  });
  const auto named = [&] {
    std::string names;
    for (const std::string name : {"store", "narrow", "samples", "rows", "later"})
      names += reports(name + " may keep earlier values") ? name + " " : "";
    return names;
  };
  const auto named_after = [&](const std::string& fields) {
    EXPECT_EQ(
        http_post(gateway_->http_port(), "/write?db=home", "air " + fields + " 1780272000000000000")
            .value()
            .status,
        204);
    const std::string request = folder.write("pack", "");
    EXPECT_TRUE(eventually([&] { return !std::filesystem::exists(request); }));
    return named();
  };
  EXPECT_EQ(named_after("t=1.5"), "");
  EXPECT_EQ(named_after("h=2"), "") << "Telegraf writes some points in parts";
  EXPECT_EQ(named_after("t=1.5"), "");
  EXPECT_EQ(named_after("t=3"), "store samples ");
  restart_gateway([&](Member::Options& options) {
    options.more += "[[sink]]\nname = 'later'\n" + files("later");
  });
  ASSERT_TRUE(eventually([&] { return sink_metric(*gateway_, "up", "later") == 1; }));
  EXPECT_SOON(named(), "store samples ");
  EXPECT_EQ(named_after("t=4"), "store samples ") << "the new sink has only the last write";
  ASSERT_EQ(gateway_->dunlin({"sink", "replay", "later", "--from", "2020-01-01"}).code, 0);
  EXPECT_EQ(named(), "store samples later ");
}

}  // namespace
}  // namespace dunlin::test
