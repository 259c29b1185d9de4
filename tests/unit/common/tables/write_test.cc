// Tests what local writes and definitions mean: as in SQLite, and the same on every node.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::kNow;
using fixture::Replica;
using testing::HasSubstr;

class WriteTest : public testing::Test {
 protected:
  void exchange() { fixture::exchange({&a_, &b_}); }
  void expect_both(const std::string& sql, const std::string& rows) {
    exchange();
    EXPECT_EQ(a_.query(sql), rows) << sql;
    EXPECT_EQ(b_.query(sql), rows) << sql;
  }
  std::string refused_definition(const std::string& sql) {
    const Result<Written> written = a_.tables().define(sql, kNow);
    a_.tables().roll_back();
    return written.ok() ? "(no error)" : written.error().context;
  }
  // Returns a log entry that defines a table with the key `k`, whatever its name.
  static std::vector<Entry> defining_table(const std::string& name) {
    const Change change{.time = kNow, .definitions = {{TableDefinition{name, {{"k"}}}, kNow}}};
    return {{1, {}, {encode_change(change)}}};
  }
  // Returns a log entry that defines what `sql` says, with one time for all definitions.
  static std::vector<Entry> defining(const std::string& sql) {
    Change change{.time = kNow};
    const std::vector<Definition> definitions = fixture::definitions_of(sql);
    for (const Definition& each : definitions) change.definitions.push_back({each, kNow});
    return {{1, {}, {encode_change(change)}}};
  }

  Replica a_{1}, b_{2};
  const Author other_{{NodeId{{66}}, Epoch{1}, kTablesTrack}};
};

TEST_F(WriteTest, OlderRowsHaveTheDefaultOfAnAddedColumn) {
  a_.define("CREATE TABLE t(k TEXT PRIMARY KEY, place)");
  a_.write("INSERT INTO t VALUES('bolt', 1), ('fuse', 1), ('nut', 1)");
  a_.define("ALTER TABLE t ADD COLUMN colour TEXT DEFAULT 'grey'");
  exchange();
  a_.write("UPDATE t SET place = 2, colour = NULL WHERE k = 'bolt'", kNow + 1);
  a_.write("UPDATE t SET colour = NULL WHERE k = 'fuse'", kNow + 1);
  a_.write("UPDATE t SET colour = 'red' WHERE k = 'nut'", kNow + 1);
  b_.write("UPDATE t SET place = 3 WHERE k = 'nut'", kNow + 2);
  expect_both("SELECT * FROM t", "bolt|2|\nfuse|1|\nnut|3|red\n");
}

TEST_F(WriteTest, ADefaultIsNeverChangedToFitItsColumn) {
  for (const std::string column :
       {"INTEGER DEFAULT 'none'", "INTEGER DEFAULT 0.5", "REAL DEFAULT ''"})
    EXPECT_THAT(refused_definition("CREATE TABLE t(k PRIMARY KEY, v " + column + ")"),
                HasSubstr("not of the type"));
}

TEST_F(WriteTest, ColumnsHaveOneOrderWhateverOrderTheyArriveIn) {
  a_.define("CREATE TABLE t(id INTEGER PRIMARY KEY, z UNIQUE, y)");
  exchange();
  a_.define("ALTER TABLE t ADD COLUMN x DEFAULT 3", kNow + 10);
  b_.define("ALTER TABLE t ADD COLUMN w DEFAULT 4", kNow + 20);
  b_.write("INSERT INTO t VALUES(0, 1, 2, 5)");
  exchange();
  b_.define("ALTER TABLE t ADD COLUMN v DEFAULT 6", 1);  // the clock is in 1970
  b_.open();
  b_.write("INSERT INTO t VALUES(7, 8, 9, 10, 11, 12)");
  expect_both("SELECT * FROM t", "0|1|2|3|5|6\n7|8|9|10|11|12\n");
  expect_both("SELECT count(*) FROM sqlite_schema WHERE tbl_name = 't' AND type != 'trigger'",
              "2\n");
}

