#include "common/tables/definition.h"

#include <gtest/gtest.h>

#include "common/tables/parse_definitions.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

Result<std::vector<Definition>> parse_with_shelf(std::string_view sql) {
  fixture::Replica node(1);
  node.define("CREATE TABLE shelf(item TEXT PRIMARY KEY, amount)");
  return parse_definitions(sql, node.tables().store().schema());
}

std::vector<Definition> parsed(std::string_view sql) {
  const auto definitions = parse_with_shelf(sql);
  EXPECT_TRUE(definitions.ok()) << sql << ": " << definitions.error().message();
  return definitions.ok() ? *definitions : std::vector<Definition>();
}

std::string reason(std::string_view sql) {
  const auto definitions = parse_with_shelf(sql);
  return definitions.ok() ? "(accepted)" : definitions.error().context;
}

TEST(Definition, ReadsATableWithRulesAndWriters) {
  const std::vector<Definition> all = parsed(
      "CREATE TABLE Stock (item TEXT PRIMARY KEY, -- a comment ) with a parenthesis\n"
      " amount INTEGER COUNTER, checked INTEGER MAX, first REAL MIN, note VARCHAR(20) NOT NULL"
      " DEFAULT 'it''s', any, UNIQUE(note, any)) WRITERS gateways MERGE gateways;");
  ASSERT_EQ(all.size(), 7U);
  const TableDefinition table{
      "stock", {{"item", Type::text}}, RowRule::gateways, Writers::gateways};
  EXPECT_EQ(std::get<TableDefinition>(all[0]), table);
  const DefinitionId id = id_of(table);
  using C = ColumnDefinition;
  EXPECT_EQ(std::get<C>(all[1]), (C{id, "amount", Type::integer, Rule::counter, true, Value(0)}));
  EXPECT_EQ(std::get<C>(all[2]), (C{id, "checked", Type::integer, Rule::max, false, {}}));
  EXPECT_EQ(std::get<C>(all[3]), (C{id, "first", Type::real, Rule::min, false, {}}));
  EXPECT_EQ(std::get<C>(all[4]), (C{id, "note", Type::text, Rule::latest, true, Value("it's")}));
  EXPECT_EQ(std::get<C>(all[5]), (C{id, "any", Type::any, Rule::latest, false, {}}));
  EXPECT_EQ(std::get<IndexDefinition>(all[6]), (IndexDefinition{id, true, {"note", "any"}}));
}

TEST(Definition, AnIdLeavesOutTheOtherColumns) {
  const auto id = [](std::string_view sql) { return id_of(parsed(sql).front()); };
  EXPECT_EQ(id("CREATE TABLE t(k TEXT PRIMARY KEY, a)"), id("create table T(K text primary key)"));
  EXPECT_NE(id("CREATE TABLE t(k TEXT PRIMARY KEY)"), id("CREATE TABLE t(k INT PRIMARY KEY)"));
  EXPECT_NE(id("CREATE TABLE t(k TEXT PRIMARY KEY)"),
            id("CREATE TABLE t(k TEXT PRIMARY KEY) WRITERS gateways"));
  EXPECT_NE(id("CREATE TABLE t(k TEXT PRIMARY KEY)"),
            id("CREATE TABLE t(k TEXT PRIMARY KEY) MERGE versions"));
}

