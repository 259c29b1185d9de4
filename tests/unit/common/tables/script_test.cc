#include <gtest/gtest.h>

#include "common/tables/operator_mark.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::exchange;
using fixture::kNow;
using fixture::Replica;

// Two nodes that share a table, and then lose contact.
class Scripts : public testing::Test {
 protected:
  Scripts() {
    desk.define(
        "BEGIN; CREATE TABLE t(k INTEGER PRIMARY KEY, c REAL, note TEXT);"
        " INSERT INTO t VALUES(1, 10, 'a'); COMMIT");
    van.pull(desk);
  }
  // Expects one result on both nodes, on one that reads the logs in the other order, and on one
  // that gets only snapshots.
  void expect_everywhere(const std::string& sql, const std::string& rows) {
    Replica late{3}, newcomer{4};
    late.pull(van);
    exchange({&van, &desk, &late});
    desk.compact();
    van.compact();
    exchange({&newcomer, &van, &desk});
    for (Replica* node : {&desk, &van, &late, &newcomer}) {
      EXPECT_EQ(node->query(sql), rows) << node->node();
      EXPECT_EQ(node->query("SELECT * FROM dunlin_schema"),
                desk.query("SELECT * FROM dunlin_schema"));
    }
  }
  std::string refused(const std::string& sql) {
    const Result<Written> written = desk.tables().define(sql, kNow);
    desk.tables().roll_back();
    return written.ok() ? "(no error)" : written.error().context;
  }
  Replica desk{1, Role::gateway}, van{2};
};

#define EXPECT_SAYS(text, part) EXPECT_PRED_FORMAT2(testing::IsSubstring, part, text)

// An id is the hash of a definition, and the last one covers the migration's own hash. The expected
// ids are those that dunlin-gateway 0.5.0 has stored for this script.
TEST_F(Scripts, DefinitionsAndMigrationsKeepTheirHashes) {
  Replica server{5, Role::fleet_operator};
  server.define(
      "MIGRATION 1 'It''s'; -- first\n"
      "CREATE TABLE p(k INTEGER PRIMARY KEY, a DECIMAL(10, 0) DEFAULT -1.5e+3, b DEFAULT x'00ff',"
      " c REAL DEFAULT .5, \"d\" TEXT DEFAULT 'a''b' CHECK((p . [d] <> 'p.d' /* ; */ OR"
      " `C`>=1e-3)), e REAL DEFAULT 1.5e999);;"
      "INSERT INTO p(k,\fd) VALUES(0x10, '[1]'->>'$[0]'||'--');"
      "ALTER TABLE p ADD f REAL; ALTER TABLE p ADD g;"
      "UPDATE p SET F = (round(exp(p.c), 6)), g = k<<1 /* in */ + 1 WHERE (a != 2) -- out\n;"
      "CREATE VIEW w(x$y) AS SELECT 1.e2 /* kept */ FROM p /* not */;");
  EXPECT_EQ(server.query("SELECT id FROM dunlin_definitions ORDER BY number DESC LIMIT 14"),
            "5371682037256915976\n9002475283247690174\n8726121874114637677\n"
            "7171271453288345888\n7809927237737575175\n-5540189076247565388\n"
            "-7737420815762838266\n-5416559811783268737\n-4013527200554882400\n"
            "-8954536817502736217\n7481557887409857810\n-3398149688984955738\n"
            "7000541674694205162\n-4304378459267157429\n");
}

TEST_F(Scripts, AViewWithAnIntervalMayRepeatItsFormerSpelling) {
  desk.define("CREATE VIEW v AS SELECT k + '1 day' FROM t");
  EXPECT_EQ(refused("CREATE VIEW v AS SELECT k + INTERVAL '1 day' FROM t"), "(no error)");
  EXPECT_SAYS(refused("CREATE VIEW v AS SELECT k + INTERVAL '2 days' FROM t"), "already");
}

