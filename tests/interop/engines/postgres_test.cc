#include "tests/support/postgres.h"

#include <gmock/gmock.h>
#include <signal.h>

#include <filesystem>

#include "common/base/shared_tables.h"
#include "tests/interop/engines/feeding.h"

namespace dunlin::test {
namespace {

using testing::HasSubstr;
using testing::Not;

TEST(Postgres, HasEachReadingOnceAfterKillsAndARestore) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  expect_exactly_once(server);
}

TEST(Postgres, HasEachReadingOnceAfterALongSeriesOfFaults) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  expect_exactly_once(server, 24);
}

// One gateway with a sink, and one agent.
class PostgresSink : public testing::Test {
 protected:
  void SetUp() override {
    DUNLIN_START_ENGINE(server_);
    auto broker = Mosquitto::start();
    ASSERT_TRUE(broker.ok()) << broker.error().message();
    fleet_.emplace(*std::move(broker));
    gateway_ = &fleet_->add_gateway({.more = sink_section(server_)});
    agent_ = &fleet_->add_agent("north");
  }
  // Repeats the query until it returns `wanted` or the time is up. Returns the last answer.
  std::string await_sql(const std::string& sql, const std::string& wanted) {
    std::string answer;
    eventually([&] { return (answer = server_.sql(sql)) == wanted; }, std::chrono::seconds(40));
    return answer;
  }
  // Makes an agent record readings of `air` with the numbers [from, to). The reading n is dated n
  // seconds after kDay.
  static void count(const Member& agent, int from, int to) {
    std::string lines;
    for (int n = from; n < to; ++n)
      lines += "air n=" + std::to_string(n) + "i " + std::to_string(kDay + n) + "000000\n";
    ASSERT_TRUE(agent.say(lines));
  }
  void restart_gateway(const std::function<void(Member::Options&)>& change) {
    ASSERT_EQ(gateway_->stop(), 0);
    gateway_->configure(change);
    DUNLIN_ASSERT_OK(gateway_->start());
  }
  bool await_metric(const std::string& metric, double least) {
    return eventually([&] { return sink_metric(*gateway_, metric) >= least; },
                      std::chrono::seconds(40));
  }

  static constexpr std::int64_t kDay = 1'780'272'000;  // 2026-06-01
  PostgresServer server_;
  std::optional<Fleet> fleet_;
  Member *gateway_ = nullptr, *agent_ = nullptr;
};

#define EXPECT_SQL(sql, wanted) EXPECT_EQ(await_sql(sql, wanted), wanted) << gateway_->log()

TEST_F(PostgresSink, MakesTypedColumnsAndPartitionsAndWidensThem) {
  DUNLIN_ASSERT_OK(fleet_->start());
  const std::string types =
      "SELECT string_agg(attname || ' ' || atttypid::regtype, ', ' ORDER BY attname) FROM "
      "pg_attribute"
      " WHERE attrelid = 'dunlin.stream_air'::regclass AND attnum > 7";
  ASSERT_TRUE(
      agent_->say("air a=1i,b=true,c=\"off\",d=-0.05,e=9007199254740993i 1780272000123456\n"));
  EXPECT_SQL(types, "a bigint, b boolean, c text, d double precision, e bigint");
  EXPECT_SQL("SELECT time, name, tableoid::regclass FROM dunlin.stream_air",
             "2026-06-01 00:00:00.123456+00|north|dunlin.stream_air__202606");
  ASSERT_TRUE(agent_->say("air a=1.5,b=7i,c=3i,d=\"n/a\",e=0.5,f=2i 1782864000000000\n"));
  EXPECT_SQL(types,
             "a double precision, b bigint, c bigint, c__text text, d double precision, "
             "d__text text, e numeric, f bigint");
  EXPECT_SQL(
      "SELECT a, b, c, c__text, d, d__text, e, f, tableoid::regclass FROM dunlin.stream_air ORDER "
      "BY time",
      "1|1||off|-0.05||9007199254740993||dunlin.stream_air__202606\n"
      "1.5|7|3|||n/a|0.5|2|dunlin.stream_air__202607");
}

