#include "tests/support/clickhouse.h"

#include <sys/inotify.h>

#include <filesystem>
#include <fstream>

#include "common/base/os/file_descriptor.h"
#include "tests/interop/engines/fed_by_gateway.h"

namespace dunlin::test {
namespace {

using testing::HasSubstr;
using Shape = ClickHouseServers::Shape;

// A short `settle` lets the sink's records of delivered entries become permanent during a test.
const std::string kQuickSettle = "settle = \"2s\"\n";

TEST(ClickHouse, TwoShardsHaveEachReadingOnceAfterKillsAndARestore) {
  ClickHouseServers servers(Shape::two_shards, kQuickSettle);
  DUNLIN_START_ENGINE(servers);
  expect_exactly_once(servers);
}

TEST(ClickHouse, TwoShardsHaveEachReadingOnceAfterALongSeriesOfFaults) {
  ClickHouseServers servers(Shape::two_shards, kQuickSettle);
  DUNLIN_START_ENGINE(servers);
  expect_exactly_once(servers, 12);
}

TEST(ClickHouse, TwoReplicasHaveEachReadingOnceAfterALongSeriesOfFaults) {
  ClickHouseServers servers(Shape::two_replicas, kQuickSettle);
  DUNLIN_START_ENGINE(servers);
  expect_exactly_once(servers, 9);
}

class ClickHouseSink : public FedByGateway {
 protected:
  void start(Shape shape, const std::string& keys = kQuickSettle) {
    servers_.emplace(shape, keys);
    DUNLIN_START_ENGINE(*servers_);
    start_fleet(servers_->sink_keys());
  }
  std::string sql(const std::string& query) const { return servers_->sql(query); }
  std::optional<ClickHouseServers> servers_;
};

#define DUNLIN_START_CLICKHOUSE(...) \
  start(__VA_ARGS__);                \
  if (IsSkipped() || HasFatalFailure()) return

TEST_F(ClickHouseSink, NewFieldsBecomeColumnsAndNoValueIsLost) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  ASSERT_TRUE(
      agent_->say("air a=1i,b=true,c=\"off\",d=-0.05,e=-9007199254740993i 1780272000123456\n"));
  EXPECT_SOON(
      sql("SELECT toUInt32(time), time__us, name, a, b, c, d, e__text FROM dunlin.stream_air"),
      "1780272000\t1780272000123456\tnorth\t1\t1\toff\t-0.05\t-9007199254740993");
  ASSERT_TRUE(agent_->say("air a=1.5,b=7i,c=3i,d=\"n/a\",f=2i 1782864000000000\n"));
  EXPECT_SOON(servers_->sql(
                  "SELECT a, b, c, c__text, d, d__text, f FROM dunlin.stream_air ORDER BY time", 1),
              "1\t1\t\\N\toff\t-0.05\t\\N\t\\N\n1.5\t7\t3\t\\N\t\\N\tn/a\t2");
  EXPECT_EQ(sql("SELECT engine, sorting_key FROM system.tables WHERE name = 'stream_air__local'"),
            std::string(servers_->is_cluster() ? "Replicated" : "") +
                "ReplacingMergeTree\tnode, epoch, track, seq, row");

