// Corrects readings that outputs have already, and compares the outputs with the gateway's SQL.
#include "tests/support/corrections.h"

#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/clickhouse.h"
#include "tests/support/postgres.h"

namespace dunlin::test {
namespace {

using testing::HasSubstr;

class CorrectedSink : public FedByGateway {
 protected:
  using Ask = std::function<std::string(const std::string& sql)>;

  // Takes a reading for each number, in the rooms r0 to r2 and a second apart.
  void take(int from, int to) const {
    std::string lines;
    for (int n = from; n < to; ++n) {
      lines += "air,room=r" + std::to_string(n % 3) + " n=" + std::to_string(n) + "i " +
               std::to_string(hour_ago_ + n) + "000000\n";
    }
    const std::int64_t before = agent_->readings();
    ASSERT_TRUE(agent_->say(lines + "other n=1i\n"));
    ASSERT_TRUE(eventually([&] { return agent_->readings() == before + to - from + 1; }));
  }
  std::string time_of(int n) const { return std::to_string(hour_ago_ + n) + "000000"; }

  static std::string totals_sql(const std::string& table, const std::string& field) {
    return "SELECT room, count(*), count(" + field + "), sum(" + field + ") FROM " + table +
           " GROUP BY room ORDER BY room";
  }
  std::string in_output(const std::string& stream = "air", const std::string& field = "n") const {
    std::string text = ask_(totals_sql("dunlin.stream_" + stream, field));
    std::ranges::replace(text, '\t', '|');
    return text;
  }
  // Waits until the output has what the gateway's SQL shows, and returns that.
  std::string expect_same(const std::string& stream = "air", const std::string& field = "n") const {
    std::string wanted;
    for (const SqlValues& row : gateway_->sql(totals_sql("stream_" + stream, field)).rows) {
      wanted += (wanted.empty() ? "" : "\n") + std::get<std::string>(row[0]);
      for (std::size_t i = 1; i < row.size(); ++i)
        wanted += "|" + std::to_string(std::get<std::int64_t>(row[i]));
    }
    EXPECT_SOON(in_output(stream, field), wanted);
    return wanted;
  }
  // Waits until a gateway has no correction left to follow.
  static bool has_followed(const Member& gateway) {
    const auto done = [&] {
      return !gateway.events("sink_corrected").empty() && sink_metric(gateway, "lag_seconds") == 0;
    };
    return eventually(done, std::chrono::seconds(60));
  }

  void expect_rows_follow(EngineServer& server, bool restores) {
    start_fleet(server.sink_keys());
    Member& second = fleet_->add_gateway({.name = "second", .more = sink_section(server)});
    DUNLIN_ASSERT_OK(fleet_->start());
    take(0, 30);
    take(30, 60);
    ASSERT_EQ(fleet_->converge(), "");
    EXPECT_EQ(expect_same(), "r0|20|20|570\nr1|20|20|590\nr2|20|20|610");
    ASSERT_TRUE(!restores || server.backup().ok());

    const std::string deletion = correct(
        *gateway_, R"({"action":"delete","streams":["air"],"where":"n % 2 = 1 AND n > 40"})");
    const auto checked = gateway_->dunlin({"sink", "check"});
    EXPECT_EQ(checked.code, 0) << "a check waits for the correction: " << checked.text;
    correct(*gateway_, R"({"action":"update","streams":["air"],"set":{"n":"n * 10"},"to":)" +
                           time_of(3) + "}");
    EXPECT_EQ(expect_same(), "r0|17|17|417\nr1|17|17|452\nr2|16|16|428");

    second.kill();
    correct(*gateway_, R"({"action":"rename_tag","streams":["air"],"tags":{"room":["r1"]},)"
                       R"("set":{"room":"'r0'"}})");
    undo(*gateway_, deletion);
    correct(*gateway_,
            R"({"action":"rename_field","streams":["air"],"old_name":"n","new_name":"m"})");
    const std::string moved =
        correct(*gateway_, R"({"action":"rename_stream","streams":["air"],"new_name":"climate"})");
    DUNLIN_ASSERT_OK(fleet_->start());
    take(60, 63);
    ASSERT_TRUE(eventually(
        [&] { return gateway_->sql_integer("SELECT count(*) FROM stream_climate") == 63; }));
    EXPECT_EQ(expect_same("climate", "m"), "r0|42|42|1290\nr2|21|21|690");
    EXPECT_SOON(in_output(), "");

    if (restores) {
      server.kill(0);
      DUNLIN_ASSERT_OK(server.restore());
      expect_same("climate", "m");
      EXPECT_SOON(in_output(), "");
    } else {
      undo(*gateway_, moved);
      expect_same("air", "m");
      EXPECT_SOON(in_output("climate", "m"), "");
    }
    for (const Member* const gateway : {gateway_, &second}) {
      EXPECT_TRUE(has_followed(*gateway));
      EXPECT_TRUE(eventually([&] { return gateway->dunlin({"sink", "check"}).code == 0; }))
          << gateway->dunlin({"sink", "check"}).text;
      EXPECT_EQ(problems_of(*gateway, "sink_not_corrected"), "");
    }
    EXPECT_EQ(ask_("SELECT count(*) FROM dunlin.stream_other"), "3");
  }