TEST_F(PostgresSink, TakesUnitsAndHostileNamesTextsAndTimes) {
  DUNLIN_ASSERT_OK(fleet_->start());
  const std::string stream = "Air--" + std::string(90, 'x');
  const nlohmann::json body = {
      {"stream", stream},
      {"columns", {"time", "seq", std::string(60, 'L'), "xmin", "t"}},
      {"precision", "us"},
      {"units", {{"t", "Cel'\\"}}},
      {"rows",
       {{-100'000'000'000'000'000, 1, std::string("a\tb\\N\n\0'", 8), 2, 21.5},
        {5, 2, "\\.", 3, nullptr}}}};
  const HttpReply posted = http_post(agent_->http_port(), "/v1/readings", body.dump()).value();
  ASSERT_EQ(posted.status, 200) << posted.body;
  EXPECT_SQL(
      "SELECT field, unit, column_name FROM dunlin.dunlin_fields WHERE length(field) < 60 ORDER BY "
      "1",
      "seq||seq__field\nt|Cel'\\|t\nxmin||xmin__field");
  const std::string table =
      "dunlin.\"" + server_.sql("SELECT min(table_name) FROM dunlin.dunlin_fields") + '"';
  const std::string text =
      server_.sql("SELECT column_name FROM dunlin.dunlin_fields WHERE length(field) = 60");
  EXPECT_SQL("SELECT time, to_json(\"" + text + "\"), t FROM " + table + " ORDER BY seq__field",
             "|\"a\\tb\\\\N\\n\xef\xbf\xbd'\"|21.5\n1970-01-01 00:00:00.000005+00|\"\\\\.\"|");
  EXPECT_SQL("SELECT description FROM pg_description WHERE objoid = '" + table + "'::regclass",
             "Cel'\\");
}

TEST_F(PostgresSink, TagsAreIndexedColumnsAlsoInATableThatHadThemAsFields) {
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(agent_->say("air room=\"hall\",floor=1i,n=1i 1780272000000000\n"));
  EXPECT_SQL("SELECT count(*) FROM dunlin.stream_air", "1");
  std::string noise;  // too long for an index, even if compressed
  for (std::mt19937 random(1); noise.size() < 4000;)
    noise += static_cast<char>('a' + random() % 26);
  ASSERT_TRUE(
      agent_->say("air,room=hall,floor=top n=2i 1780272000000000\n"
                  "air,room=loft,name=a,node=b,time=c,device=d n=3i 1780272000000000\n"
                  "air,room=" +
                  noise + " n=4i 1780272000000000\n"));
  EXPECT_SQL(
      "SELECT n, room, length(room__long), floor, floor__text, name, name__field, node__field,"
      " time__field, device, dunlin__tags LIKE '%room%' FROM dunlin.stream_air ORDER BY n",
      "1|hall||1||north|||||\n2|hall|||top|north|||||t\n3|loft||||north|a|b|c|d|t\n"
      "4||4000|||north|||||t");
  EXPECT_THAT(server_.sql("SET enable_seqscan = off; EXPLAIN SELECT n FROM dunlin.stream_air"
                          " WHERE room = 'hall' AND time >= '2026-06-01'"),
              HasSubstr("stream_air__202606_room_time_idx"));

  // Old rows that no index can hold do not keep the sink from taking a new tag.
  ASSERT_TRUE(agent_->say("sea spot=\"" + noise + "\",n=1i 1780272000000000\n"));
  EXPECT_SQL("SELECT count(*) FROM dunlin.stream_sea", "1");
  ASSERT_TRUE(agent_->say("sea,spot=a n=2i 1780272000000000\n"));
  EXPECT_SQL("SELECT count(*) FROM dunlin.stream_sea", "2");
  ASSERT_TRUE(agent_->say("sea,spot=a n=3i 1782864000000000\n"));
  EXPECT_SQL("SELECT tablename FROM pg_indexes WHERE indexname LIKE '%spot%' ORDER BY 1",
             "stream_sea\nstream_sea__202607");
  EXPECT_EQ(gateway_->events("sink_partial_index").size(), 1U);
}

TEST_F(PostgresSink, CopiesReplicatedTablesAndObeysItsFilter) {
  gateway_->configure([&](auto& options) {
    options.more = sink_section(server_, "streams = [\"!secret*\"]\ndevices = \"n*\"");
  });
  Member& south = fleet_->add_agent("south");
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(south.say("air n=2i\n") && agent_->say("secrets n=1i\nair n=1i\n"));
  const auto write = [&](const std::string& sql) {
    ASSERT_EQ(gateway_->dunlin({"sql", sql}).code, 0) << sql;
  };
  write("CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER, photo BLOB)");
  write("INSERT INTO stock VALUES('fuse', 3, x'00ff'), ('wire', NULL, NULL)");
  EXPECT_SQL("SELECT * FROM dunlin.table_stock ORDER BY 1", "fuse|3|\\x00ff\nwire||");
  write("ALTER TABLE stock ADD COLUMN price REAL DEFAULT 0.25");
  write("DELETE FROM stock WHERE item = 'wire'");
  EXPECT_SQL("SELECT * FROM dunlin.table_stock", "fuse|3|\\x00ff|0.25");
  EXPECT_SQL("SELECT count(*) FROM dunlin.dunlin_cursors", "2");
  EXPECT_SQL("SELECT name, n FROM dunlin.stream_air", "north|1");
  EXPECT_SQL("SELECT to_regclass('dunlin.stream_secrets'), to_regclass('dunlin.table_fleet_rules')",
             "|");

  // The sink must refuse a second gateway that selects other streams. Both would share one record
  // of delivered entries, and so each would skip readings.
  Member& other = fleet_->add_gateway({.name = "other", .more = sink_section(server_)});
  DUNLIN_ASSERT_OK(other.start());
  EXPECT_TRUE(eventually([&] {
    return other.dunlin({"sink", "list"}).text.find("same filter") != std::string::npos;
  }));
}

TEST_F(PostgresSink, ReplaysOlderReadingsAndFindsAndFixesMissingRows) {
  gateway_->configure([](auto& options) { options.more = ""; });
  DUNLIN_ASSERT_OK(fleet_->start());
  count(*agent_, 0, 100);
  ASSERT_EQ(fleet_->converge(), "");
  count(*agent_, 100, 200);
  ASSERT_TRUE(eventually([&] { return gateway_->readings() == 200; }));
  restart_gateway([&](auto& options) { options.more = sink_section(server_); });
  EXPECT_EQ(gateway_->dunlin({"sink", "replay", "--from", "2262-01-01"}).code, 2);
  count(*agent_, 200, 210);
  EXPECT_SQL("SELECT count(*), min(n) FROM dunlin.stream_air", "10|200");
  EXPECT_THAT(gateway_->dunlin({"sink", "check"}).text,
              HasSubstr("skipped 200 readings from before"));
  EXPECT_THAT(gateway_->dunlin({"sink", "replay", "--from", "2026-06-02"}).text,
              HasSubstr("skipped nothing"));

  // A replay must survive a restart of the gateway and an outage of PostgreSQL.
  server_.kill(0);
  EXPECT_EQ(gateway_->dunlin({"sink", "replay", "store", "--from", "2026-06-01"}).code, 0);
  gateway_->kill();
  DUNLIN_ASSERT_OK(gateway_->start());
  DUNLIN_ASSERT_OK(server_.start());
  EXPECT_EQ(await_numbers(server_, 210), "");

  server_.sql("DELETE FROM dunlin.stream_air WHERE n < 7");
  const auto check = gateway_->dunlin({"sink", "check"});
  EXPECT_EQ(check.code, 1);
  EXPECT_THAT(check.text, HasSubstr("lacks 7 delivered readings"));
  EXPECT_EQ(gateway_->dunlin({"sink", "replay", "--from", "2026-01-01", "--again"}).code, 0);
  EXPECT_EQ(await_numbers(server_, 210), "");
  EXPECT_THAT(gateway_->dunlin({"sink", "check"}).text,
              HasSubstr("as many rows as the 210 delivered"));
}

TEST_F(PostgresSink, NoticesARestoreThatKeepsItsConnection) {
  DUNLIN_ASSERT_OK(fleet_->start());
  count(*agent_, 0, 10);
  ASSERT_EQ(await_numbers(server_, 10), "");
  DUNLIN_ASSERT_OK(server_.run("pg_dump", {"--clean", "--if-exists", "-f", server_.file("dump")}));
  const std::string beats = server_.sql("SELECT beats FROM dunlin.dunlin_feeders");
  count(*agent_, 10, 20);
  ASSERT_EQ(await_numbers(server_, 20), "");
  EXPECT_SQL("SELECT beats > " + beats + " FROM dunlin.dunlin_feeders", "t");
  DUNLIN_ASSERT_OK(server_.run(
      "psql", {"-Xq1", "-c", "DROP SCHEMA dunlin CASCADE", "-f", server_.file("dump")}));
  EXPECT_EQ(await_numbers(server_, 20), "");
}

TEST_F(PostgresSink, TwoGatewaysShareTheWorkAndOneTakesOver) {
  Member& second = fleet_->add_gateway({.name = "second", .more = sink_section(server_)});
  for (int i = 0; i < 19; ++i) fleet_->add_agent("device-" + std::to_string(i));
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("gateways", 2) &&
              eventually([&] { return sink_metric(second, "gateways") == 2; }));
  int n = 0;
  for (const auto& agent : fleet_->agents()) {
    count(*agent, n, n + 5);
    n += 5;
  }
  ASSERT_EQ(await_numbers(server_, n), "");
  const auto sent = [](const Member& gateway) { return sink_metric(gateway, "readings_total"); };
  EXPECT_TRUE(eventually([&] { return sent(*gateway_) + sent(second) == n; }));
  EXPECT_GT(std::min(sent(*gateway_), sent(second)), 0);
  EXPECT_THAT(server_.log(), Not(HasSubstr("ERROR")));

  second.process().kill(SIGSTOP);
  for (const auto& agent : fleet_->agents()) {
    count(*agent, n, n + 5);
    n += 5;
  }
  EXPECT_EQ(await_numbers(server_, n), "");
  second.process().kill(SIGCONT);
  ASSERT_EQ(fleet_->converge(), "");
  EXPECT_TRUE(eventually([&] {
    return second.dunlin({"sink", "check"}).text.find("as many rows as the 200") !=
           std::string::npos;
  }));
}