  // These names and times are hostile, and the servers must still start afterwards.
  nlohmann::json rows = {{-100'000'000'000'000'000, 1, std::string("a\tb\0'", 5), 2, 3, 4, 21.5}};
  for (std::int64_t month = 1; month <= 400; ++month)
    rows.push_back({month * 31 * kUtcDay, nullptr, nullptr, nullptr, nullptr, nullptr, nullptr});
  post({{"stream", "b-" + std::string(90, 'x')},
        {"columns", {"time", "seq", std::string(60, 'L'), "not", "1", "_part", "t"}},
        {"precision", "us"},
        {"units", {{"t", "Cel'"}}},
        {"rows", rows}});
  EXPECT_SOON(sql("SELECT field FROM dunlin.dunlin_fields WHERE unit = 'Cel\\''"), "t");
  const std::string place = sql("SELECT place FROM dunlin.dunlin_fields WHERE length(field) = 60");
  const std::string table = "dunlin.`" + place.substr(0, place.find('.')) + "`";
  servers_->kill(0);
  DUNLIN_ASSERT_OK(servers_->start());
  EXPECT_SOON(sql("SELECT time__us, seq__field, " + place.substr(place.find('.') + 1) +
                  ", field__not__, field__1__, field___part__ FROM " + table + " WHERE t > 0"),
              "-100000000000000000\t1\ta\\tb\\0\\'\t2\t3\t4");
  EXPECT_EQ(sql("SELECT count() FROM " + table), "401");
  EXPECT_EQ(sql("SELECT uniqExact(partition) FROM system.parts WHERE table LIKE 'stream_b%' AND "
                "partition != '0'"),
            "0");
}

TEST_F(ClickHouseSink, TagsAreColumnsAlsoInATableThatHadThemAsFields) {
  DUNLIN_START_CLICKHOUSE(Shape::single);
  ASSERT_TRUE(agent_->say("air room=\"hall\",floor=1i,n=1i 1780272000000000\n"));
  ASSERT_TRUE(await_metric("readings_total", 1));
  ASSERT_TRUE(
      agent_->say("air,room=hall,floor=top n=2i 1780272000000000\n"
                  "air,room=loft,name=a,node=b,time=c,device=d n=4i 1780272000000000\n"));
  ASSERT_TRUE(await_metric("readings_total", 3));
  ASSERT_EQ(sql("OPTIMIZE TABLE dunlin.stream_air__local FINAL"), "");
  EXPECT_EQ(sql("SELECT room, sum(n), max(floor), max(floor__text), count(dunlin__tags)"
                " FROM dunlin.stream_air GROUP BY room ORDER BY room"),
            "hall\t3\t1\ttop\t1\nloft\t4\t\\N\t\\N\t1");
  EXPECT_EQ(sql("SELECT name, name__field, node__field, time__field FROM dunlin.stream_air"
                " WHERE device = 'd'"),
            "north\ta\tb\tc");
}

TEST_F(ClickHouseSink, SharesDevicesAmongShardsAndGatewaysAndRefillsARestoredShard) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  Member& second = fleet_->add_gateway({.name = "second", .more = sink_section(*servers_)});
  for (int i = 0; i < 19; ++i) fleet_->add_agent("device-" + std::to_string(i));
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("gateways", 2) &&
              eventually([&] { return sink_metric(second, "gateways") == 2; }));
  int n = 0;
  const auto each_counts = [&] {
    for (const auto& agent : fleet_->agents()) {
      count(n, n + 5, agent.get());
      n += 5;
    }
    return await_numbers(*servers_, n);
  };
  ASSERT_EQ(each_counts(), "");
  const auto sent = [](const Member& gateway) { return sink_metric(gateway, "readings_total"); };
  EXPECT_TRUE(eventually([&] { return sent(*gateway_) > 0 && sent(second) > 0; }));
  const std::string devices = "SELECT uniqExact(node) FROM dunlin.stream_air__local";
  const int on_first = std::stoi(sql(devices)), on_second = std::stoi(servers_->sql(devices, 1));
  EXPECT_TRUE(on_first > 0 && on_second > 0 && on_first + on_second == 20);
  // The sink inserts cursors after their readings. The backup must contain both.
  EXPECT_SOON(servers_->sql("SELECT uniqExact(node) FROM dunlin.dunlin_cursors__local WHERE node "
                            "IN (SELECT node FROM dunlin.stream_air__local)",
                            1),
              std::to_string(on_second));

  // Restore only the second shard. The gateways talk to the first server, so they must notice the
  // restore without losing a connection.
  DUNLIN_ASSERT_OK(servers_->backup_shard(1));
  ASSERT_EQ(each_counts(), "");
  EXPECT_SOON(sql("SELECT count() FROM (SELECT sum(step) AS s FROM dunlin.dunlin_cursors__all "
                  "GROUP BY node, track, written, seq HAVING s != 0 AND written != 0)"),
              "0");
  DUNLIN_ASSERT_OK(servers_->restore_shard(1));
  EXPECT_TRUE(await_log("sink_rewound"));
  EXPECT_EQ(await_numbers(*servers_, n), "");

