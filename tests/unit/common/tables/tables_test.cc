#include "common/tables/tables.h"

#include <gtest/gtest.h>

#include <fstream>

#include "common/core/log/limits.h"
#include "tests/support/vectors/golden.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::exchange;
using fixture::kNow;
using fixture::Replica;

constexpr const char* kStock =
    "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER, checked INTEGER MAX,"
    " lowest REAL MIN, place TEXT DEFAULT 'hall')";

std::string stock(const Replica& replica) {
  return replica.query("SELECT * FROM stock ORDER BY item");
}

// Two agents and a gateway that know the table `stock`.
class TablesTest : public testing::Test {
 protected:
  TablesTest() {
    a_.define(kStock);
    exchange();
  }
  void exchange() { fixture::exchange({&a_, &b_, &gateway_}); }
  void expect_all(const std::string& sql, const std::string& rows) {
    for (const Replica* each : {&a_, &b_, &gateway_}) EXPECT_EQ(each->query(sql), rows) << sql;
  }

  Replica a_{1}, b_{2}, gateway_{3, Role::gateway};
};

TEST_F(TablesTest, AWriteAppearsOnAllNodes) {
  a_.write(
      "INSERT INTO stock(item, amount) VALUES('bolt', 5), ('nut', 7);"
      " UPDATE stock SET amount = amount * 2 WHERE item = 'nut'");
  EXPECT_EQ(a_.log().size(), 2U);
  exchange();
  expect_all("SELECT * FROM stock", "bolt|5|||hall\nnut|14|||hall\n");
}

TEST_F(TablesTest, CountersAddUpAndExtremesStay) {
  a_.write("INSERT INTO stock VALUES('bolt', 5, 10, 2.5, 'shelf')");
  exchange();
  a_.write("UPDATE stock SET amount = amount + 3, checked = 20, lowest = 1.5");
  b_.write("UPDATE stock SET amount = amount - 1, checked = 15, lowest = 1.25");
  exchange();
  expect_all("SELECT * FROM stock", "bolt|7|20|1.25|shelf\n");
  // These columns keep their maximum and their minimum, so this update changes nothing.
  a_.write("UPDATE stock SET checked = 12, lowest = 7");
  EXPECT_EQ(a_.log().size(), 3U);
  EXPECT_EQ(stock(a_), "bolt|7|20|1.25|shelf\n");
}

TEST_F(TablesTest, AnUpdateNeverBringsADeletedRowBack) {
  a_.write("INSERT INTO stock(item, amount) VALUES('bolt', 5)");
  exchange();
  a_.write("DELETE FROM stock");
  b_.write("UPDATE stock SET place = 'roof', amount = 9", kNow + 1'000'000);
  exchange();
  expect_all("SELECT * FROM stock", "");
  b_.write("INSERT INTO stock(item) VALUES('bolt')");
  exchange();
  expect_all("SELECT * FROM stock", "bolt|0|||hall\n");
  EXPECT_EQ(a_.query("SELECT \"table\", row, \"column\", lost, kept FROM conflicts"),
            "stock|bolt|amount|4|\nstock|bolt|place|roof|\n");
}

TEST_F(TablesTest, AnAdditionToARowWhoseKeyHasChangedIsAConflict) {
  a_.write("INSERT INTO stock(item, amount) VALUES('fuze', 10), ('bold', 10), ('nutt', 10)");
  exchange();
  a_.write("UPDATE stock SET amount = amount + 5 WHERE item <> 'nutt'", kNow + 10);
  gateway_.write("UPDATE stock SET amount = amount - 1 WHERE item = 'bold'", kNow + 20);
  gateway_.write("UPDATE stock SET item = upper(item)", kNow + 30);
  exchange();
  const std::string lost = "SELECT row, lost FROM conflicts ORDER BY row";
  EXPECT_EQ(gateway_.query(lost), "bold|5\nfuze|5\n");
  EXPECT_EQ(a_.query(lost), "fuze|additions that led to 15\n");
}

