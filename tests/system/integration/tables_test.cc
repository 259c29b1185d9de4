// Gateways and an agent write to shared tables offline, reconnect, and converge on the same rows.
// Uses real programs and a mosquitto with ACLs.
//
// check: medium -- SharedTables.AWriteWaitsForGateways*
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <thread>

#include "common/base/shared_tables.h"
#include "common/storage/sqlite.h"
#include "dunlin/database.h"
#include "tests/support/event_list.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin {
namespace {

using test::after_replication;
using test::Member;
using testing::HasSubstr;

// Returns what `sql` prints.
std::string run(const Member& member, const std::string& sql) {
  return member.command({"sql", sql}).text;
}

std::string rows(const Member& member) {
  const query::Table table = member.sql(
      "SELECT group_concat(item || ' ' || amount || ' ' || place) FROM"
      " (SELECT * FROM stock ORDER BY item)");
  const auto* const text =
      table.rows.empty() ? nullptr : std::get_if<std::string>(&table.rows[0][0]);
  return text == nullptr ? "" : *text;
}

class Tables {
 public:
  explicit Tables(test::Fleet& fleet)
      : north(fleet.add_gateway({.name = "north", .cells = {"north"}})),
        south(fleet.add_gateway({.name = "south", .cells = {"south"}})),
        van(fleet.add_agent("van", {.cells = {"south"}, .more = "[tables]\n"})),
        pump(fleet.add_agent("pump", {.cells = {"south"}})) {}

  // Waits until all nodes that keep tables have these rows.
  testing::AssertionResult all_have(const std::string& wanted) {
    for (const Member* const member : {&north, &south, &van}) {
      if (!after_replication([&] { return rows(*member) == wanted; }))
        return testing::AssertionFailure() << member->name() << " has " << rows(*member) << "\n"
                                           << member->log();
    }
    return testing::AssertionSuccess();
  }

  testing::AssertionResult fill() {
    run(north, "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER, place TEXT)");
    run(north, "INSERT INTO stock VALUES('fuse', 10, 'shelf')");
    return all_have("fuse 10 shelf");
  }

  Member &north, &south, &van, &pump;
};

TEST(SharedTables, NodesConvergeAfterOfflineWrites) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  const std::string create =
      "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER, place TEXT)";
  EXPECT_NE(run(tables.van, create).find("may not define"), std::string::npos);
  EXPECT_EQ(run(tables.north, create), "0 rows changed\n");
  EXPECT_EQ(run(tables.north, "INSERT INTO stock VALUES('fuse', 10, 'shelf')"), "1 row changed\n");
  ASSERT_TRUE(tables.all_have("fuse 10 shelf"));

  fleet.broker().kill();
  // Kill the agent `van` during updates. The last update may be stored but not acknowledged.
  std::atomic<int> taken = 0;
  std::thread taking([&] {
    while (run(tables.van, "UPDATE stock SET amount = amount - 1") == "1 row changed\n") ++taken;
  });
  EXPECT_TRUE(after_replication([&] { return taken >= 5; }));
  tables.van.kill();
  taking.join();
  DUNLIN_ASSERT_OK(tables.van.start());
  EXPECT_EQ(run(tables.van, "UPDATE stock SET amount = amount - 100, place = 'van'"),
            "1 row changed\n");
  const std::int64_t left = tables.van.sql_integer("SELECT amount FROM stock");
  EXPECT_LE(left, 10 - taken - 100);
  EXPECT_GE(left, 10 - taken - 101);
  const auto reply =
      test::http_post(tables.south.http_port(), "/v1/sql",
                      R"({"sql": "UPDATE stock SET amount = amount + ?", "params": [1000]})");
  ASSERT_TRUE(reply.ok());
  EXPECT_EQ(reply->body, "{\"changed\":1,\"entry\":1}\n");

  DUNLIN_ASSERT_OK(fleet.broker().restart());
  EXPECT_TRUE(tables.all_have("fuse " + std::to_string(left + 1000) + " van"));
  EXPECT_FALSE(std::filesystem::exists(tables.pump.data_dir() + "/tables.db"));
  for (const Member* const member : {&tables.van, &tables.pump})
    EXPECT_EQ(member->sql_integer("SELECT count(*) FROM logs WHERE track = 1"), 0)
        << member->name() << " hears no readings of others";
}