  second.kill();
  EXPECT_EQ(each_counts(), "");
  second.configure([&](auto& options) { options.more += "streams = \"air\"\n"; });
  DUNLIN_ASSERT_OK(second.start());
  EXPECT_TRUE(await_log("use the same filter", &second));
}

TEST_F(ClickHouseSink, ReportsAChangeOfTheShards) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  ASSERT_TRUE(await_log("sink_connected"));
  EXPECT_FALSE(reports("shards or replicas"));
  // ClickHouse reloads its configuration by itself.
  ASSERT_EQ(run_program({.program = "sed",
                         .args = {"-i", "s|<shard><internal|<shard><weight>2</weight><internal|",
                                  servers_->data(0) + "../../server-0.xml"}}),
            0);
  EXPECT_TRUE(eventually([&] { return reports("shards or replicas"); }));
  std::filesystem::remove(gateway_->data_dir() + "/sinks/store/topology");
  EXPECT_TRUE(eventually([&] { return !reports("shards or replicas"); }));
}

TEST_F(ClickHouseSink, ReportsAReplacedReplicaButNotARestartedOne) {
  DUNLIN_START_CLICKHOUSE(Shape::two_replicas);
  const std::string file = gateway_->data_dir() + "/sinks/store/topology";
  const auto knows_both = [&] {
    std::ifstream in(file);
    return std::count(std::istreambuf_iterator<char>(in), {}, '\n') == 3;
  };
  const auto without_gateway = [&](const std::function<void()>& change) {
    ASSERT_TRUE(eventually(knows_both));
    ASSERT_EQ(gateway_->stop(), 0);
    change();
    DUNLIN_ASSERT_OK(servers_->start());
    DUNLIN_ASSERT_OK(gateway_->start());
    ASSERT_TRUE(await_metric("up", 1));
  };
  without_gateway([&] { servers_->kill(1); });
  EXPECT_FALSE(reports("shards or replicas"));

  // Somebody else has created the tables on the new server.
  without_gateway([&] {
    const std::string table = "TABLE dunlin.dunlin_cursors__local";
    const std::string create = sql("SHOW CREATE " + table + " FORMAT TSVRaw");
    ASSERT_EQ(servers_->sql("DROP " + table, 1), "");
    ASSERT_EQ(servers_->sql(create, 1), "");
  });
  EXPECT_TRUE(reports("shards or replicas"));
  std::filesystem::remove(file);
  ASSERT_TRUE(eventually([&] { return knows_both() && !reports("shards or replicas"); }));

  // The new server is blank, and the gateway keeps its connection to the other one.
  servers_->kill(1);
  std::filesystem::remove_all(servers_->data(1));
  DUNLIN_ASSERT_OK(servers_->start());
  EXPECT_TRUE(eventually([&] { return reports("shards or replicas"); }));
}

TEST_F(ClickHouseSink, NoticesARestoreRightBeforeItsHeartbeat) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  EXPECT_SOON(servers_->sql("SELECT max(serial) > 4 FROM dunlin.dunlin_feeders__local", 1), "1");
  ASSERT_EQ(gateway_->stop(), 0);
  ASSERT_EQ(gateway_->log().find("sink_rewound"), std::string::npos);
  // Such a restore leaves only the newest heartbeat.
  for (const char* statement :
       {"CREATE TABLE dunlin.newest ENGINE = Memory AS SELECT * FROM dunlin.dunlin_feeders__local "
        "ORDER BY serial DESC LIMIT 1",
        "ALTER TABLE dunlin.dunlin_feeders__local DROP PARTITION ID 'all'",
        "INSERT INTO dunlin.dunlin_feeders__local SELECT * FROM dunlin.newest"})
    ASSERT_EQ(servers_->sql(statement, 1), "");
  DUNLIN_ASSERT_OK(gateway_->start());
  EXPECT_TRUE(await_log("sink_rewound"));
}