TEST(Definition, RefusesUnmergeableDefinitionsWithTheReason) {
  const std::pair<const char*, const char*> refusals[] = {
      {"CREATE TABLE t(a, b)", "a table needs a PRIMARY KEY"},
      {"CREATE TABLE t(k TEXT PRIMARY KEY, n COUNTR)", "unknown word"},
      {"CREATE TABLE t(k TEXT PRIMARY KEY, n INTEGER MAXIMUM)", "unknown word"},
      {"CREATE TABLE t(a PRIMARY KEY, b GENERATED ALWAYS AS (a + 1))", "generated columns"},
      {"CREATE TABLE t(a PRIMARY KEY, b AS (a + 1) STORED)", "generated columns"},
      {"CREATE TABLE t(a TEXT COLLATE NOCASE PRIMARY KEY)", "COLLATE is not supported"},
      {"CREATE TABLE t(a PRIMARY KEY ON CONFLICT REPLACE)", "ON CONFLICT is not supported"},
      {"CREATE TABLE t(a PRIMARY KEY, b TEXT COUNTER)", "a COUNTER is an INTEGER"},
      {"CREATE TABLE t(a PRIMARY KEY, b INTEGER COUNTER DEFAULT 5)", "begins at 0"},
      {"CREATE TABLE t(a PRIMARY KEY, b INTEGER MAX MIN)", "one merge rule"},
      {"CREATE TABLE t(a INTEGER MAX PRIMARY KEY)", "a key has no merge rule"},
      {"CREATE TABLE t(a, b PRIMARY KEY)", "b: write the columns of the key first"},
      {"CREATE TABLE t(a, b, PRIMARY KEY(b, a))", "a: write the columns of the key first"},
      {"CREATE TABLE t(a PRIMARY KEY) WRITERS nobody", "WRITERS is everybody, gateways"},
      {"CREATE TABLE t(a PRIMARY KEY) MERGE", "MERGE is columns, versions, gateways or agreed"},
      {"CREATE TABLE t(a PRIMARY KEY) WRITERS owner", "needs a column `node TEXT` in the key"},
      {"CREATE TABLE t AS SELECT 1 AS a", "a table needs a list of columns"},
      {"CREATE TABLE \"a b\"(a PRIMARY KEY)", "must have 1 to 64 letters"},
      {"CREATE TABLE conflicts(a PRIMARY KEY)", "reserved"},
      {"CREATE TABLE dunlin_rows(a PRIMARY KEY)", "reserved"},
      {"CREATE TABLE t_1234567812345678(a PRIMARY KEY)", "reserved"},
      {"CREATE TABLE t(a PRIMARY KEY, b TEXT DEFAULT x'610062')", "without a NUL byte"},
      {"CREATE TABLE t(a PRIMARY KEY, b TEXT DEFAULT x'ff')", "must be UTF-8"},
      {"CREATE INDEX i ON shelf(amount + 1)", "an index of an expression"},
      {"CREATE TRIGGER x AFTER INSERT ON shelf", "triggers do not merge"},
      {"CREATE VIRTUAL TABLE x USING fts5(a)", "none is temporary or virtual"},
      {"CREATE UNIQUE INDEX i ON shelf(amount) WHERE amount > 1", "UNIQUE with WHERE"},
      {"CREATE TABLE t(a PRIMARY KEY, b CHECK(b > random()))", "is not deterministic"},
      {"CREATE VIEW segments AS SELECT 1", "reserved"},
      {"ALTER TABLE shelf RENAME TO kv", "has the name 'kv' already"},
      {"ALTER TABLE shelf DROP nothing", "no column called"},
      {"DROP INDEX nothing", "no index called"},
      {"CREATE INDEX i ON nowhere(a)", "there is no table 'nowhere'"},
      {"CREATE TABLE t(a PRIMARY KEY,,)", "has a mistake at"},
      {"CREATE TABLE", "a table needs a list of columns"},
      {"CREATE TABLE t(a PRIMARY KEY, 'b", "lacks its closing quote"},
  };
  for (const auto& [sql, expected] : refusals) {
    EXPECT_NE(reason(sql).find(expected), std::string::npos) << sql << ": " << reason(sql);
  }
  const std::string long_text(1025, 'x');
  EXPECT_EQ(reason("CREATE TABLE t(a PRIMARY KEY, b DEFAULT '" + long_text + "')"),
            "b: the DEFAULT takes more than 1 KiB");
}

TEST(Definition, ComesBackFromItsBytes) {
  for (const Definition& definition :
       parsed("CREATE TABLE t(b TEXT, a INT, c REAL DEFAULT 1.5, d BLOB DEFAULT x'00ff', e INTEGER"
              " DEFAULT -3, f NOT NULL CHECK(f > e) REFERENCES shelf, PRIMARY KEY(b, a), "
              "UNIQUE(c)) MERGE versions")) {
    Bytes bytes;
    CborWriter writer(bytes);
    encode_definition(writer, definition);
    CborReader reader(bytes);
    const Result<Definition> back = decode_definition(reader);
    ASSERT_TRUE(back.ok()) << back.error().message();
    EXPECT_EQ(*back, definition);
  }
}

}  // namespace
}  // namespace dunlin::tables