TEST_F(TablesTest, AWriteBeatsValuesThatItsAuthorSawDespiteClockSkew) {
  b_.clock = 2'000'000'000'000'000;  // a clock that is decades ahead
  b_.write("INSERT INTO stock(item, place) VALUES('bolt', 'future')");
  exchange();
  a_.write("UPDATE stock SET place = 'now'");
  exchange();
  expect_all("SELECT place FROM stock", "now\n");
  EXPECT_EQ(a_.query("SELECT count(*) FROM conflicts"), "0\n");
}

TEST_F(TablesTest, ConflictsListBothValues) {
  a_.write("INSERT INTO stock(item) VALUES('bolt')");
  exchange();
  a_.write("UPDATE stock SET place = 'here'", kNow + 10);
  b_.write("UPDATE stock SET place = 'there'", kNow + 20);
  exchange();
  expect_all("SELECT place FROM stock", "there\n");
  expect_all(
      "SELECT \"table\", row, \"column\", lost, lost_node, lost_time, kept, kept_node,"
      " kept_time FROM conflicts",
      "stock|bolt|place|here|" + a_.node() + "|" + std::to_string(kNow + 10) + "|there|" +
          b_.node() + "|" + std::to_string(kNow + 20) + "\n");
}

TEST_F(TablesTest, ANewcomerSeesNoConflictsInOldLogs) {
  a_.write("INSERT INTO stock(item, place) VALUES('bolt', 'one')");
  exchange();
  b_.write("UPDATE stock SET place = 'two'", kNow + 10);
  exchange();
  a_.write("UPDATE stock SET place = 'three'", kNow + 20);
  Replica late(9);
  // The new node reads the logs in another order than the updates were made.
  for (Replica* each : {&b_, &a_, &b_, &gateway_}) late.pull(*each);
  EXPECT_EQ(late.query("SELECT place FROM stock"), "three\n");
  EXPECT_EQ(late.query("SELECT count(*) FROM conflicts"), "0\n");
}

TEST_F(TablesTest, TwoRowsMayTakeOneUniqueValue) {
  a_.define("CREATE TABLE pins(device TEXT PRIMARY KEY, pin INTEGER, UNIQUE(pin))");
  exchange();
  a_.write("INSERT INTO pins VALUES('lamp', 4)", kNow + 20);
  b_.write("INSERT INTO pins VALUES('fan', 4)", kNow + 10);
  EXPECT_EQ(a_.refusal("INSERT INTO pins VALUES('pump', 4)"),
            "exists: the row [lamp] of pins has this pin already");
  exchange();
  expect_all("SELECT * FROM pins", "fan|4\nlamp|4\n");
  expect_all("SELECT DISTINCT row, \"column\", kept FROM conflicts", "lamp|UNIQUE(pin)|fan\n");
  a_.write("UPDATE pins SET pin = 5 WHERE device = 'lamp'");
  exchange();
  expect_all("SELECT * FROM pins", "fan|4\nlamp|5\n");
}

TEST_F(TablesTest, VersionsDecideWholeRows) {
  a_.define("CREATE TABLE config(name TEXT PRIMARY KEY, low, high) MERGE versions");
  exchange();
  a_.write("INSERT INTO config VALUES('limits', 1, 9)");
  exchange();
  a_.write("UPDATE config SET low = 2");
  a_.write("UPDATE config SET low = 3");
  // This update is the latest, but it loses, because the other node has updated the row more often.
  b_.write("UPDATE config SET high = 8", kNow + 1'000'000);
  exchange();
  expect_all("SELECT * FROM config", "limits|3|9\n");
}