  // Returns the count and the sum of all values that /v1/series finds.
  std::string charted() const {
    const nlohmann::json answer =
        gateway_->get_json("/v1/series?stream=air&bucket=1m&values=count,sum&group_by=");
    std::int64_t count = 0, sum = 0;
    for (const nlohmann::json& row : answer.value("rows", nlohmann::json::array())) {
      count += row[4].get<std::int64_t>();
      sum += row[5].get<std::int64_t>();
    }
    return std::to_string(count) + " " + std::to_string(sum) +
           (warnings_in(answer).empty() ? "" : " incomplete");
  }

  // Goes on when retention has left the readings only to the output.
  void expect_old_rows_follow(const EngineServer& server) {
    start_fleet(server.sink_keys());
    take(0, 30);
    ASSERT_TRUE(await_metric("readings_total", 31));
    const Member::Printed set = gateway_->dunlin(
        {"retention", "set", "*", "--raw", "1s", "--hourly", "1s", "--strict", "--yes"});
    ASSERT_EQ(set.code, 0) << set.text;
    ASSERT_TRUE(eventually([&] {
      return gateway_->readings() == 0 &&
             gateway_->sql_integer("SELECT count(*) = 0 FROM history_index WHERE time_min < " +
                                   time_of(30)) == 1;
    }));

    correct(*gateway_, R"({"action":"delete","streams":["air"],"tags":{"room":["r0","r1"]},)"
                       R"("from":)" +
                           time_of(21) + "}");
    correct(*gateway_, R"({"action":"update","streams":["air"],"set":{"n":"NULL"},"from":)" +
                           time_of(2) + R"(,"to":)" + time_of(3) + "}");
    EXPECT_SOON(in_output(), "r0|7|7|63\nr1|7|7|70\nr2|10|9|153");
    EXPECT_SOON(charted(), "23 286");
    EXPECT_EQ(problems_of(*gateway_, "sink_not_corrected"), "");

    EXPECT_THAT(gateway_->dunlin({"sql", "DELETE FROM air WHERE n > 20"}).text,
                HasSubstr("needs raw readings"));
    const std::string hard =
        correct(*gateway_, R"({"action":"delete","streams":["air"],"where":"room LIKE '%1'"})");
    EXPECT_EQ(charted(), "0 0 incomplete");
    ASSERT_TRUE(await_log("sink_not_corrected"));
    EXPECT_TRUE(eventually([&] { return !problems_of(*gateway_, "sink_not_corrected").empty(); }));
    EXPECT_THAT(gateway_->dunlin({"doctor"}).text, HasSubstr("store cannot follow the correction"));
    EXPECT_THAT(gateway_->dunlin({"sink", "list"}).text, HasSubstr("room LIKE"));
    EXPECT_EQ(charted(), "0 0 incomplete");
    undo(*gateway_, hard);
    EXPECT_SOON(charted(), "23 286");
    EXPECT_EQ(problems_of(*gateway_, "sink_not_corrected"), "");

    gateway_->dunlin({"sink", "replay", "store", "--from", "2020-01-01", "--again"});
    ASSERT_TRUE(await_log("the output keeps its rows"));
    EXPECT_EQ(charted(), "23 286");
  }