TEST_F(ClickHouseSink, GoesOnWithoutOneReplicaAndGivesItTheNewTablesLater) {
  DUNLIN_START_CLICKHOUSE(Shape::two_replicas);
  ASSERT_TRUE(await_metric("up", 1));
  servers_->kill(0);
  count(0, 10);
  EXPECT_SOON(servers_->sql("SELECT count() FROM dunlin.stream_air", 1), "10");
  // Add the column `a` after `n`, so that the table's columns are not in alphabetical order.
  ASSERT_TRUE(agent_->say("air a=1i\n"));
  EXPECT_SOON(servers_->sql("SELECT sum(a) FROM dunlin.stream_air", 1), "1");
  DUNLIN_ASSERT_OK(servers_->start());
  servers_->kill(1);
  DUNLIN_ASSERT_OK(servers_->start());
  count(10, 20);
  EXPECT_SOON(sql("SELECT count() FROM dunlin.stream_air__local FINAL"), "21");

  // Detach a table on the second replica. That replica cannot create the table again, because
  // ZooKeeper still lists it.
  ASSERT_TRUE(agent_->say("sea n=1i\n"));
  EXPECT_SOON(servers_->sql("SELECT count() FROM dunlin.stream_sea__local", 1), "1");
  ASSERT_EQ(servers_->sql("DETACH TABLE dunlin.stream_sea__local", 1), "");
  ASSERT_TRUE(agent_->say("sea n=2i,m=3i\n"));
  EXPECT_SOON(sql("SELECT sum(m) FROM dunlin.stream_sea"), "3");
  EXPECT_TRUE(await_log("the sink continues without server 2"));
}

TEST_F(ClickHouseSink, OtherDevicesGoOnWhileAViewRefusesTheReadingsOfOne) {
  DUNLIN_START_CLICKHOUSE(Shape::single);
  Member& south = fleet_->add_agent("south");
  DUNLIN_ASSERT_OK(fleet_->start());
  count(0, 5);
  ASSERT_TRUE(await_metric("readings_total", 5));
  ASSERT_EQ(sql("CREATE MATERIALIZED VIEW dunlin.picky ENGINE = Memory AS SELECT "
                "throwIf(name = 'north') AS bad FROM dunlin.stream_air__local"),
            "");
  count(5, 10);
  ASSERT_TRUE(await_log("readings of north wait"));
  count(10, 15, &south);
  EXPECT_TRUE(await_metric("readings_total", 10));
}

TEST_F(ClickHouseSink, RemovesAClaimThatAnotherGatewayMadeDuringADeletion) {
  DUNLIN_START_CLICKHOUSE(Shape::single);
  count(0, 5);
  ASSERT_TRUE(await_metric("readings_total", 5));
  // Add a slow view that looks like the table of a stream `a`. The sink searches it for rows to
  // delete, which prolongs the deletion.
  for (const char* statement :
       {"CREATE VIEW dunlin.stream_a AS SELECT * FROM dunlin.stream_air",
        "CREATE VIEW dunlin.stream_a__local AS SELECT * FROM dunlin.stream_air__local WHERE "
        "sleep(3)"})
    ASSERT_EQ(sql(statement), "");
  ASSERT_EQ(gateway_->dunlin({"sink", "replay", "--from", "1d", "--again"}).code, 0);
  EXPECT_SOON(sql("SELECT count() FROM system.processes WHERE query LIKE 'SELECT seq FROM%'"), "1");
  ASSERT_EQ(sql("INSERT INTO dunlin.dunlin_cursors__local SELECT DISTINCT node, epoch, track, "
                "4000000000, seq + after, 1 - 2 * after FROM dunlin.stream_air__local ARRAY JOIN "
                "[0, 1] AS after"),
            "");
  ASSERT_TRUE(await_log("sink_erased"));
  EXPECT_EQ(sql("SELECT seq FROM dunlin.dunlin_cursors__local WHERE written = 4000000000 GROUP BY "
                "seq HAVING sum(step) != 0"),
            "");
}