TEST_F(TablesTest, GatewaysWinWhereTheTableSaysSo) {
  gateway_.define("CREATE TABLE plan(id INTEGER PRIMARY KEY, task, who) MERGE gateways");
  exchange();
  gateway_.write("INSERT INTO plan VALUES(1, 'clean', 'ann')");
  exchange();
  gateway_.write("UPDATE plan SET task = 'paint'");
  b_.write("INSERT INTO plan VALUES(2, 'rest', 'bob')", kNow + 1'000'000);
  exchange();
  EXPECT_EQ(a_.refusal("UPDATE plan SET task = 'sleep' WHERE id = 1"),
            "untrusted: plan [1]: a gateway has written this, and gateways win");
  gateway_.write("UPDATE plan SET who = 'eve' WHERE id = 2");
  b_.write("UPDATE plan SET who = 'bob again' WHERE id = 2", kNow + 2'000'000);
  exchange();
  expect_all("SELECT * FROM plan", "1|paint|ann\n2|rest|eve\n");
}

TEST_F(TablesTest, AgentsMayCountRaiseAndDeleteWhereGatewaysWin) {
  gateway_.define(
      "CREATE TABLE jobs(id INTEGER PRIMARY KEY, who, done INTEGER COUNTER, best INTEGER MAX)"
      " MERGE gateways");
  gateway_.write("INSERT INTO jobs VALUES(1, 'ann', 5, 10)");
  exchange();
  a_.write("UPDATE jobs SET done = done + 1, best = 20");
  exchange();
  expect_all("SELECT * FROM jobs", "1|ann|6|20\n");
  // A gateway that became an agent cannot change a counter that it wrote as a gateway.
  Replica demoted(3);
  demoted.pull(gateway_);
  EXPECT_EQ(demoted.refusal("UPDATE jobs SET done = done + 1"),
            "untrusted: jobs [1]: a gateway has written this, and gateways win");
  a_.write("DELETE FROM jobs");
  exchange();
  expect_all("SELECT * FROM jobs", "");
}

// A gateway's value in one column must not affect the row's other columns. There, an agent can
// still overwrite the value of another agent whose clock is ahead.
TEST_F(TablesTest, AgentsBeatEachOtherBesideAGateway) {
  gateway_.define("CREATE TABLE plan(id INTEGER PRIMARY KEY, task, who) MERGE gateways");
  gateway_.write("INSERT INTO plan(id, task) VALUES(1, 'clean')");
  exchange();
  a_.write("UPDATE plan SET who = 'ann'", kNow + 1'000'000);
  exchange();
  b_.write("UPDATE plan SET who = 'bob'");
  exchange();
  expect_all("SELECT * FROM plan", "1|clean|bob\n");
}

TEST_F(TablesTest, AuthorAndReceiverBothCheckWriteRights) {
  gateway_.define("CREATE TABLE rules(id INTEGER PRIMARY KEY, text) WRITERS gateways");
  gateway_.define("CREATE TABLE own(node TEXT, k TEXT, v, PRIMARY KEY(node, k)) WRITERS owner");
  Replica chief(9, Role::fleet_operator);
  chief.define("CREATE TABLE root(id INTEGER PRIMARY KEY) WRITERS operator");
  gateway_.pull(chief);
  exchange();
  EXPECT_EQ(a_.refusal("INSERT INTO rules VALUES(1, 'x')"),
            "untrusted: rules [1]: only gateways write to this table");
  EXPECT_NE(gateway_.refusal("INSERT INTO root VALUES(1)").find("only the operator"),
            std::string::npos);
  EXPECT_NE(a_.refusal("INSERT INTO own VALUES('" + b_.node() + "', 'k', 1)").find("untrusted"),
            std::string::npos);
  a_.write("INSERT INTO own VALUES('" + a_.node() + "', 'k', 1)");
  gateway_.write("INSERT INTO rules VALUES(1, 'x')");
  exchange();
  expect_all("SELECT k, v FROM own", "k|1\n");
  // The same entries are refused when their author has no right to write the table.
  Author agent = b_.self();
  agent.log.epoch.value = 99;
  EXPECT_EQ(a_.apply(agent, gateway_.log()).refused, 1U);
  EXPECT_EQ(b_.apply(agent, {a_.log().back()}).refused, 1U);
}