TEST_F(WriteTest, ASchemaFileRunsAgainUnlessItMovesAColumn) {
  const std::string file =
      "CREATE TABLE t(k PRIMARY KEY, low); ALTER TABLE t ADD COLUMN high REAL;";
  a_.define(file);
  a_.define(file + "ALTER TABLE t ADD last");
  EXPECT_THAT(refused_definition("ALTER TABLE t ADD high TEXT"), HasSubstr("another type"));
  EXPECT_THAT(refused_definition("CREATE TABLE t(k PRIMARY KEY, low, warn, high REAL)"),
              HasSubstr("has the column high before warn"));
  expect_both("SELECT group_concat(name) FROM pragma_table_info('t')", "k,low,high,last\n");
}

TEST_F(WriteTest, ARealKeyIsOneKeyInEverySpelling) {
  a_.define("CREATE TABLE t(sensor TEXT, celsius REAL, offset, PRIMARY KEY(sensor, celsius))");
  a_.write("INSERT INTO t VALUES('pond', 20.0, 1)");
  a_.write("REPLACE INTO t VALUES('pond', 20.0, 2)");
  a_.write("DELETE FROM t; INSERT INTO t VALUES('pond', 20, 3)");
  expect_both("SELECT * FROM t", "pond|20.0|3\n");
}

TEST_F(WriteTest, GeneratedIdsAreNewAndFitAJavaScriptNumber) {
  a_.define("CREATE TABLE t(id INTEGER PRIMARY KEY, text)");
  exchange();
  a_.write("INSERT INTO t(text) VALUES('a'), ('b')");
  a_.open();
  a_.write("REPLACE INTO t VALUES(NULL, 'c'), (NULL, 'd')");
  b_.write("INSERT INTO t VALUES(NULL, 'e')");
  expect_both("SELECT count(*), min(id) > 0, max(id) < 1 << 53 FROM t", "5|1|1\n");
  EXPECT_THAT(a_.refusal("INSERT OR IGNORE INTO t VALUES(NULL, 'f')"),
              HasSubstr("leave the id out"));
  EXPECT_THAT(a_.refusal("UPDATE t SET id = NULL"), HasSubstr("cannot be NULL"));
}

TEST_F(WriteTest, AWriteCanUseAndReturnItsIds) {
  a_.define("CREATE TABLE t(id INTEGER PRIMARY KEY, parent, changed)");
  const Result<Written> written = a_.tables().write(
      {"INSERT INTO t DEFAULT VALUES;"
       " INSERT INTO t VALUES(NULL, last_insert_rowid(), changes()) RETURNING parent, changed"},
      kNow);
  a_.keep(written);
  const std::int64_t first = std::stoll(a_.query("SELECT id FROM t WHERE parent IS NULL"));
  EXPECT_EQ(written->returned.rows, (std::vector<SqlValues>{{first, std::int64_t{1}}}));
  EXPECT_THAT(a_.refusal("INSERT INTO t(parent) VALUES(last_insert_rowid())"),
              HasSubstr("the same write"));
  EXPECT_THAT(a_.refusal("DELETE FROM t RETURNING zeroblob(60000)"), HasSubstr("more than 96 KiB"));
}

TEST_F(WriteTest, ALaterWriteWinsAlsoWithTheValueThatItsNodeHad) {
  a_.define("CREATE TABLE t(k PRIMARY KEY, v, w)");
  a_.write("INSERT INTO t VALUES(1, 'closed', 0), (2, 'closed', 0), (3, 'closed', 0)");
  exchange();
  a_.write("UPDATE t SET v = 'open', w = 1; INSERT INTO t VALUES(4, 'open', 1)", kNow + 10);
  b_.write(
      "UPDATE t SET v = 'closed' WHERE k = 1; REPLACE INTO t VALUES(2, 'closed', 0);"
      " INSERT INTO t(k) VALUES(3) ON CONFLICT DO UPDATE SET v = 'closed';"
      " INSERT INTO t(k, v) VALUES(4, NULL)",
      kNow + 20);
  expect_both("SELECT * FROM t", "1|closed|1\n2|closed|0\n3|closed|1\n4||1\n");
  expect_both("SELECT count(*) FROM conflicts WHERE lost = 'open'", "4\n");
}

