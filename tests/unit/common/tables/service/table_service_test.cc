#include "common/tables/service/table_service.h"

#include <gtest/gtest.h>

#include <cmath>
#include <filesystem>
#include <fstream>

#include "common/query/query.h"
#include "common/series/corrections/correction.h"
#include "common/tables/service/history.h"
#include "tests/support/event_list.h"
#include "tests/support/eventually.h"
#include "tests/support/segment_maker.h"
#include "tests/support/table_node.h"

namespace dunlin::tables {
namespace {

using namespace std::chrono_literals;
using test::eventually;

class TableServiceTest : public testing::Test, protected test::TableNode {
 protected:
  void SetUp() override { start(); }
  // Stores segments of another node while this one is stopped.
  void store(const std::vector<SegmentRecord>& segments) {
    auto opened = storage::LogStore::open({.path = folder_.file("log.db"), .fresh_epoch = Epoch{7}},
                                          key_->node(), *verifier_, nullptr);
    ASSERT_TRUE(opened.ok()) << opened.error().message();
    ASSERT_TRUE(opened->commit({.segments = segments}).ok());
  }
  void remove_tables() {
    for (const char* const end : {"", "-wal", "-shm"})
      std::filesystem::remove(folder_.file("tables.db") + end);
  }
  SharedTables::Written write(const std::string& sql,
                              const std::vector<series::Value>& values = {}) {
    const Result<SharedTables::Written> written = tables_->write(sql, values);
    EXPECT_TRUE(written.ok()) << written.error().message();
    return written.ok() ? *written : SharedTables::Written{};
  }
  std::string text(const std::string& sql) const {
    auto db = storage::Connection::open(folder_.file("tables.db"), SQLITE_OPEN_READONLY);
    const Result<std::string> found = db.ok() ? db->query_text(sql) : db.error();
    return found.ok() ? *found : found.error().message();
  }