  // Adds the sink when the log is truncated. Each entry has two streams, which a rename then joins.
  void expect_rows_from_history(const EngineServer& server) {
    start_fleet(server.sink_keys());
    const auto restart = [&](const std::string& sinks) {
      ASSERT_EQ(gateway_->stop(), 0);
      gateway_->configure([&](Member::Options& options) { options.more = sinks; });
      DUNLIN_ASSERT_OK(gateway_->start());
    };
    restart("");
    std::mt19937_64 random(1);
    for (int n = 0; n < 40'000;) {
      std::string lines;
      for (const int end = n + 400; n < end; ++n) {
        lines += std::string(n % 2 == 0 ? "air" : "wind") + ",room=r" + std::to_string(n % 3) +
                 " n=" + std::to_string(n) + "i,noise=" + std::to_string(random() >> 1) + "i " +
                 time_of(-n) + "000\n";
      }
      ASSERT_TRUE(write(lines));
    }
    ASSERT_TRUE(
        eventually([&] { return gateway_->readings() == 40'000; }, std::chrono::seconds(60)));
    const auto is_truncated = [&] {
      return gateway_->sql_integer("SELECT sum(readings) FROM segments") < 30'000;
    };
    ASSERT_TRUE(eventually(is_truncated, std::chrono::seconds(120)));
    restart(sink_section(server, "", "late"));
    ASSERT_TRUE(eventually([&] {
      return gateway_->dunlin({"sink", "replay", "late", "--from", "2020-01-01"}).code == 0;
    }));
    expect_same();
    expect_same("wind");
    correct(*gateway_, R"({"action":"delete","streams":["air"],"where":"n % 10 = 0"})");
    correct(*gateway_, R"({"action":"rename_stream","streams":["wind"],"new_name":"air"})");
    EXPECT_THAT(expect_same(), HasSubstr("r0|12000|"));
    EXPECT_TRUE(eventually([&] { return gateway_->dunlin({"sink", "check"}).code == 0; }));
    EXPECT_EQ(problems_of(*gateway_, "sink_not_corrected"), "");
  }

  Ask ask_;
};

TEST_F(CorrectedSink, PostgresFollowsThroughRestartsAndARestore) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  expect_rows_follow(server, true);
}

TEST_F(CorrectedSink, ClickHouseFollowsThroughRestarts) {
  ClickHouseServers server(ClickHouseServers::Shape::single);
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  expect_rows_follow(server, false);
}

// The restart voids the claims of the rows, but the rows stay.
TEST_F(CorrectedSink, ClickHouseFollowsADeletionDuringItsRestart) {
  ClickHouseServers server(ClickHouseServers::Shape::single);
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  start_fleet(server.sink_keys());
  take(0, 30);
  ASSERT_TRUE(await_metric("readings_total", 31));
  server.kill(0);
  correct(*gateway_, R"({"action":"delete","streams":["air"],"where":"n > 2"})");
  DUNLIN_ASSERT_OK(server.start());
  EXPECT_EQ(expect_same(), "r0|1|1|0\nr1|1|1|1\nr2|1|1|2");
}

TEST_F(CorrectedSink, PostgresCorrectsWhatOnlyItHasOrSaysSo) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  expect_old_rows_follow(server);
}

TEST_F(CorrectedSink, ClickHouseCorrectsWhatOnlyItHasOrSaysSo) {
  ClickHouseServers server(ClickHouseServers::Shape::single);
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  expect_old_rows_follow(server);
}

TEST_F(CorrectedSink, PostgresGetsAndCorrectsEntriesFromHistory) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  expect_rows_from_history(server);
}

TEST_F(CorrectedSink, ClickHouseGetsAndCorrectsEntriesFromHistory) {
  ClickHouseServers server(ClickHouseServers::Shape::single);
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  expect_rows_from_history(server);
}

TEST_F(CorrectedSink, APurgeWhileTheOutputIsAwayLosesNothing) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  ask_ = [&server](const std::string& sql) { return server.sql(sql); };
  start_fleet(server.sink_keys());
  take(0, 30);
  ASSERT_TRUE(await_metric("readings_total", 31));
  server.kill(0);
  take(30, 600);  // enough for a compaction
  ASSERT_TRUE(eventually([&] { return gateway_->readings() == 602; }));
  purge(*gateway_, correct(*gateway_, R"({"action":"delete","streams":["air","other"]})"));
  const auto is_purged = [&] {
    return gateway_->sql_integer("SELECT count(*) FROM history_ranges") > 0 &&
           gateway_->sql_integer(
               "SELECT count(*) FROM history_series s JOIN history_index"
               " ON series = s.id WHERE stream = 'air'") == 0;
  };
  ASSERT_TRUE(eventually(is_purged, std::chrono::seconds(60)));
  DUNLIN_ASSERT_OK(server.start());
  EXPECT_SOON(in_output(), "");
  EXPECT_TRUE(has_followed(*gateway_));
  EXPECT_EQ(sink_metric(*gateway_, "lost_entries"), 0);
}

TEST_F(CorrectedSink, FilesGetCorrectedLateReadingsAndSayWhatTheyKeep) {
  start_fleet("type = \"files\"\ncompression = \"none\"\ninterval = \"50ms\"\n");
  take(0, 3);
  ASSERT_TRUE(await_metric("readings_total", 4));
  correct(
      *gateway_,
      R"({"action":"rename_tag","streams":["air"],"tags":{"room":["r1"]},"set":{"room":"'hall'"}})");
  correct(*gateway_, R"({"action":"delete","streams":["air"],"where":"n > 1000"})");
  EXPECT_TRUE(has_followed(*gateway_));
  take(3, 6);
  ASSERT_TRUE(await_metric("readings_total", 8));
  std::ostringstream text;
  for (const auto& file :
       std::filesystem::directory_iterator(gateway_->data_dir() + "/sinks/store/files/stream_air"))
    text << std::ifstream(file.path()).rdbuf();
  EXPECT_THAT(text.str(), testing::AllOf(HasSubstr("r1,1\r"), HasSubstr("hall,4\r")));
  const std::string notices = problems_of(*gateway_, "sink_not_corrected");
  EXPECT_THAT(notices, HasSubstr("hall"));
  EXPECT_EQ(std::ranges::count(notices, '\n'), 1) << notices;
}

TEST_F(CorrectedSink, FilesSayThatAnUndoMissesOnlyTheReadingsThatArrivedCorrected) {
  start_fleet("type = \"files\"\ninterval = \"50ms\"\n");
  take(0, 3);
  ASSERT_TRUE(await_metric("readings_total", 4));
  ASSERT_EQ(gateway_->stop(), 0);
  take(3, 6);
  ASSERT_EQ(agent_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  const std::string early =
      correct(*gateway_, R"({"action":"delete","streams":["air"],"where":"n = 0"})");
  const std::string late =
      correct(*gateway_, R"({"action":"update","streams":["air"],"set":{"n":"n + 100"}})");
  const auto says = [&](const std::string& text) {
    return problems_of(*gateway_, "sink_not_corrected").find(text) != std::string::npos;
  };
  ASSERT_TRUE(eventually([&] { return says("n = 0") && says("n + 100"); }));
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("readings_total", 4));
  undo(*gateway_, early);
  undo(*gateway_, late);
  EXPECT_TRUE(eventually(
      [&] { return says("the undoing of the correction (update air set n = n + 100"); }));
  EXPECT_FALSE(says("n = 0"));

  const std::string replayed =
      correct(*gateway_, R"({"action":"update","streams":["air"],"set":{"n":"n + 200"}})");
  ASSERT_TRUE(eventually([&] { return says("n + 200"); }));
  ASSERT_EQ(gateway_->dunlin({"sink", "replay", "--from", "2020-01-01", "--again", "--yes"}).code,
            0);
  ASSERT_TRUE(await_metric("readings_total", 12));
  undo(*gateway_, replayed);
  EXPECT_TRUE(eventually(
      [&] { return says("the undoing of the correction (update air set n = n + 200"); }));
}

}  // namespace
}  // namespace dunlin::test