TEST(SharedTables, AnAgentPutsAKeyThatTheFleetReads) {
  DUNLIN_FLEET(fleet);
  const Tables tables(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  const auto get = [](const Member& member, const std::string& key) {
    return member.dunlin({"kv", "get", key});
  };
  EXPECT_EQ(tables.van.dunlin({"kv", "put", "config/interval", "-10s"}).code, 0);
  EXPECT_EQ(tables.van.dunlin({"kv", "put", "other", "1"}).code, 0);
  EXPECT_EQ(get(tables.van, "config/interval").text, "-10s");
  // A later write may arrive before an earlier one.
  EXPECT_TRUE(after_replication(
      [&] { return tables.north.dunlin({"kv", "list"}).text == "config/interval\nother\n"; }));
  EXPECT_EQ(get(tables.north, "other").text, "1");
  EXPECT_EQ(get(tables.north, "config/interval").text, "-10s");
  EXPECT_EQ(tables.north.dunlin({"kv", "list", "config/"}).text, "config/interval\n");
  EXPECT_EQ(test::http_get(tables.north.http_port(), "/v1/kv/other")->body, "1");

  EXPECT_EQ(tables.north.dunlin({"kv", "delete", "config/interval"}).code, 0);
  EXPECT_TRUE(after_replication([&] { return get(tables.van, "config/interval").code == 1; }));
  EXPECT_EQ(get(tables.van, "config/interval").text, "");
  EXPECT_EQ(tables.van.dunlin({"kv", "list", "--json"}).text,
            "{\"columns\":[\"key\"],\"rows\":[[\"other\"]],\"truncated\":false}\n");
  EXPECT_NE(get(tables.pump, "other").text.find("keeps no tables"), std::string::npos);
}

TEST(SharedTables, ProgramsFollowTheChangesOfOtherNodes) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  run(tables.north, "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER, place TEXT)");
  run(tables.north, "INSERT INTO stock VALUES('fuse', 10, 'shelf')");
  ASSERT_TRUE(tables.all_have("fuse 10 shelf"));

  const std::string path = "/v1/changes?table=stock";
  const auto begin = test::http_follow(tables.south.http_port(), path, "", "}\n\n");
  ASSERT_TRUE(begin.ok());
  ASSERT_TRUE(begin->body.starts_with("id: ")) << begin->body;
  const std::string id = begin->body.substr(4, begin->body.find('\n') - 4);
  const std::string output = fleet.folder().file("watch");
  const auto printed = [&](const std::string& text) {
    return after_replication([&] {
      std::ifstream in(output);
      const std::string all{std::istreambuf_iterator<char>(in), {}};
      return all.find(text) != std::string::npos;
    });
  };
  auto watch = test::ChildProcess::start(
      {.program = test::built_program("dunlin"),
       .args = {"table", "watch", "stock", "--data-dir", tables.north.data_dir()},
       .output_file = output});
  ASSERT_TRUE(watch.ok());
  ASSERT_TRUE(printed("reset"));

  run(tables.van, "UPDATE stock SET amount = 9");
  const std::string row = R"("before":{"item":"fuse","amount":10,"place":"shelf"},)"
                          R"("after":{"item":"fuse","amount":9,"place":"shelf"},"node":")" +
                          tables.van.node();
  const auto event = test::http_follow(tables.south.http_port(), path, id, "}\n\n");
  ASSERT_TRUE(event.ok());
  EXPECT_NE(event->body.find(row), std::string::npos) << event->body;
  EXPECT_TRUE(printed(row));
}