TEST_F(TablesTest, ChangesWaitForTheirDefinitions) {
  a_.define("ALTER TABLE stock ADD COLUMN colour TEXT");
  a_.write("INSERT INTO stock(item, colour) VALUES('bolt', 'red')");
  exchange();
  b_.write("UPDATE stock SET colour = 'blue'");
  Replica late(9);
  const Applied early = late.pull(b_);
  EXPECT_EQ(early.waiting, 1U);
  EXPECT_TRUE(early.taken.empty());
  EXPECT_TRUE(late.pull(a_).defined);
  EXPECT_EQ(late.pull(b_).waiting, 0U);
  EXPECT_EQ(late.query("SELECT item, colour FROM stock"), "bolt|blue\n");
}

TEST_F(TablesTest, TheEarlierOfTwoDefinitionsHoldsTheName) {
  a_.define("CREATE TABLE notes(id INTEGER PRIMARY KEY, text)", kNow + 20);
  b_.define("CREATE TABLE notes(id TEXT PRIMARY KEY, text)", kNow + 10);
  a_.define("ALTER TABLE stock ADD COLUMN size TEXT", kNow + 10);
  b_.define("ALTER TABLE stock ADD COLUMN size INTEGER MAX", kNow + 20);
  a_.write("INSERT INTO notes VALUES(1, 'a')");
  b_.write("INSERT INTO notes VALUES('x', 'b')");
  a_.write("INSERT INTO stock(item, size) VALUES('bolt', 'big')");
  b_.write("INSERT INTO stock(item, size) VALUES('nut', 3)");
  exchange();
  expect_all("SELECT * FROM notes", "x|b\n");
  expect_all("SELECT item, size FROM stock", "bolt|big\nnut|\n");
  const std::string other = a_.query(
      "SELECT name FROM sqlite_schema WHERE type = 'table' AND name LIKE 'notes\\__%' ESCAPE '\\'");
  ASSERT_EQ(other.size(), std::string("notes_0123456789abcdef\n").size()) << other;
  expect_all("SELECT * FROM " + other, "1|a\n");
  a_.write("INSERT INTO notes VALUES('y', 'c')");
  exchange();
  expect_all("SELECT * FROM notes", "x|b\ny|c\n");
}

TEST_F(TablesTest, DefiningATableAgainKeepsItsTime) {
  a_.define("CREATE TABLE notes(id INTEGER PRIMARY KEY)", kNow + 20);
  b_.pull(a_);
  // Creating a known table again only adds the new column. The table keeps its creation time.
  b_.define("CREATE TABLE notes(id INTEGER PRIMARY KEY, text)", kNow + 5);
  gateway_.define("CREATE TABLE notes(id TEXT PRIMARY KEY)", kNow + 10);
  exchange();
  expect_all("SELECT type FROM pragma_table_info('notes')", "TEXT\n");
}

TEST_F(TablesTest, ACrashBeforeTheCommitLosesNothing) {
  a_.write("INSERT INTO stock(item, amount) VALUES('bolt', 5)");
  const Result<Written> written =
      a_.tables().write({"UPDATE stock SET amount = amount + 2"}, kNow + 5);
  ASSERT_TRUE(written.ok());
  a_.append(*written->op);  // the change is in the log, but not yet in the tables
  a_.open();
  EXPECT_EQ(stock(a_), "bolt|5|||hall\n");
  EXPECT_EQ(a_.tables().cursor(a_.self().log)->taken.last(), 2U);
  EXPECT_EQ(a_.pull(a_).rows, 1U);
  EXPECT_EQ(a_.pull(a_).rows, 0U);
  a_.write("UPDATE stock SET amount = amount + 1");
  exchange();
  expect_all("SELECT amount FROM stock", "8\n");
}