TEST_F(Scripts, AMigrationGeneratesNoIdsForRowsThatItReads) {
  const std::string create = "MIGRATION 1 'copy'; CREATE TABLE u(id INTEGER PRIMARY KEY, note);";
  EXPECT_SAYS(refused(create + "INSERT INTO u(note) SELECT note FROM t"), "cannot generate ids");
  desk.define(create + "PRAGMA defer_foreign_keys = ON; INSERT INTO u(note) VALUES('from');" +
              "INSERT INTO u SELECT k, note FROM t");
  expect_everywhere("SELECT note FROM u ORDER BY 1", "a\nfrom\n");
}

TEST_F(Scripts, ADropFreesRowsThatASnapshotHas) {
  desk.define("CREATE TABLE big(k INTEGER PRIMARY KEY, v); CREATE TABLE rest(k PRIMARY KEY, v)");
  desk.write(
      "INSERT INTO big VALUES(1, zeroblob(5000)); INSERT INTO rest VALUES(1, zeroblob(9000))");
  desk.compact();
  const auto snapshot_bytes = [&] {
    desk.log().clear();
    do {
      desk.keep(desk.tables().compact({.bytes_min = 1000}));
    } while (desk.tables().compacting());
    std::size_t bytes = 0;
    for (const Entry& entry : desk.log()) bytes += std::get<TableOp>(entry.ops[0]).cbor.size();
    return bytes;
  };
  EXPECT_EQ(snapshot_bytes(), 0U);
  desk.define("DROP TABLE big");
  EXPECT_NEAR(static_cast<double>(snapshot_bytes()), 9500, 500);
}

TEST_F(Scripts, TheOperatorReplacesOnlyLogsOfRevokedNodesUpToTheirTrueEnd) {
  Replica chief{5, Role::fleet_operator};
  for (const char* sql : {"UPDATE t SET c = 1", "UPDATE t SET c = 2"}) van.write(sql);
  exchange({&chief, &desk, &van});
  Author later = van.self();
  later.log.epoch.value += 1;
  chief.apply(later, {{1, Hlc{}, {replaces_op(1, {{{van.self().log, 1000}}})}}});
  const auto named_end = [&] {
    chief.write("UPDATE t SET note = note || 'x'");
    chief.compact();
    const auto replaces = replaces_in(chief.log().back(), kTablesTrack);
    return replaces ? replaces->logs.at(0).last : 0;
  };
  EXPECT_EQ(named_end(), 0U);
  chief.tables().set_ended(van.self().log, 2);
  EXPECT_EQ(named_end(), 2U);
}

TEST_F(Scripts, ARenameLosesNoOfflineWrite) {
  desk.define(
      "ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME c TO d; ALTER TABLE u RENAME k TO c");
  van.write("UPDATE t SET c = 11; INSERT INTO t VALUES(2, 20, 'b')", kNow + 5);
  expect_everywhere("SELECT c, d, note FROM u", "1|11.0|a\n2|20.0|b\n");
}

TEST_F(Scripts, ANewTableWithAnOldNameIsEmptyAndLateWritesAreConflicts) {
  desk.define("DROP TABLE t; CREATE TABLE t(k INTEGER PRIMARY KEY, c REAL, note TEXT)");
  van.write("UPDATE t SET c = 11", kNow + 5);
  expect_everywhere("SELECT count(*) FROM t", "0\n");
  for (Replica* node : {&desk, &van})
    EXPECT_EQ(node->query("SELECT \"table\", row, \"column\", lost FROM conflicts"),
              "t|1|c|11.0\n");
}

TEST_F(Scripts, ARowOutlivesItsOnlyWrittenColumn) {
  van.write("INSERT INTO t(k, c) VALUES(2, 20)", kNow + 5);
  desk.write("INSERT INTO t(k, c) VALUES(3, 30)");
  desk.define("ALTER TABLE t DROP c; ALTER TABLE t ADD c REAL");
  expect_everywhere("SELECT * FROM t", "1|a|\n2||\n3||\n");
}