TEST(SharedTables, AWriteWaitsForGatewaysOrStaysInTheOutbox) {
  DUNLIN_FLEET(fleet);
  Member& first = fleet.add_gateway({.name = "first"});
  fleet.add_gateway({.name = "second"});
  Member& van = fleet.add_agent("van", {.more = "[tables]\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  // Wait until the nodes know each other, because a node ignores acknowledgements from a gateway
  // that has not announced itself yet.
  for (const auto& gateway : fleet.gateways())
    ASSERT_TRUE(after_replication([&] { return gateway->events("peer_up").size() >= 2; }));
  ASSERT_TRUE(after_replication([&] { return van.events("tables_caught_up").size() >= 2; }));
  for (const Member* const writer : {&van, &first}) {
    EXPECT_EQ(writer->dunlin({"kv", "put", writer->name(), "1", "--wait", "gateways=2"}).code, 0);
    for (const auto& gateway : fleet.gateways())
      EXPECT_EQ(
          gateway->sql_integer("SELECT sum(segments) FROM logs WHERE track = 2 AND node = x'" +
                               writer->node() + "'"),
          1);
  }
  const auto outbox = [&] { return van.dunlin({"table", "outbox", "--format", "csv"}).text; };
  const std::string empty = outbox();
  EXPECT_THAT(empty, testing::MatchesRegex("time,table,key,change\r?\n"));
  EXPECT_EQ(van.dunlin({"kv", "put", "typo", "1", "--wait", "2"}).code, 2);
  EXPECT_EQ(van.dunlin({"kv", "get", "typo"}).code, 1);

  fleet.broker().kill();
  const auto late =
      van.dunlin({"kv", "put", "late", "1", "--wait", "gateways=1", "--timeout", "50ms"});
  EXPECT_EQ(late.code, 1);
  EXPECT_THAT(late.text, HasSubstr("do not repeat it; 0 of 1 gateways"));
  EXPECT_THAT(outbox(), HasSubstr(",kv,late,value = 1"));
  const auto post = [&](const std::string& more) {
    return test::http_post(first.http_port(), "/v1/sql",
                           R"({"sql": "DELETE FROM kv WHERE key = 'first'", )" + more + "}")
        .value();
  };
  EXPECT_EQ(post(R"("dryrun": true)").status, 400);
  EXPECT_THAT(post(R"("dry_run": true)").body, HasSubstr(R"(["kv","first","deleted"])"));
  EXPECT_EQ(post(R"("wait_gateways": 2)").status, 202);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  EXPECT_TRUE(after_replication([&] { return outbox() == empty; })) << outbox();
}

TEST(SharedTables, AProgramHearsOfPeersAndConflicts) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(tables.fill());
  const auto south = SharedTables::connect(tables.south.data_dir());
  test::EventList at_gateway(*south);
  ASSERT_TRUE(tables.pump.say("air t=1i\n"));
  ASSERT_TRUE(after_replication([&] { return tables.south.readings() == 1; }));
  tables.pump.kill();
  EXPECT_TRUE(at_gateway.gets(Event::Kind::peer_down, tables.pump.node()));
  fleet.broker().kill();
  EXPECT_TRUE(at_gateway.gets(Event::Kind::error, "", "no broker"));
  run(tables.van, "UPDATE stock SET place = 'van'");
  run(tables.south, "UPDATE stock SET place = 'cellar'");
  run(tables.south, "ALTER TABLE stock ADD COLUMN colour TEXT");
  const auto van = SharedTables::connect(tables.van.data_dir());
  test::EventList events(*van);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  EXPECT_TRUE(events.gets(Event::Kind::peer_up, tables.south.node()));
  EXPECT_TRUE(events.gets(Event::Kind::caught_up, tables.south.node()));
  EXPECT_EQ(rows(tables.van), "fuse 10 cellar");
  EXPECT_TRUE(events.gets(Event::Kind::conflict, "stock", "[fuse] place"));
  EXPECT_TRUE(events.gets(Event::Kind::schema, tables.south.node()));
}

TEST(SharedTables, LogsShrinkAndAReflashedAgentGetsItsOwnRowsBack) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(tables.fill());
  const auto van = SharedTables::connect(tables.van.data_dir());
  DUNLIN_ASSERT_OK(van->write("UPDATE stock SET amount = amount - 3"));
  for (int i = 0; i < 50; ++i)
    DUNLIN_ASSERT_OK(van->write("REPLACE INTO kv VALUES('photo', randomblob(30000))"));
  for (const Member* const member : {&tables.van, &tables.south, &tables.north}) {
    EXPECT_TRUE(after_replication([&] {
      // Force a write, because a node saves received acknowledgements with its next write.
      (void)van->write("REPLACE INTO kv VALUES('tick', random())");
      return member->sql_integer(
                 "SELECT min(first) FROM segments JOIN logs l ON l.id = log WHERE track = 2 "
                 "AND node = x'" +
                 tables.van.node() + "'") > 40;
    })) << member->name();
  }
  tables.van.stop();
  for (const char* file : {"/log.db", "/tables.db"})
    DUNLIN_ASSERT_OK(storage::delete_database(tables.van.data_dir() + file));
  DUNLIN_ASSERT_OK(tables.van.start());
  EXPECT_TRUE(tables.all_have("fuse 7 shelf"));
}