TEST_F(PostgresSink, ASilentEngineDelaysNobodyElseAndShowsItsLag) {
  PostgresServer healthy;
  DUNLIN_START_ENGINE(healthy);
  gateway_->configure([&](auto& options) {
    options.more = sink_section(server_, "timeout = \"2s\"") + sink_section(healthy, "", "healthy");
  });
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("up", 1));
  server_.signal(SIGSTOP);
  count(*agent_, 0, 50);
  EXPECT_EQ(await_numbers(healthy, 50), "");
  EXPECT_TRUE(await_metric("failures_total", 1) && await_metric("lag_seconds", 1) &&
              await_metric("waiting_entries", 1));
  EXPECT_EQ(sink_metric(*gateway_, "up"), 0);
  EXPECT_THAT(gateway_->get("/v1/status").body, HasSubstr("The sink store is down"));
  server_.signal(SIGCONT);
  EXPECT_EQ(await_numbers(server_, 50), "");
  EXPECT_TRUE(eventually([&] { return sink_metric(*gateway_, "lag_seconds") == 0; }));
  EXPECT_THAT(gateway_->log(), Not(HasSubstr(PostgresServer::kPassword)));
}

TEST_F(PostgresSink, OneDeviceThatTheEngineRefusesDoesNotHoldUpTheOthers) {
  Member& south = fleet_->add_agent("south");
  DUNLIN_ASSERT_OK(fleet_->start());
  count(*agent_, 0, 1);
  ASSERT_EQ(await_numbers(server_, 1), "");
  server_.sql("ALTER TABLE dunlin.stream_air ADD CONSTRAINT no_south CHECK (name <> 'south')");
  server_.kill(0);  // both devices then come in one batch
  count(south, 5, 10);
  count(*agent_, 1, 5);
  ASSERT_TRUE(eventually([&] { return gateway_->readings() == 10; }));
  DUNLIN_ASSERT_OK(server_.start());
  EXPECT_EQ(await_numbers(server_, 5), "");
  EXPECT_TRUE(eventually([&] {
    return gateway_->dunlin({"sink", "list"}).text.find("readings of south wait") !=
           std::string::npos;
  }));
  server_.sql("ALTER TABLE dunlin.stream_air DROP CONSTRAINT no_south");
  restart_gateway([](auto&) {});
  EXPECT_EQ(await_numbers(server_, 10), "");
}