TEST_F(Scripts, ADropFreesTheDiskWithItsTombstones) {
  for (int i = 1; i <= 20; ++i) {
    desk.write(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)"
        " INSERT INTO t(note) SELECT printf('%200d', i) FROM n");
  }
  desk.write("DELETE FROM t WHERE k % 10 = 0");
  const int before = std::stoi(desk.query("PRAGMA page_count"));
  desk.define("DROP TABLE t");
  EXPECT_EQ(desk.query("SELECT count(*) FROM dunlin_rows"), "0\n");
  EXPECT_LT(std::stoi(desk.query("PRAGMA page_count")), before / 4);
}

TEST_F(Scripts, AMigrationFillsRowsThatArriveUnderTheOldSchema) {
  desk.define(
      "MIGRATION 1 'fahrenheit'; ALTER TABLE t ADD f REAL; UPDATE t SET f = t.c * 9 / 5 + 32;"
      " ALTER TABLE t DROP c");
  EXPECT_EQ(desk.query("SELECT * FROM t"), "1|a|50.0\n");
  desk.write("INSERT INTO t(k) VALUES(3); INSERT INTO t(k, f) VALUES(4, 1)");
  van.write("UPDATE t SET c = 100; INSERT INTO t VALUES(2, 0, 'b')", kNow + 5);
  expect_everywhere("SELECT * FROM t", "1|a|212.0\n2|b|32.0\n3||\n4||1.0\n");
  desk.define("ALTER TABLE t DROP f");
  EXPECT_EQ(desk.query("SELECT count(*) FROM dunlin_hidden"), "0\n");
}

TEST_F(Scripts, AFilledValueStaysWhenANewWriteChangesItsSource) {
  desk.define("ALTER TABLE t ADD f REAL; UPDATE t SET f = c + 1");
  desk.write("UPDATE t SET c = 50; INSERT INTO t(k, c) VALUES(2, 5)", kNow + 5);
  expect_everywhere("SELECT k, c, f FROM t", "1|50.0|11.0\n2|5.0|\n");
}

TEST_F(Scripts, AFillRefusesToComputeWithTheYearOfADate) {
  desk.define("CREATE TABLE r(k PRIMARY KEY, opened DATE, n); INSERT INTO r VALUES(1, NULL, 3)");
  desk.write("INSERT INTO r VALUES(2, '2026-03-01', 5)");
  van.pull(desk);
  const std::string start = "MIGRATION 1 'due'; ALTER TABLE r ADD due; UPDATE r SET due = ";
  for (const char* const value : {"opened + 7", "opened * 1", "1 WHERE opened - 7 = 2019"})
    EXPECT_SAYS(refused(start + value), "write date(x, '+7 days')");
  // Sums of numbers stay fills, so they cover a late row.
  desk.define(start + "date(opened, '+7 days'); ALTER TABLE r ADD m; UPDATE r SET m = n + 1");
  van.write("INSERT INTO r VALUES(3, '2026-03-30', 7)");
  expect_everywhere("SELECT due, m FROM r ORDER BY k", "|4\n2026-03-08|6\n2026-04-06|8\n");
}

TEST_F(Scripts, TwoNodesApplyOneMigrationApart) {
  const std::string sql =
      "MIGRATION 1 'kinds'; CREATE TABLE kinds(id INTEGER PRIMARY KEY, name TEXT);"
      " INSERT INTO kinds(name) VALUES('a'), ('b'); ALTER TABLE t RENAME note TO kind";
  desk.define(sql);
  desk.write("UPDATE kinds SET name = 'c' WHERE name = 'b'", kNow + 5);
  van.define(sql, kNow + 1000);
  expect_everywhere("SELECT name FROM kinds ORDER BY 1", "a\nc\n");
  EXPECT_FALSE(desk.tables().define(sql + " -- again", kNow)->op);
  EXPECT_SAYS(refused("MIGRATION 1 'kinds'; DROP TABLE t"), "applied with other statements");
  EXPECT_EQ(desk.query("SELECT max(version) FROM dunlin_schema"), "1\n");
}