TEST(SharedTables, ARestoredSnapshotCountsNothingTwice) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(tables.fill());
  const std::vector<Member*> members{&tables.van, &tables.north};
  for (Member* const member : members) run(*member, "UPDATE stock SET amount = amount + 1");
  ASSERT_TRUE(tables.all_have("fuse 12 shelf"));
  const auto snapshot = [&](const Member* member, const char* verb) {
    return member->dunlin({"snapshot", verb, fleet.folder().file("saved-" + member->name())}).text;
  };
  for (Member* const member : members) EXPECT_THAT(snapshot(member, "save"), HasSubstr("Saved"));
  for (Member* const member : members) run(*member, "UPDATE stock SET amount = amount + 100");
  ASSERT_TRUE(tables.all_have("fuse 212 shelf"));

  fleet.broker().kill();
  for (Member* const member : members) {
    EXPECT_THAT(snapshot(member, "restore"), HasSubstr("is not empty"));
    member->kill();
    std::filesystem::remove_all(member->data_dir());
    EXPECT_THAT(snapshot(member, "restore"), HasSubstr("Restored"));
    DUNLIN_ASSERT_OK(member->start());
    run(*member, "UPDATE stock SET amount = amount + 1000");
    EXPECT_EQ(rows(*member), "fuse 1012 shelf");
  }
  // The agent has left the snapshot's epoch without the word of a gateway, which might be behind.
  EXPECT_EQ(tables.van.sql_integer("SELECT count(DISTINCT epoch) FROM logs"
                                   " WHERE lower(hex(node)) = '" +
                                   tables.van.node() + "'"),
            2);
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  EXPECT_TRUE(tables.all_have("fuse 2212 shelf"));
}

TEST(SharedTables, AFileCarriesChangesAndReadingsBetweenIslands) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  fleet.broker().kill();
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_EQ(tables.van.dunlin({"kv", "put", "from/van", "1"}).code, 0);
  EXPECT_EQ(tables.south.dunlin({"kv", "put", "from/south", "1"}).code, 0);
  ASSERT_TRUE(tables.van.say("air t=1i\n"));
  ASSERT_TRUE(after_replication([&] { return tables.van.readings() == 1; }));
  const std::string stick = fleet.folder().file("stick");
  const auto fill_stick = [&](const Member& from) {
    std::filesystem::remove(stick);
    EXPECT_THAT(from.dunlin({"node", "export", stick}).text, HasSubstr(" exported"));
  };
  const auto bring = [&](const Member& to) { return to.dunlin({"node", "import", stick}).text; };
  fill_stick(tables.van);
  DUNLIN_ASSERT_OK(
      storage::Connection::open(stick, SQLITE_OPEN_READWRITE)
          ->execute(
              "UPDATE segments SET body = CAST(replace(body, 'from/van', 'from/foe') AS BLOB)"));
  EXPECT_THAT(bring(tables.south), HasSubstr(", 1 refused"));
  fill_stick(tables.van);
  EXPECT_THAT(bring(tables.south), testing::StartsWith("1 segment stored"));
  fill_stick(tables.south);
  EXPECT_THAT(bring(tables.van), HasSubstr("only a gateway"));
  EXPECT_THAT(bring(tables.north), HasSubstr(", 0 refused"));
  EXPECT_THAT(bring(tables.north), testing::StartsWith("0 segments stored"));
  EXPECT_TRUE(after_replication(
      [&] { return tables.north.dunlin({"kv", "list"}).text == "from/south\nfrom/van\n"; }));
  EXPECT_EQ(tables.north.readings(), 1);

  DUNLIN_FLEET(strangers);
  const Member& stranger = strangers.add_gateway();
  DUNLIN_ASSERT_OK(strangers.start());
  EXPECT_THAT(bring(stranger), HasSubstr("\n0 segments stored, 0 known"));
}