TEST_F(PostgresSink, KeepsReadingsBeyondTheirAgeUntilTheEngineHasThemAndThenAsksTheEngine) {
  gateway_->configure([](auto& options) { options.track_keys = "max_age = \"1s\"\n"; });
  server_.kill(0);
  DUNLIN_ASSERT_OK(fleet_->start());
  count(*agent_, 0, 120);
  ASSERT_TRUE(eventually([&] { return gateway_->readings() == 120; }));
  ASSERT_TRUE(await_metric("lag_seconds", 12));  // long enough for retention to run at least once
  EXPECT_EQ(gateway_->readings(), 120);
  restart_gateway([](auto&) {});
  ASSERT_TRUE(await_metric("waiting_entries", 1));
  EXPECT_GE(sink_metric(*gateway_, "lag_seconds"), 12) << "the lag survives a restart";
  const std::string series =
      "/v1/"
      "series?stream=air&bucket=1m&from=2026-05-01&to=2026-06-02&device=north&values=max,count,"
      "mean";
  const nlohmann::json before = gateway_->get_json(series);
  EXPECT_EQ(warnings_in(before), "");
  ASSERT_EQ(before["rows"].size(), 2U) << before;

  DUNLIN_ASSERT_OK(server_.start());
  ASSERT_EQ(await_numbers(server_, 120), "");
  ASSERT_TRUE(eventually([&] { return gateway_->readings() == 0; }, std::chrono::seconds(60)));
  const nlohmann::json after = gateway_->get_json(series);
  EXPECT_EQ(after["rows"], before["rows"]) << after;
  EXPECT_EQ(after["columns"], before["columns"]);
  EXPECT_EQ(warnings_in(after), "");
  EXPECT_EQ(gateway_->get_json("/v1/series?stream=air&bucket=1s")["rows"].size(), 120U);
  EXPECT_EQ(gateway_->get_json("/v1/series?stream=air&device=south")["rows"].size(), 0U);
  EXPECT_EQ(sink_metric(*gateway_, "lost_entries"), 0);

  // A sink that is added later has no history, and does not hide that of the first.
  restart_gateway([&](auto& options) {
    options.more = sink_section(server_, "schema = 'later'", "later") + options.more;
  });
  ASSERT_TRUE(await_metric("up", 1) &&
              eventually([&] { return sink_metric(*gateway_, "up", "later") == 1; }));
  EXPECT_EQ(gateway_->get_json(series)["rows"], before["rows"]);
  server_.kill(0);
  EXPECT_THAT(warnings_in(gateway_->get_json(series)), HasSubstr("the sink store did not answer"));
}