TEST_F(Scripts, ChecksForeignKeysLocallyAndKeepsOrphansOfAMerge) {
  desk.define(
      "CREATE TABLE child(id INTEGER PRIMARY KEY AUTOINCREMENT,"
      " t INTEGER NOT NULL REFERENCES t(k) ON DELETE CASCADE);"
      " INSERT INTO child VALUES(1, 1)");
  van.pull(desk);
  EXPECT_SAYS(desk.refusal("INSERT INTO child VALUES(2, 7)"), "refers to a missing row");
  EXPECT_SAYS(desk.refusal("INSERT INTO child(id) VALUES(2)"), "needs a value for");
  desk.define("ALTER TABLE t RENAME TO parent");
  desk.write("DELETE FROM parent");
  van.write("INSERT INTO child VALUES(2, 1)");
  expect_everywhere("SELECT * FROM child", "2|1\n");
  const Result<Written> orphans = desk.tables().write(Sql{"SELECT * FROM orphans"}, kNow);
  ASSERT_TRUE(orphans.ok()) << orphans.error().message();
  EXPECT_EQ(orphans->returned.rows, (std::vector<SqlValues>{{"child", 2, "t", "parent"}}));

  // Removing that orphan must not make up for a new one.
  desk.define(
      "CREATE TABLE pet(id PRIMARY KEY, t REFERENCES parent);"
      " INSERT INTO parent(k) VALUES(5); INSERT INTO pet VALUES(1, 5)");
  for (const char* sql : {"INSERT INTO child VALUES(3, 7); DELETE FROM child WHERE id = 2",
                          "UPDATE pet SET t = 7; INSERT INTO parent(k) VALUES(1)",
                          "DELETE FROM parent; DELETE FROM child"})
    EXPECT_SAYS(desk.refusal(sql), "refers to a missing row") << sql;
  desk.write("PRAGMA foreign_keys = OFF; UPDATE pet SET t = 7; PRAGMA foreign_keys = ON");
}

TEST_F(Scripts, AFillKeepsTheConstraintsOfItsColumn) {
  desk.define("INSERT INTO t VALUES(2, 10, 'b'); CREATE TABLE notes(name TEXT PRIMARY KEY)");
  EXPECT_SAYS(refused("ALTER TABLE t ADD x CHECK(x < 2); UPDATE t SET x = k"),
              "must meet the condition");
  EXPECT_SAYS(refused("ALTER TABLE t ADD x DEFAULT 1 CHECK(x = k)"), "must meet the condition");
  EXPECT_SAYS(refused("ALTER TABLE t ADD x; CREATE UNIQUE INDEX i ON t(x); UPDATE t SET x = c"),
              "equal values");
  const std::string refer = "ALTER TABLE t ADD x REFERENCES notes; UPDATE t SET x = note;";
  EXPECT_SAYS(refused(refer), "refers to a missing row");
  desk.define(refer + "INSERT INTO notes VALUES('a'), ('b')");
  expect_everywhere("SELECT x FROM t", "a\nb\n");
}