TEST_F(WriteTest, AReplacementNeedsNoColumnThatNobodySet) {
  a_.define("CREATE TABLE t(k PRIMARY KEY, v)");
  a_.apply(other_, defining("CREATE TABLE t(k PRIMARY KEY, added DEFAULT 1)"));
  a_.write("REPLACE INTO t(k, v) VALUES(1, 1)");
  a_.write("REPLACE INTO t(k, v) VALUES(1, 2)");
  EXPECT_EQ(b_.pull(a_).waiting, 0U);
  EXPECT_EQ(b_.query("SELECT * FROM t"), "1|2\n");
}

TEST_F(WriteTest, AnExtremeAlsoStaysWithinOneWrite) {
  a_.define("CREATE TABLE t(k PRIMARY KEY, high INTEGER MAX, low REAL MIN)");
  a_.write("INSERT INTO t VALUES(1, 5, 1), (1, 2, 3) ON CONFLICT DO UPDATE SET high = 2, low = 3");
  expect_both("SELECT * FROM t", "1|5|1.0\n");
}

TEST_F(WriteTest, TheLaterOfPutAndDeleteWinsInKv) {
  a_.write("INSERT INTO kv VALUES('mode', 'x'), ('gone', 1)", kNow + 1);
  a_.write("DELETE FROM kv", kNow + 2);
  a_.write("INSERT INTO kv VALUES('mode', 'earlier')", kNow + 3);
  b_.write("INSERT INTO kv VALUES('mode', 'later'), ('gone', 2)", kNow + 10);
  expect_both("SELECT * FROM kv", "gone|2\nmode|later\n");
  expect_both("SELECT lost, kept FROM conflicts WHERE lost = 'earlier'", "earlier|later\n");
  b_.write("UPDATE kv SET value = 3", kNow + 20);
  a_.write("DELETE FROM kv WHERE key = 'gone'", kNow + 30);
  expect_both("SELECT * FROM kv", "mode|3\n");
}

TEST_F(WriteTest, NoTableGetsABuiltInName) {
  Author author = other_;
  for (const std::string name : {"latest", "json_each", "samples", "stream_air", "pragma_x"}) {
    const std::string sql = "CREATE TABLE " + name + "(k PRIMARY KEY)";
    EXPECT_THAT(refused_definition(sql), HasSubstr("choose another one"));
    author.log.epoch.value += 1;
    EXPECT_TRUE(a_.apply(author, defining_table(name)).defined);
    EXPECT_EQ(a_.query("SELECT count(*), sum(name = '" + name +
                       "') FROM sqlite_schema"
                       " WHERE name GLOB '" +
                       name + "*'"),
              "1|0\n");
  }
  EXPECT_THAT(refused_definition("CREATE TABLE nodes(k PRIMARY KEY)"), HasSubstr("another one"));
  EXPECT_THAT(refused_definition("ALTER TABLE kv ADD COLUMN extra"), HasSubstr("built in"));
}

TEST_F(WriteTest, WritesWorkAfterAPeerHasTriedToExtendKvOrDefinedLogs) {
  a_.apply(other_, defining("CREATE TABLE kv(key TEXT PRIMARY KEY, value, n INTEGER COUNTER)"));
  Author author = other_;
  author.log.epoch.value += 1;
  a_.apply(author, defining_table("logs"));
  a_.define("CREATE TABLE logs(k PRIMARY KEY, more)");
  a_.write("INSERT INTO kv VALUES('a', 1); INSERT INTO logs VALUES(3, 4)");
  EXPECT_EQ(a_.query("SELECT * FROM kv, logs"), "a|1|3|4\n");
}

TEST_F(WriteTest, NothingThatDevicesNeedCountsOnTheTrackOfManagement) {
  b_.define("CREATE TABLE t(k PRIMARY KEY)");
  b_.write("INSERT INTO kv VALUES('a', 1)");
  Author hiding = b_.self();
  hiding.log.track = kManagementTrack;
  EXPECT_EQ(a_.apply(hiding, b_.log()).refused, 2U);
}

