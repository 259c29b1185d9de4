#include "common/tables/change_applier.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/core/log/limits.h"
#include "tests/support/vectors/golden.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::kNow;
using fixture::Replica;

// Returns the part of a change that describes the table and columns that `sql` creates, but no
// rows.
Change::Part part_for(std::string_view sql) {
  const std::vector<Definition> definitions = fixture::definitions_of(sql);
  Change::Part part;
  for (const Definition& definition : definitions) {
    const DefinitionId id = id_of(definition);
    if (std::holds_alternative<TableDefinition>(definition)) {
      part.table = id;
    } else {
      part.columns.push_back(id);
    }
  }
  return part;
}

// Tests two replicas that receive hand-crafted changes from a hostile node.
class ChangeApplierTest : public testing::Test {
 protected:
  // Returns a change of one row in the table kv.
  static Change change_kv(UtcMicros time, Change::Row row) {
    Change change{.time = time,
                  .parts = {part_for("CREATE TABLE kv(key TEXT PRIMARY KEY, value)")}};
    change.parts[0].rows = {std::move(row)};
    return change;
  }
  // Applies a change of the hostile member to both replicas. Returns how many refused it.
  std::uint64_t spread(const Change& change) {
    const std::vector<Entry> entries{{++seq_, {}, {encode_change(change)}}};
    return a_.apply(hostile_, entries).refused + b_.apply(hostile_, entries).refused;
  }

  Replica a_{1}, b_{2};
  Author hostile_{{NodeId{{66}}, Epoch{1}, Track{2}}};
  Seq seq_ = 0;
};

TEST_F(ChangeApplierTest, RefusesAChangeWithoutATime) {
  a_.write("INSERT INTO kv VALUES('x', 1)");
  b_.pull(a_);
  EXPECT_EQ(spread(change_kv(0, {.generation = 2, .key = {"x"}})), 2U);
  EXPECT_EQ(a_.query("SELECT * FROM kv"), "x|1\n");
}

TEST_F(ChangeApplierTest, AKeyWithTheLastGenerationIsRefusedHere) {
  EXPECT_EQ(spread(change_kv(kNow, {.generation = kSeqMax, .key = {"x"}})), 0U);
  EXPECT_EQ(a_.refusal("INSERT INTO kv VALUES('x', 1)"),
            "invalid_argument: kv [x]: this key can never be used again; take another one");
}

TEST_F(ChangeApplierTest, TheLastStampStaysInItsRow) {
  const std::string plan = "CREATE TABLE plan(key TEXT PRIMARY KEY, value) MERGE versions";
  a_.define(plan);
  const std::string pairs = "CREATE TABLE pairs(key TEXT PRIMARY KEY, value)";
  a_.define(pairs);
  a_.write("INSERT INTO pairs VALUES('own', 1)");
  b_.pull(a_);
  const Change::Row row{.key = {"x"}, .cells = {{0, 1}}};
  Change columns{.time = kGatewayStamps - 2, .parts = {part_for(pairs)}};
  columns.parts[0].rows = {row};
  EXPECT_EQ(spread(columns), 0U);
  Change versions{.time = kNow, .parts = {part_for(plan)}};
  versions.parts[0].rows = {row};
  versions.parts[0].rows[0].seen = 2 * kGatewayStamps - 2;
  EXPECT_EQ(spread(versions), 0U);

  a_.write("UPDATE pairs SET value = 2");
  a_.write("UPDATE pairs SET value = 3 WHERE key = 'own'");
  for (const std::string table : {"pairs", "plan"}) {
    const std::string reason = a_.refusal("UPDATE " + table + " SET value = 4");
    EXPECT_TRUE(reason.starts_with("invalid_argument: " + table + " [x]: another node wrote"))
        << reason;
    a_.write("DELETE FROM " + table + " WHERE key = 'x'");
    a_.write("INSERT INTO " + table + " VALUES('x', 5)");
    a_.write("UPDATE " + table + " SET value = 6 WHERE key = 'x'");
  }
  b_.pull(a_);
  EXPECT_EQ(b_.query("SELECT * FROM pairs ORDER BY key"), "own|3\nx|6\n");
  EXPECT_EQ(b_.query("SELECT * FROM plan"), "x|6\n");
}

TEST_F(ChangeApplierTest, RefusedChangesCountAsWorkAndLeaveNoLog) {
  std::vector<Entry> entries;
  for (Seq seq = 1; seq <= 1001; ++seq) {
    // The change is invalid, because it has an integer key and the table's key is text.
    Change change = change_kv(0, {.key = {Value(1)}, .time = kNow});
    change.snapshot_of = LogId{hostile_.log.node, Epoch{seq}, Track{9}};
    entries.push_back({seq, {}, {encode_change(change)}});
  }
  const Applied applied = a_.apply(hostile_, entries);
  EXPECT_TRUE(applied.more);
  EXPECT_LT(applied.next, entries.size());
  EXPECT_EQ(applied.refused, applied.next);
  // Refused changes must not register the logs that they name. The replica still knows only its own
  // two logs and the sender's.
  EXPECT_EQ(a_.query("SELECT count(*) FROM dunlin_logs"), "3\n");
}