TEST_F(ClickHouseSink, SettlesTheClaimsOfMoreNodesThanOneQueryTakes) {
  DUNLIN_START_CLICKHOUSE(Shape::single);
  count(0, 1);
  ASSERT_TRUE(await_metric("readings_total", 1));
  ASSERT_EQ(sql("INSERT INTO dunlin.dunlin_cursors__local SELECT"
                " toFixedString(lower(hex(MD5(toString(number)))), 32),"
                " toFixedString('00000000000000aa', 16), 77, toUInt32(now()), 1 + after,"
                " 1 - 2 * after FROM numbers(2500) ARRAY JOIN [0, 1] AS after"),
            "");
  EXPECT_SOON(sql("SELECT written, sum(step) FROM dunlin.dunlin_cursors__local"
                  " WHERE track = 77 AND seq = 1 GROUP BY written HAVING sum(step) != 0"),
              "0\t2500");
}

// A power cut may keep the files of the cursors and lose those of the readings.
TEST_F(ClickHouseSink, SendsRecentReadingsAgainAfterACrashThatKeptTheirCursors) {
  DUNLIN_START_CLICKHOUSE(Shape::single, "");
  count(0, 10);
  ASSERT_TRUE(await_metric("readings_total", 10));
  ASSERT_EQ(sql("TRUNCATE TABLE dunlin.stream_air__local"), "");
  gateway_->kill();
  servers_->kill(0);
  DUNLIN_ASSERT_OK(servers_->start());
  DUNLIN_ASSERT_OK(gateway_->start());
  EXPECT_EQ(await_numbers(*servers_, 10), "");
}

// A server that dies in a DROP or a RENAME keeps the folder of a table that it no longer knows.
TEST_F(ClickHouseSink, CopiesTablesBesideWhatACrashHasLeft) {
  DUNLIN_START_CLICKHOUSE(Shape::single);
  const auto change = [&](const char* text) { return gateway_->dunlin({"sql", text}).code == 0; };
  const std::string items = "SELECT item FROM dunlin.table_stock",
                    scratch =
                        "SELECT count() FROM system.tables WHERE match(name, '^dunlin_(new|old)_')",
                    folder = servers_->data(0) + "data/dunlin/";
  ASSERT_TRUE(change("CREATE TABLE stock(item TEXT PRIMARY KEY)"));
  EXPECT_SOON(sql(items), "");
  const FileDescriptor watch(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  ASSERT_GE(::inotify_add_watch(watch.get(), folder.c_str(), IN_CREATE | IN_MOVED_TO), 0);
  ASSERT_TRUE(change("INSERT INTO stock VALUES('fuse')"));
  EXPECT_SOON(sql(items), "fuse");
  ASSERT_EQ(gateway_->stop(), 0);

  // Leave a folder with rows under each name that the sink has used, and one whole table.
  alignas(inotify_event) char events[16 << 10];
  std::set<std::string> used;
  for (ssize_t at = 0, size = ::read(watch.get(), events, sizeof events); at < size;) {
    const auto* event = reinterpret_cast<const inotify_event*>(events + at);
    if (std::string_view(event->name).starts_with("dunlin_")) used.insert(event->name);
    at += static_cast<ssize_t>(sizeof *event + event->len);
  }
  ASSERT_GE(used.size(), 2U);
  for (const std::string& name : used) {
    ASSERT_EQ(sql("DROP TABLE IF EXISTS dunlin." + name), "");
    std::filesystem::copy(folder + "table_stock", folder + name,
                          std::filesystem::copy_options::recursive);
  }
  ASSERT_EQ(sql("CREATE TABLE dunlin." + *used.begin() + "0 AS dunlin.table_stock"), "");
  ASSERT_EQ(sql("DETACH TABLE dunlin.table_stock"), "");
  ASSERT_TRUE(std::filesystem::remove(servers_->data(0) + "metadata/dunlin/table_stock.sql"));

  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(change("DELETE FROM stock; INSERT INTO stock VALUES('wire')"));
  EXPECT_SOON(sql(items), "wire");
  EXPECT_SOON(sql(scratch), "0");
  servers_->kill(0);
  DUNLIN_ASSERT_OK(servers_->start());
  EXPECT_SOON(sql(items), "wire");
}

TEST_F(ClickHouseSink, CopiesTablesAndFindsAndFixesMissingRows) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  for (const char* change :
       {"CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER, photo BLOB)",
        "INSERT INTO stock VALUES('fuse', 3, x'4100'), ('wire', NULL, NULL)"})
    ASSERT_EQ(gateway_->dunlin({"sql", change}).code, 0);
  EXPECT_SOON(sql("SELECT * FROM dunlin.table_stock ORDER BY item"),
              "fuse\t3\tA\\0\nwire\t\\N\t\\N");
  ASSERT_EQ(gateway_->dunlin({"sql", "DELETE FROM stock WHERE item = 'fuse'"}).code, 0);
  EXPECT_SOON(servers_->sql("SELECT item FROM dunlin.table_stock", 1), "wire");
  ASSERT_EQ(gateway_->dunlin({"sql", "DROP TABLE stock"}).code, 0);
  EXPECT_SOON(servers_->sql("EXISTS TABLE dunlin.table_stock", 1), "0");

  count(0, 50);
  ASSERT_TRUE(await_metric("readings_total", 50));
  for (const std::size_t server : {0U, 1U})
    servers_->sql("ALTER TABLE dunlin.stream_air__local DELETE WHERE assumeNotNull(n) < 7", server);
  EXPECT_SOON(sql("SELECT count() FROM dunlin.stream_air"), "43");
  EXPECT_THAT(gateway_->dunlin({"sink", "check"}).text, HasSubstr("lacks 7 delivered readings"));
  EXPECT_EQ(gateway_->dunlin({"sink", "replay", "--from", "1d", "--again"}).code, 0);
  ASSERT_TRUE(await_metric("readings_total", 100));
  EXPECT_EQ(await_numbers(*servers_, 50), "");
  EXPECT_THAT(gateway_->dunlin({"sink", "check"}).text, HasSubstr("as many rows as the 50"));
}