TEST_F(TablesTest, AFailedCommitLosesNoIncrement) {
  a_.write("INSERT INTO stock(item, amount) VALUES('bolt', 5)");
  Result<storage::Connection> other = storage::Connection::open(a_.path(), SQLITE_OPEN_READWRITE);
  ASSERT_TRUE(other.ok());
  ASSERT_TRUE(other
                  ->execute("CREATE TEMP TABLE saved AS SELECT number, taken FROM dunlin_logs;"
                            " UPDATE dunlin_logs SET taken = x'ff'")
                  .ok());
  const Sql add{"UPDATE stock SET amount = amount + 2"};
  const Result<Written> written = a_.tables().write(add, kNow + 5);
  ASSERT_TRUE(written.ok());
  a_.append(*written->op);
  EXPECT_EQ(a_.tables().commit(a_.log().back().seq).error().code, Errc::corrupt);
  ASSERT_TRUE(other
                  ->execute("UPDATE dunlin_logs SET taken ="
                            " (SELECT taken FROM saved WHERE saved.number = dunlin_logs.number)")
                  .ok());
  EXPECT_EQ(a_.tables().write(add, kNow + 6).error().code, Errc::backpressure);
  EXPECT_EQ(a_.tables().define(kStock, kNow).error().code, Errc::backpressure);
  EXPECT_EQ(a_.tables().compact({}).error().code, Errc::backpressure);
  b_.write("INSERT INTO kv VALUES('x', 1)");
  // After a restart, writes stay blocked until the node has applied its own log to its tables.
  // Applying another node's log does not unblock them.
  a_.pull(b_);
  EXPECT_EQ(a_.tables().write(add, kNow + 6).error().code, Errc::backpressure);
  EXPECT_EQ(a_.pull(a_).rows, 1U);
  a_.write(add, kNow + 7);
  exchange();
  expect_all("SELECT amount FROM stock", "9\n");
}

TEST_F(TablesTest, ADamagedFileIsBuiltAgain) {
  a_.write("INSERT INTO stock(item, amount) VALUES('bolt', 5)");
  a_.open();  // closes the file, so nothing is left in the WAL
  std::fstream(a_.path(), std::ios::in | std::ios::out | std::ios::binary) << "no database at all";
  a_.open();
  a_.pull(a_);
  EXPECT_EQ(stock(a_), "bolt|5|||hall\n");
}

TEST_F(TablesTest, ReplacedEntriesNeedANewFile) {
  const Result<Applied> applied = b_.tables().apply(a_.self(), 1, a_.log());
  ASSERT_FALSE(applied.ok());
  EXPECT_EQ(applied.error().code, Errc::revoked);
}

TEST_F(TablesTest, RefusedWritesLeaveNothingBehind) {
  const std::pair<const char*, const char*> refusals[] = {
      {"INSERT INTO dunlin_rows VALUES(1, 2, 3)", "read-only"},
      {"SELECT * FROM dunlin_rows", "internal"},
      {"DELETE FROM conflicts", "read-only"},
      {"CREATE TABLE x(a)", "DROP only"},
      {"DROP TABLE stock", "DROP only"},
      {"PRAGMA journal_mode = DELETE", "no PRAGMA"},
      {"ATTACH 'x' AS y", "DROP only"},
      {"COMMIT", "each BEGIN needs one COMMIT"},
      {"CREATE TEMP TRIGGER t AFTER INSERT ON stock BEGIN SELECT 1; END", "DROP only"},
      {"INSERT INTO stock(item) VALUES(NULL)", "a row of stock needs a value for item"},
      {"INSERT INTO stock(item, amount) VALUES('x', 'many')", "takes only whole numbers"},
      {"INSERT INTO stock(item) VALUES(CAST(x'ff' AS TEXT))", "text must be UTF-8"},
      {"INSERT INTO stock(item) VALUES('x'); INSERT INTO nowhere VALUES(1)", "no table called"},
      {"INSERT INTO stock(item) VALUES(hex(fts3_tokenizer('simple')))", "is not allowed here"},
      {"INSERT INTO stock(item) SELECT count(*) FROM fts3tokenize", "no table called"},
      {"INSERT INTO stock(item) SELECT sql FROM sqlite_stmt", "no table called"},
      {"DELETE FROM stock WHERE \"typo\" <> 'x'", "no column called"},
      {"INSERT INTO stock(item) VALUES(?1)", "1 parameter, but got 0 values"},
      {"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1001)"
       " INSERT INTO stock(item) SELECT i FROM n",
       "more than 1000 rows"},
      {"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)"
       " INSERT INTO stock(item) SELECT i FROM n",
       "changes too many rows"},
      {"INSERT INTO stock(item, place) VALUES('x', hex(zeroblob(24064)))", "more than 47 KiB"},
      {"INSERT INTO stock(item) SELECT 'x' WHERE length(zeroblob(40000000)) > 0", "1 MiB"},
      {"INSERT INTO stock(item) SELECT 'x' WHERE 'a' LIKE hex(zeroblob(100))", "too complex"},
  };
  for (const auto& [sql, expected] : refusals) {
    const std::string reason = a_.refusal(sql);
    EXPECT_NE(reason.find(expected), std::string::npos) << sql << ": " << reason;
    EXPECT_EQ(stock(a_), "") << sql;
  }
  a_.write("INSERT INTO stock(item) VALUES('bolt')");
  EXPECT_EQ(a_.log().size(), 2U);
}