TEST_F(ChangeApplierTest, ConflictsHaveTheBeginningOfLongValues) {
  a_.write("INSERT INTO kv VALUES('x', 1)");
  b_.pull(a_);
  a_.write("UPDATE kv SET value = hex(zeroblob(5000))", kNow + 10);
  b_.write("UPDATE kv SET value = zeroblob(5000)", kNow + 20);
  a_.pull(b_);
  EXPECT_EQ(a_.query("SELECT length(lost), length(kept) FROM conflicts"), "1027|1024\n");
}

// Three nodes define the column `size` differently. The default values are chosen so that two of
// the definitions get ids with the same first 32 bits. They must still become separate columns.
TEST_F(ChangeApplierTest, DefinitionsOfOneNameKeepApart) {
  Replica c(3);
  a_.define("CREATE TABLE t(k TEXT PRIMARY KEY, size TEXT)", kNow + 10);
  b_.define("CREATE TABLE t(k TEXT PRIMARY KEY, size INTEGER DEFAULT 143871)", kNow + 20);
  c.define("CREATE TABLE t(k TEXT PRIMARY KEY, size INTEGER DEFAULT 176377)", kNow + 30);
  fixture::exchange({&a_, &b_, &c});
  for (Replica* each : {&a_, &b_, &c}) {
    each->open();
    EXPECT_EQ(each->query("SELECT name, type FROM pragma_table_info('t') WHERE cid > 0"
                          " ORDER BY cid"),
              "size|TEXT\nsize_4486e14daa1c201d|INTEGER\nsize_4486e14d0d0d4bcf|INTEGER\n");
  }
}

TEST_F(ChangeApplierTest, NodesMayAddMoreColumnsTogetherThanOneAlone) {
  const auto define = [](Replica& replica, const std::string& prefix, int columns) {
    std::string sql = "CREATE TABLE wide(k TEXT PRIMARY KEY";
    for (int i = 0; i < columns; ++i) sql += ", " + prefix + std::to_string(i);
    replica.define(sql + ")");
  };
  define(a_, "a", 260);
  define(b_, "b", 250);
  fixture::exchange({&a_, &b_});
  for (Replica* each : {&a_, &b_}) {
    EXPECT_EQ(each->query("SELECT count(*) FROM pragma_table_info('wide')"), "511\n");
  }
  EXPECT_EQ(a_.tables().define("ALTER TABLE wide ADD COLUMN c", kNow).error().context,
            "wide has 500 columns already");
}

// SQLite undoes the whole transaction after some of these errors.
TEST(ChangeApplier, AFullDiskIsNoRefusal) {
  Change change{.time = kNow};
  std::string sql = "CREATE TABLE t(k TEXT PRIMARY KEY";
  for (int i = 0; i < 12; ++i) {
    sql += ", c" + std::to_string(i) + " DEFAULT '" + std::string(1000, 'x') + "'";
  }
  const std::vector<Definition> definitions = fixture::definitions_of(sql + ")");
  for (const Definition& each : definitions) change.definitions.push_back({each, kNow});
  const Author author{{NodeId{{1}}, Epoch{1}, Track{2}}};
  int full = 0;
  for (int pages = 0; pages < 40; ++pages) {
    const dunlin::test::TempDir folder;
    const Result<std::unique_ptr<Store>> store = Store::open(folder.file("tables.db"));
    ASSERT_TRUE(store.ok());
    storage::Connection& db = (*store)->db();
    const std::int64_t limit = *db.query_integer("PRAGMA page_count") + pages;
    ASSERT_TRUE(db.query_integer("PRAGMA max_page_count = " + std::to_string(limit)).ok());
    const Result<storage::Transaction> transaction = storage::Transaction::begin(db);
    ASSERT_TRUE(transaction.ok());
    Repeats repeats(**store, author);
    const Result<ChangeApplier::Outcome> outcome =
        ChangeApplier(**store, repeats, author).apply({encode_change(change).cbor});
    if (outcome.ok()) {
      EXPECT_EQ(*outcome, ChangeApplier::Outcome::applied) << pages;
    } else {
      EXPECT_EQ(outcome.error().code, Errc::storage_full) << outcome.error().message();
      ++full;
    }
  }
  EXPECT_GT(full, 0);
  EXPECT_LT(full, 40);
}

// ---- Agreed tables, as far as every node knows them. tests/interop/engines has the tests with
// etcd. ----

constexpr const char* kSpares =
    "CREATE TABLE spares(item TEXT PRIMARY KEY, n INTEGER CHECK(n >= 0)) MERGE agreed";