TEST_F(Scripts, TakesTheUsualClausesAndPrintsASchemaThatRunsAgain) {
  desk.define(
      "PRAGMA foreign_keys = ON; CREATE TABLE [Post](id TEXT PRIMARY KEY DEFAULT "
      "(hex(randomblob(8))),"
      " created TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, step REAL DEFAULT 1e-3,"
      " price DECIMAL(4,2) DEFAULT 4.99 CHECK(price > step), mail TEXT COLLATE NOCASE UNIQUE);"
      " CREATE INDEX by_price ON post(price DESC); CREATE VIEW dear AS SELECT * FROM t WHERE c > 5;"
      " INSERT INTO post(mail) VALUES('A'); ALTER TABLE post RENAME step TO \"order\"");
  EXPECT_SAYS(desk.refusal("INSERT INTO post(mail) VALUES('a')"), "has this mail already");
  EXPECT_SAYS(desk.refusal("UPDATE post SET price = 0"),
              "must meet the condition price > \"order\"");
  const std::string schema = "SELECT sql || ';' FROM dunlin_schema";
  Replica other(9);
  other.define(desk.query(schema));
  EXPECT_EQ(other.query(schema), desk.query(schema));
  EXPECT_FALSE(desk.tables().define(desk.query(schema), kNow)->op);
  desk.define("DROP INDEX by_price");
  EXPECT_EQ(desk.query("SELECT count(*) FROM dunlin_schema WHERE type = 'index'"), "1\n");
  expect_everywhere("SELECT length(id), length(created), \"order\", price FROM post",
                    "16|19|0.001|4.99\n");
}

TEST_F(Scripts, TakesADumpWithDecimalsAndJson) {
  desk.define(
      "CREATE TABLE a(id INTEGER PRIMARY KEY AUTOINCREMENT, p NUMERIC(10,2), j "
      "CHECK(json_valid(j)));"
      " INSERT INTO a VALUES(1, '0.99', '{}'), (2, 20, '[]'); ANALYZE sqlite_schema;"
      " DELETE FROM sqlite_sequence; INSERT INTO sqlite_sequence VALUES('a', 2)");
  expect_everywhere("SELECT id FROM a WHERE p > 5", "2\n");
  EXPECT_SAYS(desk.refusal("UPDATE a SET j = '{'"), "must meet the condition");
  EXPECT_SAYS(refused("ALTER TABLE a ADD x CHECK(fts3_tokenizer(x))"), "is not allowed here");
}

TEST_F(Scripts, NumbersInQuotesCompareAsNumbers) {
  desk.define(
      "CREATE TABLE a(k PRIMARY KEY, b BOOLEAN DEFAULT TRUE, n NUMERIC(9));"
      " INSERT INTO a VALUES(1, '1', '7')");
  expect_everywhere("SELECT k FROM a WHERE b = TRUE AND n < 10", "1\n");
  EXPECT_SAYS(refused("ALTER TABLE a ADD x NUMERIC"), "INTEGER or REAL");
}

TEST_F(Scripts, AFillMustRoundInexactFunctions) {
  EXPECT_SAYS(refused("ALTER TABLE t ADD x REAL; UPDATE t SET x = round(c) + exp(c)"),
              "last digit");
  desk.define("ALTER TABLE t ADD x REAL; UPDATE t SET x = round(abs(c) * ln(c), 1) + 0.5");
  expect_everywhere("SELECT x FROM t", "23.5\n");
}

TEST_F(Scripts, ForgedSqlCannotLeaveItsPlace) {
  using Kind = Alteration::Kind;
  const Table& table = *desk.tables().store().schema().find_name("t");
  const auto forge = [&](Kind kind, DefinitionId column, const std::string& text) {
    desk.append(encode_change(
        {.time = kNow, .definitions = {{Alteration{kind, table.id, {column}, "", text}, kNow}}}));
    return van.pull(desk).refused;
  };
  for (const Kind kind : {Kind::default_value, Kind::check, Kind::fill}) {
    for (const std::string sign : {"$", "@", ":", "#"}) {
      for (const char* const rest : {"p(') IN ())); DELETE FROM kv; SELECT ((1/*'*/)",
                                     "p(') IN ()), extra INT DEFAULT ((1/*'*/)"})
        EXPECT_EQ(forge(kind, table.sql_columns[0].id, sign + rest), 1U) << sign << rest;
    }
  }
  // SQLite accepts this DEFAULT, but cannot compile it.
  EXPECT_EQ(forge(Kind::default_value, key_id(table.id, 0), "count(1)"), 0U);
  desk.write("UPDATE t SET note = 'b'");
  van.pull(desk);
  EXPECT_EQ(van.query("SELECT * FROM t"), "1|10.0|b\n");
}