TEST(SharedTables, TheCommandLineImportsRowsAndShowsTheirPast) {
  DUNLIN_FLEET(fleet);
  const Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(fleet.start());
  run(gateway, "CREATE TABLE parts(id INTEGER PRIMARY KEY, name TEXT)");
  const std::string file = fleet.folder().file("parts.csv");
  {
    std::ofstream out(file);
    out << "\xef\xbb\xbfid,name\r\n1,\"a \"\"nut\"\",\nsmall\"\r\n2,\n3,\"\"\n";
    for (int id = 4; id <= 2500; ++id) out << id << "," << std::string(100, 'x') << "\n";
  }
  EXPECT_EQ(gateway.dunlin({"table", "import", "parts", file}).text, "2500 rows imported\n");
  EXPECT_EQ(gateway.sql("SELECT name FROM parts LIMIT 3").rows,
            (std::vector<SqlValues>{{"a \"nut\",\nsmall"}, {SqlValue()}, {""}}));
  const std::string then = std::to_string(gateway.sql_integer("SELECT now()"));
  std::ofstream(file, std::ios::app) << "2501,good\nseven,bad\n2503,good\n";
  EXPECT_THAT(gateway.dunlin({"table", "import", "parts", file}).text,
              HasSubstr("row 2502 after the header"));
  EXPECT_THAT(gateway.dunlin({"sql", "--dry-run", "DELETE FROM parts WHERE id = 7"}).text,
              HasSubstr("deleted"));
  std::ofstream(file) << "key,value\n1,10\n2,0.5\n3,007\n4,\"10\"\n";
  EXPECT_EQ(gateway.dunlin({"table", "import", "kv", file}).code, 0);
  EXPECT_EQ(gateway.sql("SELECT value FROM kv").rows,
            (std::vector<SqlValues>{{std::int64_t{10}}, {0.5}, {"007"}, {"10"}}));
  const std::string count = "SELECT count(*) FROM parts";
  EXPECT_THAT(gateway.dunlin({"sql", count}).text, HasSubstr("2501"));
  EXPECT_THAT(gateway.dunlin({"sql", count, "--as-of", then}).text, HasSubstr("2500"));
  EXPECT_THAT(gateway.dunlin({"table", "history", "parts", "2501"}).text,
              HasSubstr(gateway.node() + "  name = good"));
}

TEST(SharedTables, AnImportCreatesAMissingTableAfterAPreview) {
  DUNLIN_FLEET(fleet);
  const Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(fleet.start());
  const std::string file = fleet.folder().file("parts.csv");
  std::ofstream(file) << "amount,id,unit price,note\n3,12,1.50,\n3,007,2,new\n";
  EXPECT_THAT(gateway.dunlin({"table", "import", "parts", file, "--dry-run"}).text,
              HasSubstr("\"id\" TEXT PRIMARY KEY,\n  \"amount\" INTEGER,\n  \"unit_price\" REAL,"));
  EXPECT_THAT(gateway.dunlin({"table", "import", "parts", file}).text, HasSubstr("use --yes"));
  EXPECT_NE(gateway.dunlin({"sql", "SELECT * FROM parts"}).code, 0);
  EXPECT_THAT(gateway.dunlin({"table", "import", "parts", file, "--yes"}).text,
              HasSubstr("2 rows imported"));
  EXPECT_EQ(gateway.dunlin({"table", "import", "parts", file}).text, "2 rows imported\n");
  EXPECT_EQ(gateway.sql("SELECT id, unit_price FROM parts ORDER BY id").rows,
            (std::vector<SqlValues>{{"007", 2.0}, {"12", 1.5}}));

  std::ofstream(file) << "id,note\n1,a\n1,b";
  EXPECT_THAT(gateway.dunlin({"table", "import", "notes", file, "--yes"}).text,
              HasSubstr("row_id INTEGER PRIMARY KEY"));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM notes"), 2);
  std::ofstream(file) << "id,note\n1,a\n2\n";
  EXPECT_THAT(gateway.dunlin({"table", "import", "bad", file, "--yes"}).text, HasSubstr("row 2"));
  EXPECT_NE(gateway.dunlin({"sql", "SELECT * FROM bad"}).code, 0);
}

TEST(SharedTables, AnImportTakesTabsAndSemicolonsWithDecimalCommas) {
  DUNLIN_FLEET(fleet);
  const Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(fleet.start());
  const std::string file = fleet.folder().file("parts.csv");
  std::ofstream(file) << "name;price\nfuse;1,50\npump;1.200\n";
  EXPECT_THAT(gateway.dunlin({"table", "import", "parts", file, "--yes"}).text,
              testing::HasSubstr("\"1.200\" is ambiguous"));
  std::ofstream(file) << "name;price;pins\r\nfuse;1,50;3,4\r\nlamp;2;\"a;b\"\r\n";
  EXPECT_THAT(gateway.dunlin({"table", "import", "parts", file, "--yes"}).text,
              HasSubstr("2 rows imported"));
  std::ofstream(file) << "name\tprice\tpins\nplug\t0.5\tc;d,e\n";
  EXPECT_EQ(gateway.dunlin({"table", "import", "parts", file}).text, "1 row imported\n");
  EXPECT_EQ(gateway.sql("SELECT pins, price FROM parts ORDER BY name").rows,
            (std::vector<SqlValues>{{"3,4", 1.5}, {"a;b", 2.0}, {"c;d,e", 0.5}}));
}