  const std::unique_ptr<SharedTables> client_ = SharedTables::connect(folder_.path());
};

TEST_F(TableServiceTest, WritesAreInTheLogAndInTheTables) {
  EXPECT_EQ(write("-- what is there\nCREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER);")
                .entry,
            1u);
  const auto written = write("INSERT INTO stock VALUES(?1, ?2)", {"nut", std::int64_t{5}});
  EXPECT_EQ(written.rows, 1u);
  EXPECT_EQ(written.entry, 2u);
  EXPECT_EQ(text("SELECT item || n FROM stock"), "nut5");
  EXPECT_EQ(write("UPDATE stock SET n = n").entry, 0u) << "nothing changed";
  const auto refused = tables_->write("INSERT INTO stock VALUES(NULL, 1)", {});
  ASSERT_FALSE(refused.ok());
  EXPECT_EQ(refused.error().code, Errc::invalid_argument) << refused.error().message();
  EXPECT_EQ(tables_->write("INSERT INTO stock VALUES('nut', 1)", {}).error().code, Errc::exists);
}

TEST_F(TableServiceTest, NewTablesHaveNoProblem) {
  write("CREATE TABLE limits(node TEXT PRIMARY KEY, high INTEGER)");
  tables_.reset();
  auto feed = TableFeed::open({.data_dir = folder_.path(), .self = node_->tables_log()}).value();
  EXPECT_EQ(feed.problems().value(), std::vector<Problem>());
}

TEST_F(TableServiceTest, AnEntryThatTakesTooLongWaitsAlone) {
  write("CREATE TABLE a(k PRIMARY KEY); INSERT INTO a VALUES(1)");
  write("ALTER TABLE a ADD b; UPDATE a SET b = k + 1");
  write("INSERT INTO kv VALUES('later', 1)");
  tables_.reset();
  remove_tables();
  UtcMicros now = utc_now();
  auto feed =
      TableFeed::open(
          {.data_dir = folder_.path(), .self = node_->tables_log(), .now = [&] { return now; }})
          .value();
  const auto waiting_with = [&](Duration time_max) {
    feed.tables().store().evaluator().time_max = time_max;
    for (int round = 0; round < 2; ++round) {
      feed.rescan();
      EXPECT_TRUE(feed.poll().ok());
      while (feed.step().value()) continue;
    }
    return std::ranges::count(feed.problems().value(), "table_problem", &Problem::code);
  };
  EXPECT_EQ(waiting_with({}), 1);
  EXPECT_EQ(text("SELECT key FROM kv"), "later");
  now += Duration(1h).count();
  EXPECT_EQ(waiting_with(1h), 0);
  EXPECT_EQ(text("SELECT b FROM a"), "2");
}

TEST_F(TableServiceTest, OnlyTheOperatorsTableWinsOverAStream) {
  write("CREATE TABLE stream1(value PRIMARY KEY); CREATE VIEW stream2 AS SELECT 99 AS value");
  const LogId self = node_->tables_log();
  stop();
  test::SegmentMaker device;
  store({device.open(), device.define(1), device.define(2), device.samples()});
  for (const Role role : {Role::fleet_operator, Role::gateway}) {
    remove_tables();
    auto feed = TableFeed::open({.data_dir = folder_.path(),
                                 .self = self,
                                 .role_of = [role](const NodeId&, ByteView) { return role; }})
                    .value();
    ASSERT_TRUE(feed.poll().ok() && feed.complete_own({}).ok());
    query::Reader reader = query::Reader::open(folder_.file("log.db")).value();
    const auto found = reader.query("SELECT count(*), (SELECT count(*) FROM stream2) FROM stream1");
    EXPECT_EQ(found.value().rows.at(0),
              (role == Role::gateway ? SqlValues{1, 0} : SqlValues{0, 1}));
    EXPECT_TRUE(reader.query("SELECT 1 FROM stream_stream1, tables.stream1, temp.stream2").ok());
  }
}

TEST_F(TableServiceTest, TheStatusSaysForAWeekThatARevocationTookChangesBack) {
  const LogId self = node_->tables_log();
  stop();
  test::SegmentMaker thief;
  store({thief.open(), thief.change()});
  std::uint64_t stamp = 0;  // all revocations are from the first day of 1970
  const auto notices = [&](const std::vector<Revoke::End>& ends, int day) {
    EXPECT_TRUE(storage::LogStore::open({.path = folder_.file("log.db"), .fresh_epoch = Epoch{7}},
                                        key_->node(), *verifier_, nullptr)
                    ->commit({.revocations = {{Hlc{++stamp}, Revoke{thief.node(), ends}}}})
                    .ok());
    auto feed =
        TableFeed::open(
            {.data_dir = folder_.path(), .self = self, .now = [day] { return day * kUtcDay; }})
            .value();
    EXPECT_TRUE(feed.poll().ok());
    return std::ranges::count(feed.problems().value(), "tables_merged", &Problem::code);
  };
  EXPECT_EQ(notices({{thief.log().epoch, kTablesTrack, 1, {}}}, 1), 0);
  EXPECT_EQ(notices({}, 1), 1);
  EXPECT_EQ(notices({}, 8), 0);
}

TEST_F(TableServiceTest, TheStatusNamesOrphans) {
  write("CREATE TABLE a(k PRIMARY KEY); CREATE TABLE b(k PRIMARY KEY, a REFERENCES a)");
  write("PRAGMA foreign_keys = OFF; INSERT INTO b VALUES(1, 2)");
  tables_.reset();
  auto feed = TableFeed::open({.data_dir = folder_.path(), .self = node_->tables_log()}).value();
  EXPECT_EQ(std::ranges::count(feed.problems().value(), "tables_merged", &Problem::code), 1);
}

TEST_F(TableServiceTest, QueriesSeeTablesBesideTheLog) {
  auto reader = query::Reader::open(folder_.file("log.db"));
  ASSERT_TRUE(reader.ok());
  const auto ask = [&](const std::string& sql) {
    const auto table = reader->query(sql);
    return table.ok() && !table->rows.empty() ? std::get<std::int64_t>(table->rows[0].at(0)) : -1;
  };
  write("CREATE TABLE limits(node TEXT PRIMARY KEY, high INTEGER)");
  EXPECT_FALSE(tables_->write("CREATE TABLE nodes(id INTEGER PRIMARY KEY)").ok());
  write("INSERT INTO limits VALUES(?1, 8)", {key_->node().to_string()});
  EXPECT_EQ(ask("SELECT high FROM limits JOIN nodes USING (node)"), 8);
  EXPECT_EQ(ask("SELECT count(*) FROM tables.limits"), 1);
  EXPECT_EQ(ask("SELECT count(*) FROM dunlin_rows"), -1);
  EXPECT_EQ(ask("DELETE FROM limits RETURNING high"), -1);
  stop();
  remove_tables();
  start();
  EXPECT_TRUE(eventually([&] { return ask("SELECT high FROM limits") == 8; }));
}

TEST_F(TableServiceTest, ARepeatedQuerySeesNewRowsAndColumns) {
  write("CREATE TABLE stock(item TEXT PRIMARY KEY)");
  write("INSERT INTO stock VALUES('nut'), ('pin')");
  query::Reader reader = query::Reader::open(folder_.file("log.db")).value();
  const auto first = [&] {
    return reader.query("SELECT * FROM stock", {}, {.rows_max = 1}).value();
  };
  EXPECT_EQ(first().rows.at(0), (SqlValues{"nut"}));
  write("ALTER TABLE stock ADD COLUMN place TEXT");
  write("INSERT INTO stock VALUES('bolt', 'van')");
  EXPECT_EQ(first().rows.at(0), (SqlValues{"bolt", "van"}));
}

TEST_F(TableServiceTest, AnotherProcessWritesThroughTheSocket) {
  serve();
  EXPECT_TRUE(client_->write("CREATE TABLE stock(item TEXT PRIMARY KEY)").ok());
  const auto written = client_->write("INSERT INTO stock VALUES('nut'), ('bolt')");
  ASSERT_TRUE(written.ok()) << written.error().message();
  EXPECT_EQ(written->rows, 2u);
  EXPECT_EQ(written->entry, 2u);
  const auto refused = client_->write("INSERT INTO stock VALUES('nut')");
  EXPECT_EQ(refused.error().code, Errc::exists);
  const std::vector<series::Value> values{"screw", std::int64_t{-1}, 0.5, Bytes{0, 1}, {}};
  EXPECT_TRUE(client_
                  ->write("INSERT INTO stock SELECT quote(?1) || typeof(?2) || ?2 || ?3 ||"
                          " quote(?4) || quote(?5)",
                          values)
                  .ok());
  EXPECT_EQ(text("SELECT max(item) FROM stock"), "nut");
  EXPECT_EQ(text("SELECT min(item) FROM stock"), "'screw'integer-10.5X'0001'NULL");
  const std::string long_sql(2'000'000, ' ');
  EXPECT_EQ(client_->write(long_sql).error().code, Errc::too_large);
  stop();
  EXPECT_EQ(client_->write("DELETE FROM stock").error().code, Errc::closed);
}

TEST_F(TableServiceTest, TellsWatchersOfChanges) {
  write("CREATE TABLE stock(item TEXT PRIMARY KEY)");
  const std::string begin = tables_->watch("stock", "").value().cursor;
  std::atomic<int> calls = 0;
  ASSERT_TRUE(tables_->on_event([&](const Event&) { ++calls; }).ok());
  write("INSERT INTO stock VALUES('nut')");
  EXPECT_TRUE(eventually([&] { return calls > 0; }));
  ASSERT_TRUE(tables_->on_event({}).ok());
  const RowEvents events = tables_->watch("stock", begin).value();
  ASSERT_EQ(events.events.size(), 1U);
  stop();
  start();
  EXPECT_EQ(tables_->watch("stock", begin)->events.size(), 1U);
  EXPECT_TRUE(tables_->watch("stock", events.cursor)->events.empty());
  stop();
  remove_tables();
  start();
  EXPECT_TRUE(eventually([&] { return tables_->watch("stock", "").ok(); }));
  EXPECT_EQ(tables_->watch("stock", begin).error().code, Errc::compacted);
}

// The node rebuilds a deleted tables.db from its log. The rebuild must not apply a counter's
// increments twice.
TEST_F(TableServiceTest, BuildsTheTablesAgainFromTheLog) {
  write("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER)");
  write("INSERT INTO stock VALUES('nut', 5)");
  write("UPDATE stock SET n = n + 1");
  stop();
  remove_tables();
  start();
  write("UPDATE stock SET n = n + 1");
  EXPECT_EQ(text("SELECT n FROM stock"), "7");
}

TEST_F(TableServiceTest, AnotherProcessGetsTheReturnedRows) {
  serve();
  write("CREATE TABLE notes(id INTEGER PRIMARY KEY, text)");
  const auto written =
      client_->write("INSERT INTO notes(text) VALUES('a'), (2.5) RETURNING id, text");
  ASSERT_TRUE(written.ok()) << written.error().message();
  EXPECT_EQ(written->returned.columns, (std::vector<std::string>{"id", "text"}));
  EXPECT_EQ(written->returned.rows, client_->query("SELECT * FROM notes")->rows);
  EXPECT_EQ(client_->query("SELECT last_insert_rowid()").error().code, Errc::invalid_argument);
}

TEST_F(TableServiceTest, ARebuildReportsAChangeOfEveryTable) {
  write("INSERT INTO kv VALUES('a', 1)");
  std::atomic<bool> reported = false;
  ASSERT_TRUE(tables_
                  ->on_event([&](const Event& event) {
                    if (event.kind == Event::Kind::change && event.subject == "fleet_commands")
                      reported = true;
                  })
                  .ok());
  auto db = storage::Connection::open(folder_.file("tables.db"), SQLITE_OPEN_READWRITE);
  ASSERT_TRUE(db->execute("DELETE FROM dunlin_rows").ok());
  write("UPDATE kv SET value = 2");
  EXPECT_TRUE(eventually([&] { return reported.load(); }));
  ASSERT_TRUE(tables_->on_event({}).ok());
}

TEST_F(TableServiceTest, EachTrackIsCompactedAlone) {
  serve();
  write("INSERT INTO kv VALUES('kept', 1)");
  for (int n = 0; n < 12; ++n)
    write(
        "REPLACE INTO fleet_settings(scope, key, value) VALUES('s', 'k', hex(randomblob(20000)))");
  for (int n = 0; n < 12; ++n) write("INSERT INTO kv VALUES(hex(randomblob(9)), 1)");
  ASSERT_TRUE(eventually([&] {
    write("UPDATE fleet_settings SET value = hex(randomblob(20000))");
    const auto first = client_->query(
        "SELECT min(first) FROM segments JOIN logs ON log = logs.id WHERE track = 3");
    return std::get<std::int64_t>(first->rows[0][0]) > 1;
  }));
  stop();
  remove_tables();
  start();
  serve();
  write("");
  EXPECT_EQ(text("SELECT (SELECT count(*) FROM kv) || ' ' || count(*) FROM fleet_settings"),
            "13 1");
}

TEST_F(TableServiceTest, AKeyOfHistoryMayBeSpelledAsAnInteger) {
  write("CREATE TABLE t(a TEXT, b REAL, v, PRIMARY KEY(a, b))");
  write("INSERT INTO t VALUES('x', 1, 2)");
  EXPECT_EQ(row_history(folder_.path(), "t", "x, 1")->rows.size(), 1u);
}

TEST_F(TableServiceTest, ADamageThatRepeatsNeitherLoopsNorFillsTheDisk) {
  write("INSERT INTO kv VALUES('a', 1)");
  int refused = 0;
  for (int round = 0; round < 14; ++round) {
    auto db = storage::Connection::open(folder_.file("tables.db"), SQLITE_OPEN_READWRITE);
    ASSERT_TRUE(db->execute("DELETE FROM dunlin_rows").ok());
    refused += tables_->write("UPDATE kv SET value = value + 1").ok() ? 0 : 1;
  }
  EXPECT_EQ(refused, 4);
  const auto is_copy = [](const std::filesystem::path& file) {
    return file.string().find(".damaged-") != std::string::npos &&
           !file.string().ends_with("-wal") && !file.string().ends_with("-shm");
  };
  const std::filesystem::directory_iterator files(folder_.path());
  EXPECT_EQ(std::count_if(begin(files), end(files), is_copy), 2);
  EXPECT_TRUE(eventually([&] {
    return std::ranges::count(node_->problems().all(), "tables_behind", &Problem::code) == 1;
  }));
}

// An UPDATE must wait until all logged changes are applied, including those from other nodes.
TEST_F(TableServiceTest, WritesWaitUntilTheTablesAreBuilt) {
  test::SegmentMaker other;
  const test::TempDir elsewhere;
  auto tables = Tables::open(elsewhere.file("tables.db"),
                             {other.log(kTablesTrack), Role::fleet_operator}, {});
  ASSERT_TRUE(tables.ok());
  std::vector<SegmentRecord> segments{other.open()};
  const auto add = [&](const Result<Written>& written) {
    ASSERT_TRUE(written.ok()) << written.error().message();
    segments.push_back(other.change(*written->op));
    ASSERT_TRUE((*tables)->commit(segments.size() - 1).ok());
  };
  add((*tables)->define("CREATE TABLE stock(item INTEGER PRIMARY KEY, n INTEGER)", 1));
  for (std::int64_t item = 0; item < 5000; item += 1000)  // too many rows to apply in one step
    add((*tables)->write(Sql{"INSERT INTO stock WITH RECURSIVE r(i) AS (SELECT ?1 UNION ALL"
                             " SELECT i + 1 FROM r WHERE i < ?1 + 999) SELECT i, 0 FROM r",
                             {item}},
                         item + 2));
  stop();
  remove_tables();
  store(segments);
  start();
  EXPECT_EQ(write("UPDATE stock SET n = 1 WHERE item = 4999").rows, 1u);
  stop();
  std::filesystem::resize_file(folder_.file("tables.db"), 5000);
  start();
  EXPECT_EQ(write("UPDATE stock SET n = 1 WHERE item = 4998").rows, 1u) << "after damage";
}

TEST_F(TableServiceTest, AnOwnDefinitionReleasesTheChangesThatWaitForIt) {
  const auto create = "CREATE TABLE stock(item TEXT PRIMARY KEY)";
  test::SegmentMaker other;
  const test::TempDir elsewhere;
  const auto tables =
      Tables::open(elsewhere.file("tables.db"), {other.log(kTablesTrack), Role::gateway}, {})
          .value();
  ASSERT_TRUE(tables->define(create, 1).ok() && tables->commit(1).ok());
  const Written written = tables->write({"INSERT INTO stock VALUES('nut')"}, 2).value();
  stop();
  remove_tables();
  store({other.open(), other.change(*written.op)});  // without the definition
  start();
  // Get past the scan of all logs that follows each start.
  for (const auto* const key : {"a", "b"}) write("INSERT INTO kv VALUES(?1, 1)", {key});
  write(create);
  EXPECT_TRUE(eventually([&] { return text("SELECT max(item) FROM stock") == "nut"; }));
}

// Simulates a crash after a change was logged but before it was committed to tables.db.
TEST_F(TableServiceTest, AppliesAnOwnEntryBeforeTheFirstWrite) {
  write("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER)");
  write("INSERT INTO stock VALUES('nut', 5)");
  stop();
  std::filesystem::copy_file(folder_.file("tables.db"), folder_.file("former.db"));
  start();
  write("UPDATE stock SET n = n + 10");
  stop();
  remove_tables();
  std::filesystem::copy_file(folder_.file("former.db"), folder_.file("tables.db"));
  start();
  write("UPDATE stock SET n = n + 100");
  EXPECT_EQ(text("SELECT n FROM stock"), "115");
}

// After log.db is restored from a backup, the agent reuses the numbers of the lost entries. The
// tables must forget the changes of those entries.
TEST_F(TableServiceTest, ForgetsChangesThatTheLogHasLost) {
  const auto create = "CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER)";
  role_ = dunlin::Role::agent;
  for (const auto* const copy : {"without a log for tables", "with a shorter one"}) {
    stop();
    std::filesystem::copy_file(folder_.file("log.db"), folder_.file("backup.db"));
    start();
    write(create);
    write("INSERT INTO stock VALUES('nut', 5)");
    stop();
    std::filesystem::rename(folder_.file("backup.db"), folder_.file("log.db"));
    start();
    write(create);
    write("INSERT INTO stock VALUES('bolt', 1)");
    EXPECT_EQ(text("SELECT group_concat(item || n) FROM stock"), "bolt1") << copy;
    write("DELETE FROM stock");
  }
}

// The node still stores readings if it cannot open tables.db, for example on a full disk.
TEST_F(TableServiceTest, StartsWithoutTheFile) {
  stop();
  remove_tables();
  std::filesystem::create_directory(folder_.file("tables.db"));
  start();
  EXPECT_FALSE(tables_->write("INSERT INTO kv VALUES('a', 1)", {}).ok());
  std::filesystem::remove(folder_.file("tables.db"));
  EXPECT_EQ(write("INSERT INTO kv VALUES('a', 1)").rows, 1u);
}

TEST_F(TableServiceTest, ADamagedFileIsReplaced) {
  write("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER)");
  write("INSERT INTO stock VALUES('nut', 5)");
  stop();
  std::filesystem::resize_file(folder_.file("tables.db"), 5000);
  start();
  EXPECT_TRUE(eventually([&] { return text("SELECT item || n FROM stock") == "nut5"; }));
}

TEST_F(TableServiceTest, AWriteFindsADamagedPage) {
  write("CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER)");
  write("INSERT INTO stock VALUES('nut', 5)");
  const auto page = std::stol(text("SELECT rootpage FROM sqlite_schema WHERE name = 'stock'"));
  stop();
  std::fstream file(folder_.file("tables.db"), std::ios::in | std::ios::out | std::ios::binary);
  file.seekp((page - 1) * 4096) << std::string(4096, '\xff');
  file.close();
  start();
  EXPECT_EQ(write("UPDATE stock SET n = 6").rows, 1u);
}

TEST_F(TableServiceTest, ASchemaOfSeveralStatementsIsOneTransaction) {
  const std::string schema =
      "CREATE TABLE a(id TEXT PRIMARY KEY, b DEFAULT ';'); -- one; two\nCREATE INDEX i ON a(b);";
  EXPECT_FALSE(tables_->write(schema + "CREATE TABLE no_key(x)").ok());
  EXPECT_FALSE(tables_->query("SELECT * FROM a").ok());
  EXPECT_EQ(write(schema).entry, 1U);
  EXPECT_EQ(write(schema).entry, 0U);
  EXPECT_EQ(write("INSERT INTO a(id) VALUES(?1); UPDATE a SET b = b || ?2", {"x", "y"}).rows, 1U);
  EXPECT_EQ(text("SELECT id || b FROM a"), "x;y");
}

TEST_F(TableServiceTest, WritesAndQueriesHaveRegexpAndJson) {
  serve();
  write("INSERT INTO kv VALUES('pump/7', '{\"on\":1}'), ('pump/x', '{}')");
  EXPECT_EQ(write("UPDATE kv SET value = json_set(value, '$.on', 0) WHERE key REGEXP '\\d$'").rows,
            1U);
  EXPECT_EQ(
      client_->query("SELECT key FROM kv WHERE value ->> 'on' = 0 AND key REGEXP ?", {"^p"})->rows,
      std::vector<SqlValues>{{"pump/7"}});
  EXPECT_EQ(write("INSERT INTO kv SELECT key, value FROM json_each('{\"a\":1,\"b\":2}')").rows, 2U);
}

TEST_F(TableServiceTest, WritesCallTheFunctionsForTimesButChecksDoNot) {
  write("WITH t(v) AS (SELECT time_of('1970-01-02')) INSERT INTO kv SELECT 'a', v FROM t");
  EXPECT_EQ(write("UPDATE kv SET value = value + hours(1) WHERE value < now()").rows, 1U);
  EXPECT_EQ(text("SELECT value FROM kv"), "90000000000");
  for (const char* sql : {"CREATE TABLE t(k TEXT PRIMARY KEY, v CHECK(v < now()))",
                          "CREATE TABLE t(k TEXT PRIMARY KEY, v CHECK(v < now())) MERGE agreed"})
    EXPECT_EQ(tables_->write(sql).error().code, Errc::invalid_argument) << sql;
}

TEST_F(TableServiceTest, RefusesATextColumnThatWouldGetTheDigitsOfNow) {
  write("CREATE TABLE t(k TEXT PRIMARY KEY, added INTEGER DEFAULT (now()))");
  write("ALTER TABLE t ADD COLUMN day TEXT DEFAULT (date('now'))");
  for (const char* sql : {"CREATE TABLE u(k TEXT PRIMARY KEY, added TEXT DEFAULT (now()))",
                          "ALTER TABLE t ADD COLUMN due TEXT DEFAULT ((now( )) + days(1))",
                          "ALTER TABLE t ADD COLUMN seen VARCHAR(30) DEFAULT ( NOW() )"}) {
    const auto written = tables_->write(sql);
    ASSERT_FALSE(written.ok()) << sql;
    EXPECT_NE(written.error().context.find("CURRENT_TIMESTAMP"), std::string::npos) << sql;
  }
}

TEST_F(TableServiceTest, ADryRunChangesNothing) {
  serve();
  const auto create = "CREATE TABLE stock(item TEXT PRIMARY KEY, n INTEGER COUNTER, kg REAL)";
  EXPECT_EQ(client_->dry_run(create)->rows.size(), 3U);
  EXPECT_EQ(write(create).entry, 1U);
  write("INSERT INTO stock VALUES('nut', 5, 1)");
  EXPECT_EQ(client_->dry_run("UPDATE stock SET n = n - 2, kg = 0.5")->rows,
            (std::vector<SqlValues>{{"stock", "nut", "n += -2, kg = 0.5"}}));
  EXPECT_EQ(client_->dry_run("UPDATE stock SET n = 'many'").error().code, Errc::invalid_argument);
  EXPECT_EQ(write("UPDATE stock SET n = n + 1").entry, 3U);
  EXPECT_EQ(text("SELECT n FROM stock"), "6");
}

TEST_F(TableServiceTest, HistoryReachesBackToTheLastSnapshot) {
  const auto as_of = [&](UtcMicros time) {
    const test::TempDir folder;
    const Result<void> built = build_tables_as_of(folder_.path(), time, folder.file("then.db"));
    if (!built.ok()) return std::string(to_string(built.error().code));
    return storage::Connection::open(folder.file("then.db"), SQLITE_OPEN_READONLY)
        ->query_text("SELECT max(value) FROM kv WHERE key = 'a'")
        .value();
  };
  ASSERT_TRUE(tables_->put("a", "1").ok() && tables_->del("a").ok() && tables_->put("a", "3").ok());
  const SqlResult versions = row_history(folder_.path(), "kv", "a").value();
  ASSERT_EQ(versions.rows.size(), 3U);
  const UtcMicros deleted = std::get<std::int64_t>(versions.rows[1][0]);
  EXPECT_EQ(versions.rows[1], (SqlValues{deleted, key_->node().to_string(), "deleted"}));
  EXPECT_EQ(as_of(deleted - 1), "1");
  EXPECT_EQ(as_of(deleted), "");
  for (int i = 0; i < 10; ++i) write("REPLACE INTO kv VALUES('photo', randomblob(30000))");
  EXPECT_TRUE(eventually([&] { return as_of(deleted) == "compacted"; }));
  EXPECT_EQ(as_of(utc_now()), "3");
}

TEST_F(TableServiceTest, ALogOfLivingRowsIsNotCompacted) {
  for (std::int64_t i = 1; i <= 40; ++i)
    EXPECT_EQ(write("INSERT INTO kv VALUES(?, zeroblob(30000))", {i}).entry, static_cast<Seq>(i));
}

TEST_F(TableServiceTest, AnotherProcessGetsEventsAcrossARestart) {
  serve();
  test::EventList events(*client_);
  EXPECT_EQ(client_->write("INSERT INTO kv VALUES(CAST(x'ff' AS TEXT), 1)").error().code,
            Errc::invalid_argument);
  EXPECT_TRUE(events.gets(Event::Kind::refused, key_->node().to_string(), "UTF-8"));
  stop();
  start();
  serve();
  EXPECT_TRUE(events.gets(Event::Kind::error, "", "runs again"));
  write("INSERT INTO kv VALUES('a', 1)");
  EXPECT_TRUE(events.gets(Event::Kind::change, "kv"));
}

TEST_F(TableServiceTest, EveryValueCrossesTheSocketUnchanged) {
  serve();
  const SqlValues values{Bytes{0, 255}, Bytes{},   "00ff", std::string("a\0b", 3), 1.0, 0.1,
                         -HUGE_VAL,     INT64_MIN, {}};
  const auto written = client_->write("SELECT ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9", values);
  ASSERT_TRUE(written.ok()) << written.error().message();
  EXPECT_EQ(written->returned.rows, std::vector<SqlValues>{values});
  EXPECT_EQ(client_->write("SELECT ?", {"\xff"}).error().code, Errc::invalid_argument);
}

TEST_F(TableServiceTest, AnotherProcessGetsTheReasonOfAnError) {
  serve();
  write("INSERT INTO kv VALUES('a', 1)");
  EXPECT_EQ(client_->write("INSERT INTO kv VALUES('a', 2)").error().reason, kDuplicateKey);
  EXPECT_EQ(client_->write("CONSENSUS REFRESH").error().reason, kNeedsConsensus);
  stop();
  EXPECT_EQ(client_->on_event([](const Event&) {}).error().code, Errc::closed);
}

TEST(EventThread, TellsASlowReceiverOfDroppedEvents) {
  std::mutex slow;
  std::atomic<bool> told = false;
  EventThread events;
  events.set([&](const Event& event) {
    const std::lock_guard lock(slow);
    if (event == events_dropped()) told = true;
  });
  {
    const std::lock_guard lock(slow);
    for (int i = 0; i < 5000; ++i) events.push({Event::Kind::change, "kv"});
  }
  EXPECT_TRUE(eventually([&] { return told.load(); }));
}

TEST_F(TableServiceTest, NoQueryOfReadingsAnswersBeforeTheCorrectionsAreKnown) {
  const std::string file = folder_.file("tables.db"), former = folder_.file("former.db");
  query::Reader reader = query::Reader::open(folder_.file("log.db")).value();
  const auto refuses = [&] {
    const auto table = reader.query("SELECT count(*) FROM samples", {}, {.time_max = 1ms});
    const auto scanned = reader.scan(1ms, [](series::Snapshot&) { return Result<void>(); });
    const bool refused = !table.ok() && table.error().reason == series::kCorrectionsPending;
    EXPECT_EQ(scanned.ok(), !refused);
    return refused;
  };
  write("CREATE TABLE stock(item TEXT PRIMARY KEY)");
  stop();
  std::filesystem::rename(file, former);
  EXPECT_FALSE(refuses()) << "the log has no correction";
  start();
  write(R"(INSERT INTO fleet_corrections(id, time, action, streams, details)
           VALUES('a', 1, 'delete', '["air"]', '{}'))");
  EXPECT_FALSE(refuses());
  stop();
  remove_tables();
  EXPECT_TRUE(refuses()) << "missing";
  EXPECT_TRUE(reader.query("SELECT count(*) FROM logs").ok());
  std::ofstream(file) << std::string(5000, 'x');
  EXPECT_TRUE(refuses()) << "damaged";
  std::filesystem::rename(former, file);
  EXPECT_TRUE(refuses()) << "behind";
  start();
  EXPECT_EQ(series::CorrectionWatch(folder_.file("log.db")).get(1min).value()->size(), 1U);
  EXPECT_FALSE(refuses());
}

}  // namespace
}  // namespace dunlin::tables