TEST_F(WriteTest, APeerCannotSendOrdersOnTheTrackThatAGroupShares) {
  Replica thief(3, Role::fleet_operator);
  thief.write("INSERT INTO fleet_retention(streams, db, raw) VALUES('air', '', 1)");
  Author sharing = thief.self();
  sharing.log.track = kTablesTrack;
  sharing.in_group = true;
  EXPECT_EQ(a_.apply(sharing, thief.log()).refused, 1U);
  EXPECT_EQ(a_.query("SELECT count(*) FROM fleet_retention"), "0\n");
}

TEST_F(WriteTest, ManagementHasALogOfItsOwn) {
  Replica desk(3, Role::fleet_operator);
  const std::string set = "INSERT INTO fleet_settings(scope, key) VALUES('s', 'k')";
  EXPECT_THAT(desk.refusal(set + "; INSERT INTO kv VALUES('a', 1)"),
              HasSubstr("cannot change both"));
  EXPECT_EQ(desk.tables().write({set}, kNow)->track, kManagementTrack);
  desk.tables().roll_back();
  EXPECT_EQ(desk.tables().write({"INSERT INTO kv VALUES('a', 1)"}, kNow)->track, kTablesTrack);
}

TEST_F(WriteTest, ANodeKeepsWithinItsQuota) {
  Replica small(3, Role::agent, 100'000);
  small.write("INSERT INTO kv VALUES('a', zeroblob(45000))");
  for (int n = 0; n < 5; ++n) small.write("REPLACE INTO kv VALUES('b', randomblob(45000))");
  EXPECT_THAT(small.refusal("INSERT INTO kv VALUES('c', zeroblob(45000))"),
              HasSubstr("storage_full"));
  a_.pull(small);
  a_.write("DELETE FROM kv WHERE key = 'a'");
  small.pull(a_);
  small.write("INSERT INTO kv VALUES('c', zeroblob(45000))");
  EXPECT_EQ(small.query("SELECT key FROM kv"), "b\nc\n");
}

TEST_F(WriteTest, OthersStopApplyingANodeThatIgnoresItsQuota) {
  for (int n = 0; n < 10; ++n)
    b_.write("INSERT INTO kv VALUES(hex(randomblob(9)), zeroblob(45000))");
  Author limited = b_.self();
  limited.quota = 20'000;
  EXPECT_TRUE(a_.apply(limited, b_.log()).over_quota);
  EXPECT_EQ(a_.query("SELECT count(*) FROM kv"), "5\n");
  a_.write("DELETE FROM kv");
  a_.apply(limited, b_.log());
  EXPECT_EQ(a_.query("SELECT count(*) FROM kv"), "5\n") << "the other five";
}

TEST_F(WriteTest, OnlyCountersWaitForAnOwnEntryThatLacksItsDefinition) {
  a_.define("CREATE TABLE t(k PRIMARY KEY, n INTEGER COUNTER)");
  a_.tables().set_own_entry_waits(true);
  a_.write("INSERT INTO t(k) VALUES(1)");
  EXPECT_THAT(a_.refusal("UPDATE t SET n = n + 1"), HasSubstr("backpressure"));
}

TEST_F(WriteTest, ACheckOfAnotherNodeRunsUnderTheLimitsOfAWrite) {
  ASSERT_TRUE(a_.tables().write({"SELECT 1"}, kNow).ok());
  EXPECT_TRUE(a_.tables().has_row({"SELECT 1"}).value());
  for (const std::string check : {"fts3_tokenizer('simple')", "1 IN dunlin_building"})
    EXPECT_EQ(a_.tables().has_row({"SELECT " + check}).error().code, Errc::invalid_argument);
}

TEST_F(WriteTest, RefusesAParameterThatSqliteCannotBind) {
  a_.write("REPLACE INTO kv VALUES('photo', 'old')");
  const Sql put{"REPLACE INTO kv VALUES('photo', ?1)", {std::string(2'000'000, 'x')}};
  const Result<Written> written = a_.tables().write(put, kNow);
  ASSERT_FALSE(written.ok());
  EXPECT_EQ(written.error().code, Errc::too_large);
  EXPECT_THAT(written.error().context, HasSubstr("47 KiB"));
  EXPECT_EQ(a_.query("SELECT value FROM kv"), "old\n");
}

TEST_F(WriteTest, CompilesARepeatedStatementOfAScriptOnce) {
  a_.define("CREATE TABLE t(k TEXT PRIMARY KEY, n INTEGER, v); INSERT INTO t VALUES('a', 0, 0)");
  for (const std::string column : {"n", "v"}) {
    const std::string start = "UPDATE t SET " + column + " = ";
    std::string script;
    for (int i = 0; i < 50; ++i) script.append(start).append(column).append(" + 1; -- again\n");
    a_.write(script);
    for (int i = 0; i < 5; ++i)
      a_.write(Sql{start + column + " + ?1 WHERE k = ?2", {i, std::string("a")}});
    EXPECT_EQ(a_.query("SELECT " + column + " FROM t"), "60\n");
    // A cache whose keys have the rest of the script would copy that for each statement.
    sqlite3* const db = a_.tables().store().db().raw();
    int compiled = 0;
    for (auto* each = sqlite3_next_stmt(db, nullptr); each; each = sqlite3_next_stmt(db, each))
      compiled += std::string_view(sqlite3_sql(each)).contains(start) ? 1 : 0;
    EXPECT_EQ(compiled, 2) << column;
  }
}

TEST_F(WriteTest, ARepeatedStatementGetsTheConversionsOfItsOwnValues) {
  a_.define("CREATE TABLE t(k PRIMARY KEY, a, b, v); INSERT INTO t VALUES(1, 4, 0, 0)");
  const auto result = [this](const std::string& value, Value parameter) {
    a_.write(Sql{"UPDATE t SET v = " + value, {std::move(parameter)}});
    return a_.query("SELECT v FROM t");
  };
  EXPECT_EQ(result("a + ?1", std::string("3")), "7\n");
  a_.write("UPDATE t SET a = '2026-03-04', b = '2026-03-01 19:00'");
  EXPECT_EQ(result("a + ?1", 3), "2026-03-07\n");
  EXPECT_EQ(result("date_part(?1, a - b)", std::string("day")), "2\n");
  EXPECT_EQ(result("date_part(?1, a - b)", std::string("hour")), "5\n");
}

TEST_F(WriteTest, StopsAScriptWhoseDefinitionsCannotFit) {
  std::string script;
  for (int i = 0; i < 60; ++i)
    script += "CREATE VIEW v" + std::to_string(i) + " AS SELECT '" + std::string(900, 'x') + "';";
  EXPECT_THAT(refused_definition(script + "NO SQL"), HasSubstr("definitions take more than 47"));
  script = "DROP TABLE unknown;";  // would fail if any statement ran
  for (int i = 0; i < 3000; ++i) script += "CREATE INDEX i" + std::to_string(i) + " ON kv(value);";
  EXPECT_THAT(refused_definition(script), HasSubstr("definitions take more than 47"));
}

TEST_F(WriteTest, ANodeAtItsQuotaDeletesAndDrops) {
  a_.define("CREATE TABLE t(k INTEGER PRIMARY KEY, v); INSERT INTO t VALUES(1, 'of another node')");
  Replica full(3, Role::agent, 16 << 10);
  full.pull(a_);
  for (int key = 2; key < 18; ++key)
    full.write(Sql{"INSERT INTO kv VALUES(?1, zeroblob(965))", {std::to_string(key)}});
  for (int key = 2; key < 100; ++key) {
    const Result<Written> written =
        full.tables().write(Sql{"INSERT INTO t(k) VALUES(?1)", {key}}, kNow);
    if (!written.ok()) break;
    full.keep(written);
  }
  ASSERT_THAT(full.refusal("INSERT INTO t(k) VALUES(0)"), HasSubstr("quota"));
  full.write("DELETE FROM t WHERE k = 1");
  full.define("DROP TABLE t");
}

}  // namespace
}  // namespace dunlin::tables