TEST_F(TablesTest, SlowStatementsEnd) {
  const dunlin::test::TempDir folder;
  const auto tables =
      Tables::open(folder.file("tables.db"), a_.self(), {.write_time_max = Duration(10'000)});
  ASSERT_TRUE(tables.ok());
  // The timeout must also stop a statement that runs few SQLite instructions, each of them slow.
  const Result<Written> written =
      (*tables)->write({"WITH RECURSIVE n(i) AS (SELECT 300000 UNION ALL SELECT i + 1 FROM n)"
                        " INSERT INTO kv(key) SELECT i FROM n WHERE length(hex(zeroblob(i))) = 1"},
                       kNow);
  ASSERT_FALSE(written.ok());
  EXPECT_EQ(written.error().code, Errc::timeout) << written.error().message();
}

TEST_F(TablesTest, ADeleteWithoutWhereIsRecorded) {
  a_.write("INSERT INTO stock(item) VALUES('bolt'), ('nut')");
  a_.write("DELETE FROM stock");
  a_.write("INSERT INTO stock(item) VALUES('bolt')");
  a_.write("DELETE FROM stock");  // the second DELETE reuses the prepared statement
  exchange();
  expect_all("SELECT * FROM stock", "");
}

TEST_F(TablesTest, ReplacingARowIsAnUpdate) {
  a_.write("INSERT INTO stock(item, amount) VALUES('bolt', 5)");
  exchange();
  a_.write("REPLACE INTO stock(item, amount) VALUES('bolt', 7)");
  b_.write("UPDATE stock SET place = 'roof'");
  exchange();
  expect_all("SELECT item, amount, place FROM stock", "bolt|7|roof\n");
  a_.write(
      "INSERT INTO stock(item, amount) VALUES('bolt', 1)"
      " ON CONFLICT(item) DO UPDATE SET amount = amount + 1");
  // A change of the primary key replicates as a delete and an insert.
  a_.write("UPDATE stock SET item = 'nut'");
  exchange();
  expect_all("SELECT item, amount, place FROM stock", "nut|8|roof\n");
}

TEST_F(TablesTest, AWriteWithoutAChangeMakesNoEntry) {
  a_.write("INSERT INTO stock(item) VALUES('bolt')");
  const Result<Written> same = a_.tables().write({"UPDATE stock SET amount = amount"}, kNow);
  ASSERT_TRUE(same.ok());
  EXPECT_FALSE(same->op);
  EXPECT_FALSE(a_.tables().define(kStock, kNow)->op);
  EXPECT_EQ(a_.tables().commit(5).error().code, Errc::invalid_argument);
}

TEST_F(TablesTest, EveryNodeHasTheTableKv) {
  a_.write(Sql{"INSERT INTO kv VALUES(?1, ?2)", {"config/interval", "10s"}});
  b_.write(Sql{"INSERT INTO kv VALUES(?1, ?2)", {"config/limit", 5}});
  exchange();
  expect_all("SELECT *, typeof(value) FROM kv",
             "config/interval|10s|text\nconfig/limit|5|integer\n");
}

TEST_F(TablesTest, ASnapshotNeedsNoEarlierEntries) {
  for (int i = 0; i < 50; ++i) {
    a_.write(Sql{"INSERT INTO stock(item, place, amount) VALUES(?1, hex(randomblob(2000)), 2)",
                 {"item " + std::to_string(i)}});
    a_.write(
        Sql{"UPDATE stock SET amount = amount + 1 WHERE item = ?1", {"item " + std::to_string(i)}});
  }
  a_.write("DELETE FROM stock WHERE item = 'item 7'");
  exchange();
  b_.write("UPDATE stock SET amount = amount + 10 WHERE item = 'item 8'");
  exchange();
  const std::string before = stock(a_);
  a_.compact();
  EXPECT_GT(a_.log().size(), 1U);  // a snapshot of 200 KB needs several log entries
  EXPECT_LT(a_.log().size(), 10U);
  Replica late(9);
  for (Replica* each : {&b_, &a_, &b_}) late.pull(*each);
  EXPECT_EQ(stock(late), before);
  exchange();
  expect_all("SELECT * FROM stock ORDER BY item", before);
}

// A node wrote a snapshot of its changes and later lost the right to define tables, as when a fleet
// introduces certificates. The snapshot's rows must still be applied.
TEST_F(TablesTest, RowsOfASnapshotCountWithoutTheRightToDefine) {
  a_.write("INSERT INTO kv VALUES('a', 1)");
  a_.compact();
  Replica late(9);
  late.apply({a_.self().log, Role::agent, false}, a_.log());
  EXPECT_EQ(late.query("SELECT * FROM kv"), "a|1\n");
}

TEST_F(TablesTest, ManyConflictsMakeFewEvents) {
  const auto fill =
      "INSERT INTO kv WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < 900) SELECT i, "
      "random() FROM n";
  a_.write(fill);
  b_.write(fill);
  std::size_t events = 0;
  a_.tables().on_event([&](const Event&) { ++events; });
  a_.pull(b_);
  EXPECT_EQ(a_.query("SELECT count(*) FROM conflicts"), "900\n");
  EXPECT_EQ(events, 101U);
}

// A revocation can take a definition back only if no other node's log has repeated it.
TEST_F(TablesTest, ASnapshotHasOnlyItsOwnDefinitions) {
  b_.define("CREATE TABLE notes(id INTEGER PRIMARY KEY, text)", kNow + 10);
  Replica thief(8);
  thief.define("CREATE TABLE stock(other TEXT PRIMARY KEY)", 1);
  a_.define("CREATE TABLE notes(id INTEGER PRIMARY KEY, text)", kNow + 20);
  a_.write("INSERT INTO notes VALUES(1, 'a'); INSERT INTO stock(item) VALUES('nut')");
  exchange();
  a_.pull(thief);
  a_.compact();
  Replica late(9);
  late.pull(a_);
  EXPECT_EQ(late.query("SELECT * FROM notes, stock"), "1|a|nut|0|||hall\n");
}

TEST_F(TablesTest, ASnapshotRepeatsALongKeyWithinTheLimit) {
  a_.define("CREATE TABLE pages(name TEXT PRIMARY KEY, a, b, c, d)");
  a_.write("INSERT INTO pages(name) VALUES(hex(zeroblob(15000)))");
  for (const char* column : {"a", "b", "c", "d"}) {
    a_.write("UPDATE pages SET " + std::string(column) + " = hex(zeroblob(7000))");
  }
  a_.compact();
  for (const Entry& entry : a_.log()) {
    EXPECT_LE(std::get<TableOp>(entry.ops[0]).cbor.size(), kEntryOpsBytesMax);
  }
  Replica late(9);
  EXPECT_EQ(late.pull(a_).refused, 0U);
  EXPECT_EQ(late.query("SELECT length(a || b || c || d) FROM pages"), "56000\n");
}

TEST_F(TablesTest, AHostileChangeIsRefusedWhole) {
  a_.write("INSERT INTO stock(item, amount) VALUES('bolt', 5)");
  const auto good = decode_change(std::get<TableOp>(a_.log().back().ops[0]).cbor);
  ASSERT_TRUE(good.ok());
  std::vector<Change> bad(7, *good);
  for (Change& change : bad) {
    change.parts[0].rows.push_back(change.parts[0].rows[0]);
    change.parts[0].rows[1].key = {"zinc"};
  }
  bad[0].parts[0].rows[1].cells[0].value = Value("text in a counter");
  bad[1].parts[0].rows[1].cells[0].value = Value();
  bad[2].parts[0].rows[1].key = {Value::real(1)};
  bad[3].parts[0].rows[1].generation = 0;
  bad[4].parts[0].rows[1].generation = 2;
  bad[5].snapshot_of = gateway_.self().log;  // this change claims to replace another node's log
  bad[6].time = kGatewayStamps;
  std::vector<Entry> entries;
  for (const Change& change : bad)
    entries.push_back({entries.size() + 1, {}, {encode_change(change)}});
  entries.push_back({entries.size() + 1, {}, {TableOp{4, {0x81, 0x04}}}});
  const Applied applied = b_.apply({{NodeId{{66}}, Epoch{1}, Track{2}}}, entries);
  EXPECT_EQ(applied.refused, entries.size());
  EXPECT_EQ(applied.taken.count(), entries.size());
  EXPECT_EQ(stock(b_), "");
}

// A damaged table change must never stop a node from applying later entries.
TEST_F(TablesTest, NoChangeStopsTheApplier) {
  a_.define("ALTER TABLE stock ADD COLUMN size REAL NOT NULL DEFAULT 1.5");
  exchange();
  a_.write("INSERT INTO stock VALUES('bolt', 5, 3, 2.5, 'shelf', 2)");
  a_.write("INSERT INTO kv VALUES(1, 2.5)");
  a_.write("DELETE FROM kv");
  const Author author{{NodeId{{66}}, Epoch{1}, Track{2}}};
  Seq seq = 0;
  std::vector<Entry> entries;
  for (const Entry& entry : a_.log()) {
    const Bytes& good = std::get<TableOp>(entry.ops[0]).cbor;
    dunlin::test::for_each_flip(good, [&](const Bytes& bad, std::size_t) {
      entries.push_back({++seq, {}, {TableOp{kChangeCode, bad}}});
    });
  }
  std::uint64_t waiting = 0, refused = 0;
  while (!entries.empty() && !testing::Test::HasFailure()) {
    const Applied applied = b_.apply(author, entries);
    waiting += applied.waiting;
    refused += applied.refused;
    entries.erase(entries.begin(), entries.begin() + static_cast<std::ptrdiff_t>(applied.next));
  }
  EXPECT_GT(waiting, 0U);
  EXPECT_GT(refused, 0U);
  EXPECT_NE(b_.query("SELECT count(*) FROM stock"), "0\n");
  b_.open();  // reopening shows that the stored tables are intact
  exchange();
}

TEST_F(TablesTest, ALongBacklogLetsOthersWrite) {
  for (int i = 0; i < 5; ++i) {
    a_.write(
        Sql{"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000)"
            " INSERT INTO stock(item) SELECT ?1 || ' ' || i FROM n",
            {i}});
  }
  const Applied first = b_.pull(a_);
  EXPECT_TRUE(first.more);
  EXPECT_EQ(first.rows, 1000U);
  b_.write("INSERT INTO stock(item) VALUES('mine')");
  while (b_.pull(a_).more) {
  }
  EXPECT_EQ(b_.query("SELECT count(*) FROM stock"), "5001\n");
}

}  // namespace
}  // namespace dunlin::tables