TEST_F(PostgresSink, ReportsEntriesLostToTheDiskBoundAndDeliversTheRest) {
  gateway_->configure([](auto& options) { options.track_keys = "max_bytes = \"256KiB\"\n"; });
  server_.kill(0);
  DUNLIN_ASSERT_OK(fleet_->start());
  std::mt19937_64 random(1);
  std::string lines;
  for (int n = 0; n < 100'000; ++n)
    lines += "air n=" + std::to_string(n) + "i,noise=" + std::to_string(random() >> 2) + "i\n";
  ASSERT_TRUE(agent_->say(lines));
  ASSERT_TRUE(await_metric("lost_entries", 1)) << gateway_->log();
  ASSERT_TRUE(
      eventually([&] { return gateway_->sql_integer("SELECT max(n) FROM stream_air") == 99'999; }));
  DUNLIN_ASSERT_OK(server_.start());
  // Each entry is in the output or counted as lost. One that has lost a part is both.
  const std::int64_t entries = gateway_->sql_integer("SELECT max(seq) FROM stream_air");
  EXPECT_TRUE(eventually([&] {
    const std::string delivered = server_.sql("SELECT count(DISTINCT seq) FROM dunlin.stream_air");
    return std::atof(delivered.c_str()) + sink_metric(*gateway_, "lost_entries") >=
           static_cast<double>(entries);
  }));
  EXPECT_TRUE(eventually([&] {
    const std::int64_t first = gateway_->sql_integer("SELECT min(n) FROM stream_air");
    return server_.sql("SELECT count(*) FROM dunlin.stream_air WHERE n >= " +
                       std::to_string(first)) == std::to_string(100'000 - first);
  }));
  const auto check = gateway_->dunlin({"sink", "check"});
  EXPECT_EQ(check.code, 1);
  EXPECT_THAT(check.text, HasSubstr("that the output had not taken"));
  EXPECT_FALSE(gateway_->events("sink_lost_entries").empty());
}

TEST_F(PostgresSink, AViewDoesNotBlockADeviceWhoseTypeWidens) {
  DUNLIN_ASSERT_OK(fleet_->start());
  count(*agent_, 0, 1);
  ASSERT_EQ(await_numbers(server_, 1), "");
  server_.sql("CREATE VIEW mine AS SELECT * FROM dunlin.stream_air");
  ASSERT_TRUE(agent_->say("air n=1.5\n"));
  EXPECT_SQL("SELECT n, n__wide FROM dunlin.stream_air ORDER BY seq", "0|\n|1.5");
  EXPECT_TRUE(eventually([&] {
    return gateway_->dunlin({"status"}).text.find("in the column n__wide") != std::string::npos;
  }));
  server_.sql("DROP VIEW mine");
  restart_gateway([](auto&) {});
  ASSERT_TRUE(agent_->say("air n=2.5\n"));
  EXPECT_SQL("SELECT n FROM dunlin.stream_air ORDER BY seq", "0\n1.5\n2.5");
}

TEST_F(PostgresSink, ADeviceBeyondItsQuotaWaitsAndHoldsUpNobody) {
  const auto with_quota = [&](const std::string& limit) {
    return [&, limit](Member::Options& options) {
      options.more =
          sink_section(server_, "tables_per_device = " + limit + "\ncolumns_per_device = " + limit +
                                    "\npartitions_per_device = " + limit);
    };
  };
  const auto reports = [&](const std::string& key) {
    return eventually([&] {
      return gateway_->dunlin({"status"})
                 .text.find(
                     "north: The sink store holds readings back, "
                     "because the device has reached " +
                     key) != std::string::npos;
    });
  };
  gateway_->configure(with_quota("2"));
  Member& south = fleet_->add_agent("south");
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(agent_->say("air a=1,b=1\nsoil a=1\n"));
  EXPECT_SQL("SELECT count(*) FROM dunlin.stream_air, dunlin.stream_soil", "1");
  restart_gateway(with_quota("2"));  // the gateway must remember what the device has created
  ASSERT_TRUE(agent_->say("air c=1\n"));
  EXPECT_TRUE(reports("columns_per_device"));
  ASSERT_TRUE(agent_->say("water a=1\n"));
  EXPECT_TRUE(reports("tables_per_device"));
  ASSERT_TRUE(
      agent_->say("soil a=1 1000000000000000\nsoil a=1 1100000000000000\n"
                  "soil a=1 1200000000000000\n"));
  EXPECT_TRUE(reports("partitions_per_device"));
  ASSERT_TRUE(south.say("air d=1\n"));
  EXPECT_SQL("SELECT count(*), count(d), to_regclass('dunlin.stream_water') FROM dunlin.stream_air",
             "2|1|");
  restart_gateway(with_quota("3"));
  EXPECT_SQL("SELECT count(*) FROM dunlin.stream_air, dunlin.stream_soil, dunlin.stream_water",
             "12");
}

TEST_F(PostgresSink, ARestoredGatewaySendsTheReadingsThatWaited) {
  server_.kill(0);
  DUNLIN_ASSERT_OK(fleet_->start());
  count(*agent_, 0, 10);
  ASSERT_TRUE(await_metric("waiting_entries", 1));
  const std::string snapshot = fleet_->folder().file("monday");
  ASSERT_EQ(gateway_->dunlin({"snapshot", "save", snapshot}).code, 0);
  ASSERT_EQ(gateway_->stop(), 0);
  std::filesystem::remove_all(gateway_->data_dir());
  ASSERT_EQ(gateway_->dunlin({"snapshot", "restore", snapshot}).code, 0);
  DUNLIN_ASSERT_OK(server_.start());
  DUNLIN_ASSERT_OK(gateway_->start());
  EXPECT_EQ(await_numbers(server_, 10), "");
}

TEST_F(PostgresSink, WritesOnlyTheChangedRowsOfATable) {
  DUNLIN_ASSERT_OK(fleet_->start());
  const auto tables = SharedTables::connect(gateway_->data_dir());
  DUNLIN_ASSERT_OK(tables->write("CREATE TABLE parts(id INTEGER PRIMARY KEY, name TEXT, n INT)"));
  for (std::int64_t from = 0; from < 10'000; from += 1000) {
    DUNLIN_ASSERT_OK(
        tables->write("WITH RECURSIVE c(i) AS (SELECT ?1 UNION ALL SELECT i + 1 FROM c LIMIT 1000)"
                      " INSERT INTO parts SELECT i, 'part ' || i, 0 FROM c",
                      {from}));
  }
  EXPECT_SQL("SELECT count(*) FROM dunlin.table_parts", "10000");
  const std::string newest = server_.sql("SELECT max(xmin::text::bigint) FROM dunlin.table_parts");
  for (std::int64_t i = 1; i <= 5; ++i) {
    DUNLIN_ASSERT_OK(tables->write("UPDATE parts SET n = 1 WHERE id = ?", {i * 900}));
    EXPECT_SQL("SELECT sum(n) FROM dunlin.table_parts", std::to_string(i));
  }
  EXPECT_SQL("SELECT count(*), count(*) FILTER (WHERE xmin::text::bigint > " + newest +
                 ") FROM dunlin.table_parts",
             "10000|5");
}

TEST_F(PostgresSink, UpdatesRowsByKeysOfEachTypeAndRepairsALostCopy) {
  DUNLIN_ASSERT_OK(fleet_->start());
  const auto tables = SharedTables::connect(gateway_->data_dir());
  DUNLIN_ASSERT_OK(
      tables->write("CREATE TABLE t(a TEXT, b BLOB, c REAL, n INT, PRIMARY KEY(a, b, c))"));
  DUNLIN_ASSERT_OK(
      tables->write("INSERT INTO t(a, b, c, n) VALUES(char(39, 92), x'', 0.1, 1),"
                    " ('x', x'00', 2, 2), ('y', x'01', 3, 3)"));
  const std::string values = "SELECT string_agg(a || n, ' ' ORDER BY n) FROM dunlin.table_t";
  EXPECT_SQL(values, "'\\1 x2 y3");
  const std::string writer = "SELECT xmin FROM dunlin.table_t WHERE a = 'y'";
  const std::string first = server_.sql(writer);
  DUNLIN_ASSERT_OK(tables->write("UPDATE t SET n = 4 WHERE n = 1; DELETE FROM t WHERE n = 2"));
  EXPECT_SQL(values, "y3 '\\4");
  EXPECT_SQL(writer, first);
  server_.sql("DROP TABLE dunlin.table_t");
  DUNLIN_ASSERT_OK(tables->write("UPDATE t SET n = 5 WHERE n = 4"));
  EXPECT_SQL(values, "y3 '\\5");
}

TEST_F(PostgresSink, FollowsDroppedAndRenamedTablesAndColumns) {
  DUNLIN_ASSERT_OK(fleet_->start());
  const auto write = [&](const std::string& sql) {
    ASSERT_EQ(gateway_->dunlin({"sql", sql}).code, 0) << sql;
  };
  const std::string copies = "SELECT tablename FROM pg_tables WHERE tablename ~ '^table_[ab]$'";
  write("CREATE TABLE a(k TEXT PRIMARY KEY, old INT, gone TEXT, viewed TEXT)");
  write("INSERT INTO a VALUES('k', 1, 'g', 'v')");
  EXPECT_SQL("SELECT * FROM dunlin.table_a", "k|1|g|v");
  server_.sql("CREATE VIEW dunlin.mine AS SELECT viewed FROM dunlin.table_a");
  write("ALTER TABLE a DROP COLUMN gone; ALTER TABLE a DROP COLUMN viewed");
  write("ALTER TABLE a RENAME COLUMN old TO young");
  EXPECT_SQL("SELECT to_json(t) FROM dunlin.table_a t", R"({"k":"k","viewed":null,"young":1})");
  write("ALTER TABLE a RENAME TO b");
  EXPECT_SQL("SELECT * FROM dunlin.table_b", "k|1");
  EXPECT_SQL("SELECT count(*) FROM dunlin.mine", "0");
  server_.sql("DROP VIEW dunlin.mine");
  restart_gateway([](auto&) {});
  EXPECT_SQL(copies, "table_b");
  write("DROP TABLE b; CREATE TABLE b(k INTEGER PRIMARY KEY)");
  EXPECT_SQL("SELECT count(*), pg_typeof(min(k)) FROM dunlin.table_b", "0|bigint");
  write("DROP TABLE b");
  EXPECT_SQL(copies, "");
}

TEST_F(PostgresSink, AGatewayWithoutABrokerOwnsNoTable) {
  Member& alone = fleet_->add_gateway({.name = "alone", .more = sink_section(server_)});
  alone.configure([](auto& options) { options.broker_url = "mqtt://127.0.0.1:1"; });
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("gateways", 2));
  for (int i = 0; i < 12; ++i) {
    const std::string table = "t" + std::to_string(i);
    ASSERT_EQ(gateway_->dunlin({"sql", "CREATE TABLE " + table + "(k TEXT PRIMARY KEY)"}).code, 0);
  }
  EXPECT_SQL("SELECT count(*) FROM pg_tables WHERE tablename LIKE 'table_t%'", "12");
}

TEST_F(PostgresSink, SaysWhichRightIsMissing) {
  server_.sql("ALTER DATABASE fleet OWNER TO postgres");
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("failures_total", 1));
  EXPECT_THAT(gateway_->dunlin({"sink", "list"}).text,
              HasSubstr("CREATE SCHEMA name AUTHORIZATION user"));
  const auto check = gateway_->dunlin({"sink", "check"});
  EXPECT_EQ(check.code, 1);
  EXPECT_THAT(check.text, HasSubstr("permission denied"));
  server_.sql("CREATE SCHEMA dunlin AUTHORIZATION dunlin");
  count(*agent_, 0, 3);
  EXPECT_EQ(await_numbers(server_, 3), "");
}

}  // namespace
}  // namespace dunlin::test