TEST_F(ClickHouseSink, AnswersForReadingsThatTheGatewayLacks) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  ASSERT_TRUE(agent_->say("air n=100i\n"));
  ASSERT_TRUE(await_metric("readings_total", 1));
  // Insert two readings twice each. The series must count each of them once.
  const std::string row = "(1780272000, 1780272000000001, '" + agent_->node() + "', 'north', ";
  for (int twice = 0; twice < 2; ++twice) {
    ASSERT_EQ(
        sql("INSERT INTO dunlin.stream_air__local (time, time__us, node, name, seq, n) VALUES " +
            row + "1, 1), " + row + "2, 4)"),
        "");
  }
  // The cursors tell that an earlier gateway has delivered them.
  const std::string log = "('" + agent_->node() + "', '0000000000000001', 1, 0, ";
  ASSERT_EQ(
      sql("INSERT INTO dunlin.dunlin_cursors__local VALUES " + log + "1, 1), " + log + "3, -1)"),
      "");
  ASSERT_EQ(gateway_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(await_metric("up", 1));
  EXPECT_THAT(
      gateway_
          ->get("/v1/series?stream=air&fields=n&bucket=1h&from=2026-06-01&to=2026-06-02&format=csv")
          .body,
      HasSubstr("1780272000000000," + agent_->node() + ",north,n,2,2.5,1.0,4.0"));
}

TEST_F(ClickHouseSink, ExplainsAWrongPasswordAndAnIncompleteListOfServers) {
  DUNLIN_START_CLICKHOUSE(Shape::two_shards);
  const auto restart_with = [&](std::string keys, const std::string& from, const std::string& to) {
    gateway_->kill();
    keys.replace(keys.find(from), from.size(), to);
    gateway_->configure([&](auto& options) { options.more = keys; });
    DUNLIN_ASSERT_OK(gateway_->start());
  };
  restart_with(sink_section(*servers_), "\"dunlin\"", "\"default\"");
  EXPECT_TRUE(await_log("check username, password_file"));
  EXPECT_THAT(gateway_->log(), testing::Not(HasSubstr(ClickHouseServers::kPassword)));
  restart_with(sink_section(*servers_), "\", ", "\"] # ");
  EXPECT_TRUE(await_log("has 2 servers"));
}

}  // namespace
}  // namespace dunlin::test