TEST_F(Scripts, AFillThatWouldOverflowTheStackFailsOnlyForItsRow) {
  van.write("INSERT INTO t VALUES(2, 99000, 'b')");
  desk.define(
      "ALTER TABLE t ADD x INTEGER; UPDATE t SET x ="
      " json_valid(json_set('{}', '$' || replace(hex(zeroblob(c)), '00', '.a'), 1))");
  expect_everywhere("SELECT k, x FROM t", "1|1\n2|\n");
  EXPECT_SAYS(van.query("SELECT lost FROM conflicts"), "cannot fill x");
}

TEST_F(Scripts, ViewsAreBoundedAndTakeNoBuiltInName) {
  for (const std::string name : {"gaps", "orphans", "conflicts"})
    EXPECT_SAYS(refused("CREATE VIEW " + name + " AS SELECT 1"), "reserved");
  const std::string text = " AS SELECT '" + std::string(16'000, 'x') + "'";
  for (int i = 0; i < 9; ++i)
    (i < 5 ? desk : van).define("CREATE VIEW v" + std::to_string(i) + text, kNow + i);
  expect_everywhere("SELECT count(*), max(name) FROM dunlin_views", "8|v7\n");
  EXPECT_SAYS(refused("CREATE VIEW w AS SELECT 1"), "128 KiB");
}

TEST_F(Scripts, EarlierAndForgedDefinitionsLeaveThoseOfTheOperatorAlone) {
  Replica chief(5, Role::fleet_operator);
  const std::string text = " AS SELECT '" + std::string(16'000, 'x') + "'";
  for (int i = 0; i < 8; ++i) desk.define("CREATE VIEW v" + std::to_string(i) + text);
  desk.define(
      "CREATE TABLE safe(k PRIMARY KEY); CREATE TABLE pin(k PRIMARY KEY REFERENCES safe);"
      " INSERT INTO safe VALUES(1); INSERT INTO pin VALUES(1); CREATE VIEW sv AS SELECT 666");
  chief.define(
      "CREATE TABLE safe(k PRIMARY KEY, v) WRITERS operator;"
      " CREATE TABLE part(k PRIMARY KEY REFERENCES safe); INSERT INTO safe VALUES(1, 0), (2, 0);"
      " INSERT INTO part VALUES(2); CREATE VIEW sv AS SELECT 1",
      kNow + 1000);
  chief.define("DROP VIEW sv; CREATE VIEW sv AS SELECT 1", kNow + 1500);
  const DefinitionId safe = chief.tables().store().schema().find_name("safe")->id;
  const DefinitionId view = chief.tables().store().schema().find_view("sv")->id;
  const std::vector<Definition> forged{
      Alteration{Alteration::Kind::drop, 0, {view}},
      with_operator_mark({Alteration::Kind::view, 0, {}, "sv", "AS SELECT 667"}),
      IndexDefinition{safe, true, {"v"}},
      ColumnDefinition{safe, "v", Type::integer, Rule::latest, false, Value(666)}};
  for (const Definition& each : forged)
    desk.append(encode_change({.time = kNow, .definitions = {{each, kNow}}}));
  EXPECT_EQ(chief.pull(desk).refused, forged.size());
  chief.define("CREATE VIEW big" + text, kNow + 2000);
  chief.write("DELETE FROM safe WHERE k = 1", kNow + 4000);
  EXPECT_SAYS(chief.refusal("DELETE FROM safe"), "refers to a missing row");
  for (Replica* author : {&desk, &chief, &desk}) van.pull(*author);
  for (Replica* node : {&chief, &van}) {
    EXPECT_EQ(node->query("SELECT * FROM safe"), "2|0\n");
    EXPECT_EQ(node->query("SELECT text FROM dunlin_views WHERE name = 'sv'"), "AS SELECT 1\n");
    EXPECT_EQ(node->query("SELECT sum(name = 'big'), sum(name LIKE 'v_') FROM dunlin_views"),
              "1|7\n");
  }
}

TEST_F(Scripts, GatewaysAlsoWinInAnOpenFleet) {
  Replica gate(5, Role::fleet_operator), pond(6, Role::fleet_operator, 1 << 30, true);
  gate.define(
      "CREATE TABLE a(k PRIMARY KEY, v) MERGE gateways; CREATE TABLE b(k PRIMARY KEY) WRITERS "
      "gateways");
  pond.pull(gate);
  gate.write("INSERT INTO a VALUES(1, 'gate'), (2, 'gate')");
  pond.write("INSERT INTO a VALUES(1, 'pond')", kNow + 5);
  pond.define("CREATE TABLE c(k PRIMARY KEY); INSERT INTO a VALUES(2, 'pond')", kNow + 6);
  exchange({&gate, &pond});
  for (Replica* node : {&gate, &pond}) EXPECT_EQ(node->query("SELECT v FROM a"), "gate\ngate\n");
  EXPECT_SAYS(pond.refusal("UPDATE a SET v = 'pond'"), "gateways win");
  EXPECT_SAYS(pond.refusal("INSERT INTO b VALUES(1)"), "only gateways");
}

TEST_F(Scripts, RefusesWithTheReasonAndWritesNothing) {
  Replica chief(5, Role::fleet_operator);
  chief.define("CREATE TABLE safe(k PRIMARY KEY) WRITERS operator; CREATE VIEW sv AS SELECT 1");
  desk.pull(chief);
  desk.define("CREATE VIEW v AS SELECT note FROM t");
  const std::pair<const char*, const char*> refusals[] = {
      {"CREATE TABLE t(k INTEGER PRIMARY KEY, c REAL, notes TEXT)", "RENAME COLUMN"},
      {"ALTER TABLE t RENAME note TO n", "the view v uses note"},
      {"ALTER TABLE t DROP k", "key cannot be dropped"},
      {"ALTER TABLE t ADD x TEXT NOT NULL", "constant DEFAULT"},
      {"ALTER TABLE t ADD x INTEGER; UPDATE t SET x = note", "cannot fill x"},
      {"BEGIN; DROP TABLE t", "lacks its COMMIT"},
      {"BEGIN; DROP TABLE t; ROLLBACK", "leave out ROLLBACK"},
      {"PRAGMA foreign_keys = onn; DELETE FROM t", "is ON or OFF"},
      {"DROP TABLE kv", "is built in"},
      {"CREATE UNIQUE INDEX u ON kv(value)", "is built in"},
      {"CREATE INDEX u ON kv(value)", "only the operator"},
      {"DROP TABLE safe", "only the operator"},
      {"DROP VIEW sv", "only the operator"},
      {"ALTER TABLE safe ADD more", "only the operator"},
      {"CREATE TABLE x(k PRIMARY KEY) WRITERS operator", "only the operator"},
      {"CREATE TABLE x(k PRIMARY KEY REFERENCES safe)", "only the operator"},
      {"CREATE TABLE x(k PRIMARY KEY, n REFERENCES t(note))", "must name the PRIMARY KEY"},
      {"INSERT INTO t VALUES(2, 10, ''); CREATE UNIQUE INDEX i ON t(c)", "equal values"},
      {"MIGRATION 1 'n'; CREATE TABLE n(k PRIMARY KEY, n INTEGER COUNTER); INSERT INTO n VALUES(1, "
       "1)",
       "cannot change a COUNTER"}};
  for (const auto& [sql, reason] : refusals) EXPECT_SAYS(refused(sql), reason);
  EXPECT_EQ(desk.query("SELECT * FROM t"), "1|10.0|a\n");
}

}  // namespace
}  // namespace dunlin::tables