Change spares_defined() {
  Change change{.time = kNow};
  const std::vector<Definition> definitions = fixture::definitions_of(kSpares);
  for (const Definition& each : definitions) change.definitions.push_back({each, kNow});
  return change;
}

Change fuses_at(std::uint64_t revision, int n) {
  const Change defined = spares_defined();
  const auto id = [&](std::size_t i) { return id_of(defined.definitions[i].definition); };
  const Change::Row row{
      .generation = 2 * revision + 1, .key = {"fuse"}, .cells = {{0, n}, {1, revision}}};
  return {.time = kNow, .parts = {{id(0), {id(1), id(2)}, {row}}}};
}

TEST(AgreedTable, HasGoldenBytes) {
  const Bytes defined = encode_change(spares_defined()).cbor;
  dunlin::test::expect_golden(
      "agreed.txt", "Changes of agreed tables (docs/internals/tables.md).",
      {{"definitions", kSpares, defined},
       {"row", "three fuses at revision 2", encode_change(fuses_at(2, 3)).cbor}});
  EXPECT_EQ(decode_change(defined).value(), spares_defined());
  for (std::size_t size = 0; size < defined.size(); ++size)
    EXPECT_FALSE(decode_change(ByteView(defined).first(size)).ok()) << size;
}

TEST(AgreedTable, RefusesUnsupportedDefinitions) {
  for (const std::string columns : {"b COUNTER)", "revision)", "b) WRITERS operator"}) {
    Replica gateway(1, Role::gateway);
    const Sql sql{"CREATE TABLE t(a PRIMARY KEY, " + columns + " MERGE agreed"};
    EXPECT_FALSE(gateway.tables().rehearse(sql, true, kNow).ok()) << columns;
  }
}

TEST(AgreedTable, TakesTheHighestRevisionFromGatewaysAndNothingFromAgents) {
  Replica north(1, Role::gateway), south(2, Role::gateway), van(3), forger(4);
  north.keep(north.tables().adopt(spares_defined()));
  south.pull(north);
  north.keep(north.tables().adopt(fuses_at(3, 1)));
  south.keep(south.tables().adopt(fuses_at(2, 9)));
  forger.append(encode_change(fuses_at(4, 100)));
  van.pull(north);
  van.pull(south);
  EXPECT_EQ(van.pull(forger).refused, 1U);
  EXPECT_EQ(van.query("SELECT *, (SELECT count(*) FROM conflicts) FROM spares"), "fuse|1|3|0\n");
  for (Replica* node : {&van, &north}) {
    for (const char* sql : {"DELETE FROM spares", "DELETE FROM spares IF REVISION 3"})
      EXPECT_THAT(node->refusal(sql), testing::HasSubstr("a gateway with [consensus]"));
  }
  EXPECT_EQ(north.tables().define("CREATE UNIQUE INDEX i ON spares(n)", 1).error().code,
            Errc::unsupported);
}

TEST(AgreedTable, KeepsItsNameAgainstAnEarlierOrdinaryTable) {
  Replica gateway(1, Role::gateway), apart(2, Role::gateway);
  gateway.keep(gateway.tables().adopt(spares_defined()));
  gateway.keep(gateway.tables().adopt(fuses_at(2, 3)));
  apart.define("CREATE TABLE spares(item TEXT PRIMARY KEY, n INTEGER)", kNow - 1);
  fixture::exchange({&gateway, &apart});
  for (Replica* node : {&gateway, &apart}) {
    node->open();
    EXPECT_EQ(node->query("SELECT item, n FROM spares"), "fuse|3\n");
    EXPECT_THAT(node->refusal("DELETE FROM spares"), testing::HasSubstr("[consensus]"));
  }
}

TEST(AgreedTable, DoesNotTakeTheNameOfABuiltInTable) {
  Replica gateway(1, Role::gateway);
  Change change = spares_defined();
  change.definitions.resize(1);
  std::get<TableDefinition>(change.definitions[0].definition).name = "kv";
  gateway.keep(gateway.tables().adopt(change));
  gateway.write("INSERT INTO kv VALUES('a', 1)");
}

TEST(AgreedTable, IsCompactedTogetherWithOrdinaryTables) {
  Replica gateway(1, Role::gateway), agent(2);
  gateway.keep(gateway.tables().adopt(spares_defined()));
  gateway.keep(gateway.tables().adopt(fuses_at(2, 3)));
  gateway.define("CREATE TABLE notes(text TEXT PRIMARY KEY)");
  gateway.write("INSERT INTO notes VALUES('hello')");
  gateway.compact();
  agent.pull(gateway);
  EXPECT_EQ(agent.query("SELECT * FROM spares"), "fuse|3|2\n");
  EXPECT_EQ(agent.query("SELECT * FROM notes"), "hello\n");
}

}  // namespace
}  // namespace dunlin::tables