TEST(SharedTables, ViewsReplicateAndWritesReadReadings) {
  DUNLIN_FLEET(fleet);
  const Member& gateway = fleet.add_gateway();
  const Member& van = fleet.add_agent("van", {.more = "[tables]\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_EQ(van.dunlin({"reading", "append", "air", "celsius=20.5"}).code, 0);
  run(gateway,
      "CREATE TABLE sensors(name TEXT PRIMARY KEY, shift REAL, last REAL);"
      " CREATE TABLE means(name TEXT PRIMARY KEY, mean REAL, at INTEGER DEFAULT (now()));"
      " INSERT INTO sensors(name, shift) VALUES('van', 1); CREATE VIEW calibrated AS"
      " SELECT device, celsius + shift AS value FROM air JOIN sensors ON sensors.name = device");
  for (const Member* member : {&gateway, &van}) {
    const auto value = [&] { return run(*member, "SELECT value FROM calibrated"); };
    ASSERT_TRUE(after_replication([&] { return value().find("21.5") != std::string::npos; }))
        << value();
  }
  const auto tables = SharedTables::connect(van.data_dir());
  DUNLIN_ASSERT_OK(tables->write(
      "BEGIN; DELETE FROM means; INSERT INTO means(name, mean) SELECT device, avg(value) * ? FROM"
      " calibrated GROUP BY 1 ON CONFLICT DO NOTHING; UPDATE sensors SET last = m FROM"
      " (SELECT device, max(celsius) AS m FROM air GROUP BY 1) WHERE name = device; COMMIT",
      {2}));
  EXPECT_THAT(run(van, "SELECT mean + last FROM means JOIN sensors USING(name) WHERE at > 0"),
              HasSubstr("63.5"));
  EXPECT_THAT(run(van,
                  "UPDATE sensors SET shift = 2;"
                  " REPLACE INTO means(name, mean) SELECT * FROM calibrated"),
              HasSubstr("make two writes"));
  EXPECT_THAT(run(gateway, "CREATE VIEW air AS SELECT 1"), HasSubstr("a stream has the name"));
  // A view that is older than a stream must not let a DELETE through to the readings.
  run(gateway, "DROP VIEW calibrated; CREATE VIEW soil AS SELECT celsius FROM stream_soil");
  EXPECT_THAT(run(gateway, "SELECT * FROM calibrated"), HasSubstr("calibrated"));
  ASSERT_EQ(van.dunlin({"reading", "append", "soil", "celsius=20.5"}).code, 0);
  ASSERT_TRUE(after_replication([&] {
    return gateway.get_json("/v1/status").dump().find("table_problem") != std::string::npos &&
           run(gateway, "SELECT * FROM soil").find("20.5") != std::string::npos;
  }));
  EXPECT_NE(gateway.dunlin({"sql", "DELETE FROM soil"}).code, 0);
  EXPECT_THAT(run(gateway, "SELECT * FROM soil"), HasSubstr("20.5"));
}

TEST(SharedTables, MigrationsApplyOnceAndTheSchemaNamesDevicesThatAreBehind) {
  DUNLIN_FLEET(fleet);
  const Member& gateway = fleet.add_gateway();
  Member& van = fleet.add_agent("van", {.more = "[tables]\n"});
  fleet.add_agent("pump");
  DUNLIN_ASSERT_OK(fleet.start());
  const std::string folder = fleet.folder().file("migrations");
  std::filesystem::create_directory(folder);
  const auto put = [&](const char* name, const char* sql) {
    std::ofstream(folder + "/" + name) << sql;
  };
  const auto migrate = [&](const char* flag) {
    return gateway.dunlin({"table", "migrate", folder, flag}).text;
  };
  const auto schema_says = [&](const std::string& text) {
    return after_replication(
        [&] { return gateway.dunlin({"table", "schema"}).text.find(text) != text.npos; });
  };
  std::filesystem::create_directory(folder + "/001_stock");
  put("001_stock/migration.sql",
      "BEGIN; CREATE TABLE stock(item TEXT PRIMARY KEY); COMMIT;\n-- migrate:down\nDROP TABLE "
      "stock");
  put("001_stock.down.sql", "DROP TABLE stock");
  put("2_van's.up.sql", "INSERT INTO stock VALUES(1), (2), (3), (4), (5), (6), (7) -- seeds");
  put("10_typo.sql", "ALTER TABLE stok ADD COLUMN colour TEXT");
  EXPECT_THAT(migrate("--yes"), HasSubstr("10_typo.sql: "));
  std::filesystem::remove(folder + "/10_typo.sql");
  EXPECT_THAT(migrate("--dry-run"), HasSubstr("2 more rows"));
  EXPECT_THAT(gateway.dunlin({"table", "migrate", folder}).text, HasSubstr("use --yes"));
  EXPECT_TRUE(schema_says("-- schema version 0\n"));
  EXPECT_THAT(migrate("--yes"), HasSubstr("at version 2."));
  EXPECT_EQ(migrate("--yes"), "The schema is up to date, at version 2.\n");
  auto at_van = Database::connect(van.data_dir());
  DUNLIN_ASSERT_OK(at_van->require_schema(2, std::chrono::seconds(60)));
  EXPECT_TRUE(schema_says("no device is behind")) << gateway.dunlin({"table", "schema"}).text;
  EXPECT_THAT(van.dunlin({"table", "schema"}).text, HasSubstr("only a gateway knows"));

  const Result<void> required = at_van->require_schema(3, {});
  van.stop();
  put("3_colour.sql", "ALTER TABLE stock ADD COLUMN colour TEXT;");
  EXPECT_THAT(migrate("--yes"), HasSubstr("at version 3."));
  EXPECT_THAT(
      gateway.dunlin({"table", "schema"}).text,
      testing::AllOf(HasSubstr("colour"), HasSubstr("van (" + van.node() + ") has version 2")));
  EXPECT_THAT(gateway.dunlin({"table", "schema", "--json"}).text, HasSubstr(R"("version":2}])"));
  ASSERT_FALSE(required.ok());
  EXPECT_THAT(required.error().context, HasSubstr("version 3, but this node has 2"));
  DUNLIN_ASSERT_OK(van.start());
  EXPECT_TRUE(schema_says("no device is behind"));

  put("3_colour.sql", "ALTER TABLE stock ADD COLUMN color TEXT;");
  EXPECT_THAT(migrate("--yes"), HasSubstr("3_colour.sql differs"));
  put("03_size.sql", "");
  EXPECT_THAT(migrate("--yes"), HasSubstr("have the same number"));
  std::filesystem::rename(folder + "/03_size.sql", folder + "/size.sql");
  EXPECT_THAT(migrate("--yes"), HasSubstr("size.sql must begin with a number"));
}

TEST(SharedTables, TheOnlyGatewayGetsItsTablesBackFromAnAgent) {
  DUNLIN_FLEET(fleet);
  Member& gateway = fleet.add_gateway();
  const Member& van = fleet.add_agent("van", {.more = "[tables]\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_EQ(gateway.dunlin({"kv", "put", "a", "1"}).code, 0);
  ASSERT_TRUE(after_replication([&] { return van.dunlin({"kv", "get", "a"}).text == "1"; }));
  gateway.stop();
  for (const char* file : {"/log.db", "/tables.db"})
    DUNLIN_ASSERT_OK(storage::delete_database(gateway.data_dir() + file));
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(after_replication([&] { return gateway.dunlin({"kv", "get", "a"}).text == "1"; }));
}

TEST(SharedTables, OnlyTheOperatorsAgentWritesToTheOperatorsTable) {
  DUNLIN_FLEET(fleet);
  Tables tables(fleet);
  const Member& desk =
      fleet.add_agent("desk", {.of_operator = true, .cells = {"north"}, .more = "[tables]\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  run(desk, "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INT, place TEXT) WRITERS operator");
  EXPECT_EQ(run(desk, "INSERT INTO stock VALUES('fuse', 10, 'shelf')"), "1 row changed\n");
  ASSERT_TRUE(tables.all_have("fuse 10 shelf"));
  for (const Member* const member : {&tables.north, &tables.van})
    EXPECT_THAT(run(*member, "DELETE FROM stock"), HasSubstr("only the operator writes"));
}

}  // namespace
}  // namespace dunlin
